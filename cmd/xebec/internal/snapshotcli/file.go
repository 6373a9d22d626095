// Package snapshotcli is the logic of `xebec snapshot`. It saves, describes and restores snapshot
// files in etcd's format, and lists, verifies, prunes and restores the archives that members write
// with --backup.
package snapshotcli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/xebec-io/xebec/etcd"
	"github.com/xebec-io/xebec/internal/apis/storeclient"
	"github.com/xebec-io/xebec/internal/disk"
)

// Save downloads a member's snapshot. The file gets its name only once it is complete, verified and
// durable.
func Save(ctx context.Context, w io.Writer, cfg clientv3.Config, path string) error {
	if len(cfg.Endpoints) != 1 {
		return errors.New("a snapshot comes from one member: give --endpoints a single address")
	}
	begin, size := time.Now(), int64(0)
	err := disk.Replace(path, path+".part", 0o600, func(file *os.File) (err error) {
		if size, err = download(ctx, cfg, file); err == nil {
			_, err = etcd.SnapshotStatus(file.Name())
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("save snapshot: %w", err)
	}
	fmt.Fprintf(w, "saved %s: %d bytes in %v\n", path, size, time.Since(begin).Round(time.Millisecond))
	return nil
}

func download(ctx context.Context, cfg clientv3.Config, to io.Writer) (int64, error) {
	client, err := storeclient.Connect(ctx, cfg)
	if err != nil {
		return 0, err
	}
	defer client.Close()
	stream, err := client.SnapshotWithVersion(ctx)
	if err != nil {
		return 0, err
	}
	size, err := io.Copy(to, stream.Snapshot)
	return size, errors.Join(err, stream.Snapshot.Close())
}

// Status verifies a snapshot file and describes it.
func Status(w io.Writer, path string) error {
	s, err := etcd.SnapshotStatus(path)
	if err != nil {
		return fmt.Errorf("read snapshot: %w", err)
	}
	fmt.Fprintf(w, "revision  %d\n", s.Revision)
	if s.Keys >= 0 {
		fmt.Fprintf(w, "keys      %d\n", s.Keys)
	}
	fmt.Fprintf(w, "bytes     %d\nhash      %x\nformat    %s\n", s.Bytes, s.Hash, s.Version)
	return nil
}
