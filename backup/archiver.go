package backup

import (
	"cmp"
	"context"
	"io"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/internal/component"
	"github.com/xebec-io/xebec/internal/wait"
	"github.com/xebec-io/xebec/snapshot"
)

// Source is the member whose cluster is archived.
type Source interface {
	// Leading reports whether this member is the leader.
	Leading() bool
	// ArchiveName returns the name of the cluster's archive. It is the same on every member.
	// A cluster that is created from another's data has a new name.
	ArchiveName(ctx context.Context) (string, error)
	// EntriesAfter returns consecutive applied entries that follow index, if there are any. The
	// revision is that of the store after the last of them, or 0 if more entries follow. The error
	// is raft.ErrCompacted if the member no longer has the next entry.
	EntriesAfter(ctx context.Context, index uint64) ([]*raftpb.Entry, kv.Revision, error)
	// View returns the current state.
	View(ctx context.Context) (snapshot.Meta, View, error)
}

// View is a point-in-time view of the state. It must be closed.
type View = interface {
	io.WriterTo
	io.Closer
}

// Config configures an Archiver.
type Config struct {
	Source Source
	Target Target

	Interval         time.Duration // between two log segments; 0: 250 ms
	SnapshotInterval time.Duration // between two full snapshots; 0: 1 hour
	Keep             time.Duration // the retention period of this cluster's archive; 0: keep all

	Logger     *slog.Logger
	Registerer prometheus.Registerer
}

const (
	defaultInterval         = 250 * time.Millisecond
	defaultSnapshotInterval = time.Hour

	// stepTimeout bounds the work that is not done in the background, such as writing a segment.
	stepTimeout = 30 * time.Second
	// shutdownTimeout bounds the step in progress at shutdown, and then the final one. The other
	// members are waiting for the leadership transfer that follows.
	shutdownTimeout = time.Second
	// errorLogInterval is how often a lasting failure is logged.
	errorLogInterval = time.Minute
)

// Archiver writes the archive while its member is the leader.
type Archiver struct {
	cfg       Config
	target    *timeoutTarget
	metrics   *metrics
	published atomic.Pointer[published] // nil unless this member is the leader
	running   sync.WaitGroup            // the background work of all sessions

	// Owned by Run.
	session      *session // nil unless this member is the leader
	stopping     bool     // set for the final step
	failingSince time.Time
	loggedAt     time.Time // when the current failure was last logged
}

// New returns an Archiver and starts nothing.
func New(cfg Config) *Archiver {
	if cfg.Interval <= 0 {
		cfg.Interval = defaultInterval
	}
	if cfg.SnapshotInterval <= 0 {
		cfg.SnapshotInterval = defaultSnapshotInterval
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	a := &Archiver{cfg: cfg, target: withTimeouts(cfg.Target)}
	a.metrics = newMetrics(cfg.Registerer, a.Status)
	return a
}

// Run archives until ctx ends, and then makes a last attempt to archive the remaining entries. The
// member must keep running until Run returns. A failing target is retried and is not an error.
func (a *Archiver) Run(ctx context.Context) error {
	defer a.target.drain(2 * shutdownTimeout) // so that cancelled uploads remove their partial files
	defer a.running.Wait()
	defer a.endSession()
	steps, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	stop := context.AfterFunc(ctx, func() { time.AfterFunc(shutdownTimeout, cancel) })
	defer stop()
	for wait.For(ctx, a.cfg.Interval) {
		a.step(steps, ctx, stepTimeout)
	}
	a.stopping = true
	a.step(context.WithoutCancel(ctx), ctx, shutdownTimeout)
	return nil
}

// step does the work that is due. Work that it starts in the background ends with background.
func (a *Archiver) step(ctx, background context.Context, timeout time.Duration) {
	if !a.cfg.Source.Leading() {
		a.endSession()
		return
	}
	if a.session == nil {
		a.session = newSession(background, a)
		a.publish()
	}
	ctx, cancel := context.WithTimeoutCause(ctx, timeout, errStalled)
	defer cancel()
	err := a.createTarget(ctx)
	if err == nil {
		err = a.session.step(ctx)
	}
	a.session.stepErr = err
	if err == errRenamed {
		a.endSession()
		return
	}
	if err != nil {
		a.metrics.failures.Inc()
	}
	a.publish()
	a.log(a.Status())
}

// publish makes the session's state visible.
func (a *Archiver) publish() {
	a.published.Store(a.session.status())
	a.metrics.index.Set(float64(a.session.restorable.Index))
}

func (a *Archiver) endSession() {
	if a.session != nil {
		a.session.cancel()
	}
	a.session, a.failingSince = nil, time.Time{}
	a.published.Store(nil)
}

// log reports a failure when it begins and periodically while it lasts, and then the recovery.
func (a *Archiver) log(s Status) {
	switch now := time.Now(); {
	case s.Err != nil && (a.failingSince.IsZero() || now.Sub(a.loggedAt) >= errorLogInterval):
		a.failingSince, a.loggedAt = cmp.Or(a.failingSince, now), now
		a.cfg.Logger.Error("backup: archiving fails", "since", a.failingSince, "restorableRevision", s.Revision, "lag", s.Lag.Round(time.Second), "err", s.Err)
	case s.Err == nil && s.Verified && !a.failingSince.IsZero():
		a.cfg.Logger.Info("backup: the archive is up to date again", "after", now.Sub(a.failingSince).Round(time.Second))
		a.failingSince = time.Time{}
	}
}

// spawn runs f in the background.
func (a *Archiver) spawn(ctx context.Context, f func()) {
	a.running.Go(func() { component.Guard(ctx, f) })
}
