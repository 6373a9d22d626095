// Package standalone runs a store member as a process of its own, in place of an etcd.
//
// Config names URLs and files, as etcd's flags do. Run turns them into a logger, TLS configurations
// and listeners, and leaves the member's lifecycle to package member.
package standalone

import (
	"context"
	"errors"
	"log/slog"
	"net"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"

	"github.com/xebec-io/xebec/backup"
	"github.com/xebec-io/xebec/bootstrap/internal/member"
	"github.com/xebec-io/xebec/etcd"
	"github.com/xebec-io/xebec/etcd/rpc"
	"github.com/xebec-io/xebec/internal/component"
	"github.com/xebec-io/xebec/internal/linux/resident"
)

// Config describes the process. Run sets the listeners, TLS configurations, loggers and registries
// in Member, Server and Backup.
type Config struct {
	Member etcd.Config
	Server rpc.Config
	Backup *backup.Config // nil: no backups

	Listen    Listen
	TLS       TLS
	Discovery Discovery
	Log       Log
	Warnings  []string // about the configuration; logged at startup
}

// Run runs the member until ctx is cancelled.
func Run(ctx context.Context, c Config) (err error) {
	log, output, err := c.Log.open()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, output.Close()) }()
	for _, warning := range c.Warnings {
		log.Warn("store: " + warning)
	}
	if err := c.completeTLS(log); err != nil {
		return err
	}
	if err := c.discover(log); err != nil {
		return err
	}
	if err := c.openListeners(ctx); err != nil {
		return err
	}
	metrics := prometheus.NewRegistry()
	metrics.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	store, err := member.Open(ctx, member.Config{Member: c.Member, Server: c.Server, Backup: c.Backup, Logger: log, Metrics: metrics})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, store.Close()) }()

	// As with etcd, systemd is notified that the member is ready once it has a quorum.
	ready := func(ctx context.Context) error { return awaitQuorum(ctx, store, log, c.Server.Ports[0].Addr()) }
	return component.NewSet(log, metrics).Run(ctx, append(store.Components(),
		component.Component{Name: "memory", Advisory: true, Run: limitGarbage, Ready: ready},
		component.Notifier(store.Alive)))
}

// awaitQuorum returns once the member can serve linearizable reads. The member logs why it waits.
func awaitQuorum(ctx context.Context, store *member.Store, log *slog.Logger, address net.Addr) error {
	for store.Sync(ctx) != nil {
		if ctx.Err() != nil {
			return ctx.Err()
		}
	}
	// Programs that start an etcd wait for this line.
	log.Info("ready to serve client requests", "address", address.String())
	if err := resident.Trim(); err != nil {
		log.Warn("store: releasing startup memory failed", "err", err)
	}
	return nil
}

func limitGarbage(ctx context.Context) error {
	resident.LimitGarbage(ctx)
	<-ctx.Done()
	return nil
}
