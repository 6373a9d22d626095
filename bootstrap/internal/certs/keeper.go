package certs

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/xebec-io/xebec/internal/pki"
	"github.com/xebec-io/xebec/internal/wait"
)

const (
	// maxCheckInterval bounds the time that a jump of the clock, or a suspend, goes unnoticed.
	maxCheckInterval = time.Minute
	// pollInterval bounds the time that a replaced file goes unnoticed.
	pollInterval = 2 * time.Second
)

// Keeper renews the certificates of a running process, and exports their state.
type Keeper struct {
	KeeperConfig
	metrics *metrics
	problem string               // the last one that was logged
	expires map[string]time.Time // at the last check
}

// KeeperConfig is what a Keeper needs.
type KeeperConfig struct {
	// Renew renews what is due. It is called at every check, so it must be cheap when nothing is.
	Renew func(context.Context) error
	// Urgent, if set, reports whether Renew should be called before the next check.
	Urgent func() bool
	// InUse are the certificates that the process has loaded, by name.
	InUse map[string]*pki.Reloader
	// Report receives the result of each check: nil, or why renewal fails.
	Report     func(context.Context, error)
	Logger     *slog.Logger
	Registerer prometheus.Registerer
}

// NewKeeper registers the metrics.
func NewKeeper(c KeeperConfig) *Keeper {
	return &Keeper{KeeperConfig: c, metrics: newMetrics(c.Registerer), expires: map[string]time.Time{}}
}

// Run checks the certificates until ctx ends.
func (k *Keeper) Run(ctx context.Context) error {
	for ctx.Err() == nil {
		next := time.Now().Add(k.check(ctx))
		for wait.For(ctx, min(time.Until(next), pollInterval)) {
			// A certificate that another process has replaced may be due long before the next check.
			if !time.Now().Before(next) || k.outdated() || k.Urgent != nil && k.Urgent() {
				break
			}
		}
	}
	return nil
}

// outdated reports whether a certificate was replaced, or is invalid, as after a step of the clock.
func (k *Keeper) outdated() bool {
	for name, r := range k.InUse {
		if c := r.Current().Leaf; !c.NotAfter.Equal(k.expires[name]) || !pki.ValidAt(c, time.Now()) {
			return true
		}
	}
	return false
}

// check returns the time until the next check: a twentieth of the shortest lifetime, which leaves
// ten attempts between a certificate's renewal time and its expiry, and less once it has expired.
func (k *Keeper) check(ctx context.Context) time.Duration {
	failed := k.Renew(ctx)
	if ctx.Err() != nil {
		return 0
	}
	if failed != nil {
		k.metrics.failures.Inc()
	}
	interval := maxCheckInterval
	for _, name := range slices.Sorted(maps.Keys(k.InUse)) {
		pair, err := k.InUse[name].Check()
		expires := pair.Leaf.NotAfter
		lifetime, left := expires.Sub(pki.IssuedAt(pair.Leaf)), time.Until(expires)
		// This also catches files that are named by flags, which their owner has to replace.
		if err == nil && left < lifetime/10 {
			err = fmt.Errorf("certificate %s expires at %s and has not been replaced", name, expires.UTC().Format(time.RFC3339))
		} else if begins := pair.Leaf.NotBefore; err == nil && time.Now().Before(begins) {
			err = fmt.Errorf("certificate %s is not valid until %s: check the hosts' clocks", name, begins.UTC().Format(time.RFC3339))
		}
		failed = errors.Join(failed, err)
		if last, ok := k.expires[name]; ok && !last.Equal(expires) {
			k.Logger.Info("certificate reloaded", "certificate", name, "expires", expires)
		}
		k.expires[name] = expires
		k.metrics.expiry.WithLabelValues(name).Set(float64(expires.Unix()))
		interval = min(interval, lifetime/20)
		if left < 0 {
			interval = min(interval, 2*time.Second)
		}
	}
	k.report(ctx, failed)
	return max(interval, MinLifetime/20)
}

func (k *Keeper) report(ctx context.Context, failed error) {
	problem := ""
	if failed != nil {
		problem = strings.ReplaceAll(failed.Error(), "\n", "; ")
		failed = errors.New(problem)
		if problem != k.problem {
			k.Logger.Warn("certificate renewal failed", "err", failed)
		}
	}
	k.problem = problem
	k.Report(ctx, failed)
}
