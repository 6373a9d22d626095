// Package volumes is the add-on that gives claims their volumes: a CSI driver for directories and
// fixed-size images on the node's disk, and for directories on an NFS server.
//
// One process runs on each node, without sidecars. All data of local volumes is below the kubelet's
// directory, where [List] finds it and [Purge] deletes it. Backups, moves and standby copies are the
// masters' work: see [RunController].
package volumes

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"

	"golang.org/x/sync/errgroup"
	"k8s.io/client-go/rest"

	"github.com/xebec-io/xebec/addons/volumes/internal/driver"
	"github.com/xebec-io/xebec/addons/volumes/internal/pool"
	"github.com/xebec-io/xebec/addons/volumes/internal/sidecar"
	"github.com/xebec-io/xebec/internal/wellknown/kubeletdir"
)

// Config holds the add-on's settings.
type Config struct {
	Node       string
	KubeletDir string
	// API is the cluster whose claims are served. With nil, only the CSI socket is.
	API       *rest.Config
	Namespace string // for the objects that report free space
	Logger    *slog.Logger
}

func poolDir(kubeletDir string) string { return filepath.Join(kubeletDir, kubeletdir.BuiltInVolumes) }

func socketPath(kubeletDir string) string {
	return filepath.Join(kubeletDir, kubeletdir.PluginRegistry, driver.Name+".sock")
}

func transferSocketPath(kubeletDir string) string { return poolDir(kubeletDir) + ".sock" }

// Run serves the node's volumes until ctx ends. The process must be in the kubelet's mount namespace.
// Volumes stay mounted when Run returns.
func Run(ctx context.Context, cfg Config) error {
	if _, err := os.Stat(filepath.Dir(socketPath(cfg.KubeletDir))); err != nil {
		return fmt.Errorf("%w: set --kubelet-dir to the node's --root-dir", err)
	}
	p, err := pool.Open(poolDir(cfg.KubeletDir))
	if err != nil {
		return fmt.Errorf("open the volume pool: %w", err)
	}
	defer p.Close()
	d, err := driver.New(cfg.Node, p, cfg.Logger)
	if err != nil {
		return err
	}
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error { return d.Serve(ctx, socketPath(cfg.KubeletDir)) })
	group.Go(func() error {
		if err := p.Sweep(); err != nil {
			cfg.Logger.Warn("removing unfinished volumes failed", "err", err)
		}
		return nil
	})
	if cfg.API != nil {
		group.Go(func() error { return d.ServeTransfers(ctx, transferSocketPath(cfg.KubeletDir)) })
		group.Go(func() error {
			return sidecar.Run(ctx, sidecar.Config{
				API: cfg.API, Driver: d, Pool: p, Node: cfg.Node, Namespace: cfg.Namespace, Dir: p.ProvisioningDir(), Logger: cfg.Logger,
			})
		})
	}
	return group.Wait()
}
