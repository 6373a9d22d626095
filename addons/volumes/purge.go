package volumes

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/xebec-io/xebec/addons/volumes/internal/loop"
	"github.com/xebec-io/xebec/addons/volumes/internal/pool"
	"github.com/xebec-io/xebec/internal/mount"
)

// List describes the local volumes and snapshots below a kubelet's directory, one line for each.
func List(kubeletDir string) ([]string, error) {
	var lines []string
	for _, area := range []struct {
		pool.Area
		format string
	}{{pool.Volumes, "volume %s of claim %s (%s)"}, {pool.Snapshots, "%s, a snapshot of claim %s (%s)"}} {
		entries, err := pool.List(poolDir(kubeletDir), area.Area)
		if err != nil {
			return nil, err
		}
		for _, e := range entries {
			lines = append(lines, fmt.Sprintf(area.format, e.Name, cmp.Or(e.Claim, "unknown"), pool.FormatBytes(e.Bytes)))
		}
	}
	return lines, nil
}

// Detach releases the loop devices of the volumes below a kubelet's directory. The devices of block
// volumes outlive the node's processes and mounts.
func Detach(kubeletDir string) error {
	entries, err := pool.List(poolDir(kubeletDir), pool.Volumes)
	errs := []error{err}
	for _, e := range entries {
		if err := loop.Detach(e.Data()); !errors.Is(err, fs.ErrNotExist) {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

// Purge deletes all local volumes and snapshots of a stopped node. If the pool is a disk of its own,
// by a mount or a symbolic link, that disk is emptied and stays.
func Purge(kubeletDir string) error {
	if err := Detach(kubeletDir); err != nil {
		return err
	}
	dir := poolDir(kubeletDir)
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	inside, outside := pool.IDFiles(dir)
	errs := []error{os.RemoveAll(socketPath(kubeletDir)), os.RemoveAll(outside), os.RemoveAll(inside)}
	for _, e := range entries {
		switch name := e.Name(); name {
		case string(pool.Volumes), string(pool.Snapshots), "tmp", "shares", "provisioning":
			errs = append(errs, mount.RemoveAll(filepath.Join(dir, name)))
		}
	}
	_ = unix.Rmdir(dir) // It stays if it is a mount point or has other files.
	return errors.Join(errs...)
}
