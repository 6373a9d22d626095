// Package member is the lifecycle of a store member, shared by `xebec store` and masters: the member
// itself, its backup archiver, and its etcd API server.
package member

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/xebec-io/xebec/backup"
	"github.com/xebec-io/xebec/etcd"
	"github.com/xebec-io/xebec/etcd/rpc"
	"github.com/xebec-io/xebec/internal/component"
)

// Config describes the three parts. Open fills in their loggers, registries and references to the
// member.
type Config struct {
	Member etcd.Config
	Server rpc.Config
	Backup *backup.Config // nil: no backups

	Logger  *slog.Logger
	Metrics *prometheus.Registry
}

// Store is an open member.
type Store struct {
	*etcd.Member
	config Config
	server *rpc.Server

	archiver atomic.Pointer[backup.Archiver] // nil until the backup component has started
}

// Open opens the data directory. It takes over the listeners in c, and closes them if it fails.
func Open(ctx context.Context, c Config) (*Store, error) {
	closePorts := func(err error) error {
		for _, p := range c.Server.Ports {
			err = errors.Join(err, p.Close())
		}
		return err
	}
	c.Member.Logger, c.Member.Registerer = c.Logger, c.Metrics
	if c.Backup != nil {
		c.Member.CatchUpCommands = 0 // a new leader continues the backup from its own log
	}
	member, err := etcd.Open(ctx, c.Member)
	if err != nil {
		return nil, closePorts(err)
	}
	c.Server.Member, c.Server.Logger, c.Server.Registerer, c.Server.Gatherer = member, c.Logger, c.Metrics, c.Metrics
	server, err := rpc.New(c.Server)
	if err != nil {
		return nil, closePorts(errors.Join(err, member.Close()))
	}
	return &Store{Member: member, config: c, server: server}, nil
}

// Components returns the first rows of a process's table. They stop in reverse, so the member runs
// until the last client is served and its writes are archived.
func (s *Store) Components() []component.Component {
	table := []component.Component{{Name: "store", Critical: true, Run: s.Run}}
	if s.config.Backup != nil {
		table = append(table, component.Component{Name: "backup", Run: s.archive})
	}
	return append(table, component.Component{Name: "etcd-api", Critical: true, Run: s.server.Run})
}

func (s *Store) archive(ctx context.Context) error {
	metrics := component.NewRegisterer(s.config.Metrics)
	defer metrics.Release()
	c := *s.config.Backup
	c.Source, c.Logger, c.Registerer = s.Member, s.config.Logger, metrics
	archiver := backup.New(c)
	s.archiver.Store(archiver)
	return archiver.Run(ctx)
}

// BackupStatus describes what could be restored now. It is empty unless this member is the one that
// writes the backups.
func (s *Store) BackupStatus() string {
	if archiver := s.archiver.Load(); archiver != nil {
		if status := archiver.Status(); status.Leading {
			return status.String()
		}
	}
	return ""
}

// Alive is the watchdog's check. Status takes the locks of raft and the state machine, so a
// deadlocked member never returns. A member without a quorum is alive.
func (s *Store) Alive(context.Context) error {
	s.Status()
	return nil
}
