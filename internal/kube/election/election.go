// Package election implements leader election: it runs a function in one of several processes at a
// time. The leader holds a Lease object and renews it; the others take over when they have seen no
// renewal for the lease duration.
//
// [Run] calls lead only after it has acquired the Lease. It cancels lead before the Lease can expire
// for the others, and releases the Lease only after lead has returned.
//
// The package does not guarantee mutual exclusion, because there is no fencing: the API server does
// not check that a write comes from the current leader. Two leaders can overlap if a process is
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
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/leaderelection"
	"k8s.io/client-go/tools/leaderelection/resourcelock"
	"k8s.io/klog/v2"

	"github.com/xebec-io/xebec/internal/component"
)

// Config names the Lease and the candidate.
type Config struct {
	Client    kubernetes.Interface
	Namespace string // of the Lease; "kube-system" when empty
	Name      string // of the Lease
	Identity  string // of this candidate; no two may share one

	// Candidates, if set, lets this process take over at once from a leader that has exited.
	Candidates Candidates
	Timing     Timing
	Logger     *slog.Logger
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
	for ctx.Err() == nil {
		if err := term(ctx, cfg, lead); err != nil {
			return err
		}
	}
	return nil
}

// term campaigns once and, if it wins, runs lead.
func term(ctx context.Context, cfg Config, lead func(context.Context) error) error {
	logger, timing := cfg.Logger.With("lease", cfg.Name), cfg.Timing.orDefault()
	work, stopWork := context.WithCancel(ctx)
	defer stopWork()
	lock := &expiringLock{
		Interface: &exitAwareLock{candidates: cfg.Candidates, patience: timing.Retry, Interface: &resourcelock.LeaseLock{
			LeaseMeta:  metav1.ObjectMeta{Namespace: cfg.Namespace, Name: cfg.Name},
			Client:     cfg.Client.CoordinationV1(),
			LockConfig: resourcelock.ResourceLockConfig{Identity: cfg.Identity},
		}},
		validity: (timing.Lease + timing.Renew) / 2,
		expired:  stopWork,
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
		if err := lock.release(detached); err != nil {
			logger.Warn("leader election failed to release the lease, which will expire", "err", err)
		}
	}()

	select {
	case <-work.Done():
		return nil
	case held := <-won:
		logger.Info("leader election won", "identity", cfg.Identity)
		defer logger.Info("leadership ended", "identity", cfg.Identity)
		defer context.AfterFunc(held, stopWork)()
		if err := component.Catch(func() error { return lead(work) }); !errors.Is(err, context.Canceled) {
			return err
		}
		return nil
	}
}
