// Package election implements leader election: it runs a function in one of several processes at a
// time. The leader holds a Lease object and renews it; the others take over when they have seen no
// renewal for the lease duration.
//
// [Run] calls lead only after it has acquired the Lease. It cancels lead before the Lease can expire
// for the others, and releases the Lease only after lead has returned.
//
// With [Config.Raft], the Raft leader leads, and its writes are fenced by its term. The next Raft leader
// therefore takes the Lease from it without waiting. Another candidate leads only if the Raft leader
// does not take a free Lease, or if it knows nothing of Raft, like kube-controller-manager.
//
// All other leaders are not fenced, nor are effects outside the store. Two can overlap if a process is
// paused for longer than the lease duration, if clocks run at very different rates (their offsets do
// not matter), if lead is slow to return, or if a request that it has sent is applied late. Writes
// that must not be repeated need their own preconditions.
package election

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/go-logr/logr"
	coordinationv1 "k8s.io/api/coordination/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/leaderelection"
	"k8s.io/klog/v2"

	"github.com/xebec-io/xebec/internal/component"
	"github.com/xebec-io/xebec/internal/fence"
)

// Config names the Lease and the candidate.
type Config struct {
	Client    kubernetes.Interface
	Namespace string // of the Lease; "kube-system" when empty
	Name      string // of the Lease
	Identity  string // of this candidate; no two may share one

	// Candidates, if set, lets this process take over at once from a leader that has exited.
	Candidates Candidates
	// Raft may be set if Client and lead write through the API server in this process.
	Raft Raft
	// Alone, if set, reports that no other candidate exists. The Lease is then rarely renewed. It must
	// be cheap, and be false before another candidate starts. Do not combine it with Raft.
	Alone  func() bool
	Timing Timing
	Logger *slog.Logger
}

// Timing sets how fast an unresponsive leader is replaced. The defaults are 15 s and 10 s as in
// Kubernetes, and a second between attempts.
type Timing struct {
	Lease time.Duration // others wait this long after the last renewal before they take over
	Renew time.Duration // a leader that cannot renew for this long steps down; shorter than Lease
	Retry time.Duration // between two attempts to renew or acquire the Lease
}

func (t Timing) orDefault() Timing {
	if t.Lease == 0 {
		t.Lease = 15 * time.Second
	}
	if t.Renew == 0 {
		t.Renew = t.Lease * 2 / 3
	}
	if t.Retry == 0 {
		t.Retry = t.Renew / 10
	}
	return t
}

// Run campaigns until ctx ends, and calls lead each time this process becomes the leader. It returns
// nil when ctx ends, and the error of lead if that fails.
func Run(ctx context.Context, cfg Config, lead func(context.Context) error) error {
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	if cfg.Namespace == "" {
		cfg.Namespace = metav1.NamespaceSystem
	}
	if cfg.Identity == "" {
		return fmt.Errorf("campaign for %s: the candidate has no identity", cfg.Name)
	}
	cfg.Timing = cfg.Timing.orDefault()
	if cfg.Raft != nil {
		return followRaft(ctx, cfg, lead)
	}
	for ctx.Err() == nil {
		if err := campaign(ctx, cfg, Term{}, lead); err != nil {
			return err
		}
	}
	return nil
}

// campaign waits for the Lease, and runs lead once.
func campaign(ctx context.Context, cfg Config, term Term, lead func(context.Context) error) error {
	logger, timing := cfg.Logger.With("lease", cfg.Name), cfg.Timing
	work, stopWork := context.WithCancel(ctx)
	defer stopWork()
	lock := &expiringLock{
		Interface: &exitAwareLock{candidates: cfg.Candidates, patience: timing.Retry, Interface: &leaseLock{cfg: cfg, term: term, lease: &coordinationv1.Lease{}}},
		validity:  (timing.Lease + timing.Renew) / 2,
		expired:   stopWork,
	}
	won := make(chan context.Context, 1) // the context ends when the Lease is lost
	// ReleaseOnCancel is not used. It releases before it cancels the leader's context, also after a
	// failed renewal, and can then clear the Lease of a successor.
	elector, err := leaderelection.NewLeaderElector(leaderelection.LeaderElectionConfig{
		Name:          cfg.Name,
		Lock:          lock,
		LeaseDuration: timing.Lease,
		RenewDeadline: timing.Renew,
		RetryPeriod:   timing.Retry,
		Callbacks: leaderelection.LeaderCallbacks{
			OnStartedLeading: func(held context.Context) { won <- held },
			OnStoppedLeading: func() {},
		},
	})
	if err != nil {
		return fmt.Errorf("campaign for %s: %w", cfg.Name, err)
	}

	// The elector outlives ctx: it renews the Lease until lead has returned. Its log would repeat ours.
	detached := klog.NewContext(context.WithoutCancel(ctx), logr.Discard())
	electing, stopElecting := context.WithCancel(detached)
	var running sync.WaitGroup
	running.Go(func() { elector.Run(electing) })
	defer func() {
		stopElecting()
		running.Wait()
		if term.deposed(detached, cfg.Raft) && cfg.Raft.Uniform() {
			return // The successor needs no release, and its own write could conflict with one.
		}
		if err := lock.release(fence.WithTerm(detached, 0)); err != nil {
			logger.Warn("leader election failed to release the lease, which will expire", "err", err)
		}
	}()

	select {
	case <-work.Done():
		return nil
	case held := <-won:
		logger.Info("leader election won", "identity", cfg.Identity, "fenced", term.Leading)
		defer logger.Info("leadership ended", "identity", cfg.Identity)
		defer context.AfterFunc(held, stopWork)()
		if err := component.Catch(func() error { return lead(work) }); !errors.Is(err, context.Canceled) {
			return err
		}
		return nil
	}
}
