package bootstrap

import (
	"context"
	"errors"
	"log/slog"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"

	"github.com/xebec-io/xebec/backup"
	"github.com/xebec-io/xebec/bootstrap/internal/member"
	"github.com/xebec-io/xebec/etcd"
	"github.com/xebec-io/xebec/etcd/rpc"
	"github.com/xebec-io/xebec/internal/component"
	"github.com/xebec-io/xebec/internal/resident"
)

// StoreConfig describes a store member that runs alone, in place of an etcd. RunStore sets the
// loggers, registries and member references of the parts.
type StoreConfig struct {
	Member etcd.Config
	Server rpc.Config     // needs at least one port
	Backup *backup.Config // nil: no backups
	Logger *slog.Logger
}

// RunStore runs the member until ctx ends. It takes over the listeners in c.
func RunStore(ctx context.Context, c StoreConfig) (err error) {
	metrics := prometheus.NewRegistry()
	metrics.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	store, err := member.Open(ctx, member.Config{Member: c.Member, Server: c.Server, Backup: c.Backup, Logger: c.Logger, Metrics: metrics})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, store.Close()) }()

	awaitQuorum := func(ctx context.Context) error {
		for store.Sync(ctx) != nil {
			if ctx.Err() != nil {
				return ctx.Err()
			}
		}
		// Programs that start an etcd wait for this line.
		c.Logger.Info("ready to serve client requests", "address", c.Server.Ports[0].Addr().String())
		if err := resident.Trim(); err != nil {
			c.Logger.Warn("failed to release startup memory", "err", err)
		}
		return nil
	}
	limitGarbage := func(ctx context.Context) error {
		resident.LimitGarbage(ctx)
		<-ctx.Done()
		return nil
	}
	// As with etcd, systemd hears that the member is ready once it has a quorum.
	return component.NewSet(c.Logger, metrics).Run(ctx, append(store.Components(),
		component.Component{Name: "memory", Advisory: true, Run: limitGarbage, Ready: awaitQuorum},
		component.Notifier(store.Alive)))
}
