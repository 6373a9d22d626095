// Package election lets one process of several do a job at a time. The seat is a Lease object in the API, so that whoever can
// reach the API agrees on who holds it.
//
// What Run promises: lead is running only while this process holds the Lease; the Lease is given back only after lead has
// returned, so that a successor never works beside it; and when the Lease is lost, lead is cancelled before others may take over.
package election

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/go-logr/logr"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/leaderelection"
	"k8s.io/client-go/tools/leaderelection/resourcelock"
	"k8s.io/klog/v2"

	"github.com/xebec-io/xebec/internal/component"
)

// Config names the seat and the candidate.
type Config struct {
	Client    kubernetes.Interface
	Namespace string // where the Lease lives; "kube-system" when empty
	Name      string // of the Lease
	Identity  string // of this candidate; no two may share one

	Timing Timing
	Logger *slog.Logger
}

// Timing says how fast a leader that fell silent is replaced. Zero values mean Kubernetes' own: 15 s, 10 s, 2 s.
type Timing struct {
	Lease time.Duration // others wait this long after the last renewal before they take the seat
	Renew time.Duration // a leader that cannot renew for this long steps down; shorter than Lease
	Retry time.Duration // between two tries to renew or to take the seat
}

func (t Timing) orDefault() Timing {
	if t.Lease == 0 {
		t.Lease = 15 * time.Second
	}
	if t.Renew == 0 {
		t.Renew = t.Lease * 2 / 3
	}
	if t.Retry == 0 {
		t.Retry = t.Renew / 5
	}
	return t
}

// Run campaigns until ctx ends, and calls lead each time this process wins the seat. It returns nil when ctx ended, and lead's
// error when lead ended by itself with one.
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

// term is one campaign and, when it is won, one time in office. The elector runs on a context of its own, because it gives the
// Lease back as soon as its context ends, and that must wait for lead.
func term(ctx context.Context, cfg Config, lead func(context.Context) error) error {
	logger := cfg.Logger.With("lease", cfg.Name)
	quiet := klog.NewContext(context.WithoutCancel(ctx), logr.Discard()) // the elector's own log would repeat ours
	seat, vacate := context.WithCancel(quiet)
	defer vacate()

	won := make(chan context.Context, 1) // the context ends when the Lease is lost
	timing := cfg.Timing.orDefault()
	elector, err := leaderelection.NewLeaderElector(leaderelection.LeaderElectionConfig{
		Name: cfg.Name,
		Lock: &resourcelock.LeaseLock{
			LeaseMeta:  metav1.ObjectMeta{Namespace: cfg.Namespace, Name: cfg.Name},
			Client:     cfg.Client.CoordinationV1(),
			LockConfig: resourcelock.ResourceLockConfig{Identity: cfg.Identity},
		},
		LeaseDuration:   timing.Lease,
		RenewDeadline:   timing.Renew,
		RetryPeriod:     timing.Retry,
		ReleaseOnCancel: true,
		Callbacks: leaderelection.LeaderCallbacks{
			OnStartedLeading: func(held context.Context) { won <- held },
			OnStoppedLeading: func() {},
		},
	})
	if err != nil {
		return fmt.Errorf("campaign for %s: %w", cfg.Name, err)
	}
	over := make(chan struct{}) // closed when the elector has ended, the Lease given back
	go func() {
		defer close(over)
		elector.Run(seat)
	}()

	select {
	case <-ctx.Done():
		vacate()
		<-over
		return nil
	case held := <-won:
		logger.Info("leading", "identity", cfg.Identity)
		work, stop := context.WithCancel(ctx)
		lost := context.AfterFunc(held, stop)
		err := component.Catch(func() error { return lead(work) }) // the Lease is released after a panic, too
		lost()
		stop()
		vacate()
		<-over
		logger.Info("not leading any more", "identity", cfg.Identity)
		if err != nil && !errors.Is(err, context.Canceled) {
			return err
		}
		return nil
	}
}
