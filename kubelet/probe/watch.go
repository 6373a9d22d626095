package probe

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/xebec-io/xebec/internal/component"
	"github.com/xebec-io/xebec/internal/wait"
	"github.com/xebec-io/xebec/kubelet/plan"
)

// Report holds the callbacks for probe results. They are called from Watch's goroutines and must
// not block.
type Report struct {
	Health  func(plan.Health)    // called with the new state after each change
	Failure func(message string) // called for a failed probe, to record an event
	// Warning, if set, is called for an HTTP probe that succeeded with a redirect it did not follow.
	Warning func(message string)
	// Result, if set, is called for every probe. The result is successful, failed or unknown.
	Result func(probeType, result string, took time.Duration)
}

// Watch probes one container until ctx is done. before is the initial state, so that a container
// that was ready before a kubelet restart stays ready until a probe shows otherwise.
func Watch(ctx context.Context, t Target, started time.Time, before plan.Health, report Report) {
	w := &watch{target: t, started: started, report: report, health: before}
	c := t.Container
	if c.StartupProbe != nil && !before.Started {
		w.loop(ctx, c.StartupProbe, "Startup", true, func(h *plan.Health, ok bool) {
			h.Started = h.Started || ok
			h.Failed = failureMessage("startup", ok)
		})
		if ctx.Err() != nil || !w.health.Started {
			return
		}
	}
	w.change(func(h *plan.Health) {
		h.Started = true
		h.Ready = h.Ready || c.ReadinessProbe == nil
	})
	var wg sync.WaitGroup
	start := func(f func()) { wg.Go(func() { component.Guard(ctx, f) }) }
	if c.LivenessProbe != nil {
		start(func() {
			w.loop(ctx, c.LivenessProbe, "Liveness", false, func(h *plan.Health, ok bool) { h.Failed = failureMessage("liveness", ok) })
		})
	}
	if c.ReadinessProbe != nil {
		start(func() {
			w.loop(ctx, c.ReadinessProbe, "Readiness", !before.Ready, func(h *plan.Health, ok bool) { h.Ready = ok })
		})
	}
	wg.Wait()
}

func failureMessage(probe string, ok bool) string {
	if ok {
		return ""
	}
	return "it failed its " + probe + " probe"
}

type watch struct {
	target  Target
	started time.Time
	report  Report

	mu     sync.Mutex // guards health; the liveness and readiness loops both change it
	health plan.Health
}

func (w *watch) change(f func(*plan.Health)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	old := w.health
	f(&w.health)
	if w.health != old {
		w.report.Health(w.health)
	}
}

// firstRetry is the delay before an eager probe's second attempt. The delay then doubles until it
// reaches the probe's period.
const firstRetry = 100 * time.Millisecond

// loop runs a probe until ctx is done, the container must be restarted, or a startup probe
// succeeds. It calls set for each result that reaches its threshold.
//
// Eager probes (startup and readiness) wait for the container to come up. Upstream probes once per
// period, so a server that starts in half a second is found ready only after ten. Here the first
// attempts are retried quickly. Their failures are not counted, so failureThreshold keeps its
// meaning.
func (w *watch) loop(ctx context.Context, p *corev1.Probe, name string, eager bool, set func(h *plan.Health, ok bool)) {
	period := secondsOr(p.PeriodSeconds, 10)
	timeout := secondsOr(p.TimeoutSeconds, 1)
	need := func(n, otherwise int32) int32 {
		if n <= 0 {
			return otherwise
		}
		return n
	}
	quick := firstRetry
	if !eager {
		quick = period
	}
	initial := time.Duration(p.InitialDelaySeconds) * time.Second
	if !eager {
		initial = max(initial, period) // Manifests rely on upstream's first tick, about a period after the start.
	}
	delay := time.Until(w.started.Add(initial))
	var successes, failures int32
	for {
		if !wait.For(ctx, delay) {
			return
		}
		start := time.Now()
		err := check(ctx, &p.ProbeHandler, w.target, timeout, func(message string) {
			if w.report.Warning != nil {
				w.report.Warning(name + " probe warning: " + message)
			}
		})
		if ctx.Err() != nil {
			return
		}
		delay = period - time.Since(start)
		_, notRun := errors.AsType[notRunError](err)
		w.count(name, err, notRun, time.Since(start))
		switch {
		case err == nil:
			successes, failures = successes+1, 0
			quick = period
			if successes >= need(p.SuccessThreshold, 1) {
				w.change(func(h *plan.Health) { set(h, true) })
				if name == "Startup" {
					return
				}
			}
		case quick < period:
			delay, quick = quick, 2*quick
		case notRun:
			// As upstream, discard the result. A runtime that is down must not get containers
			// killed.
			w.report.Failure(fmt.Sprintf("%s probe errored and resulted in unknown state: %v", name, err))
		default:
			successes, failures = 0, failures+1
			w.report.Failure(fmt.Sprintf("%s probe failed: %v", name, err))
			if failures >= need(p.FailureThreshold, 3) {
				w.change(func(h *plan.Health) { set(h, false) })
				if name != "Readiness" {
					// The container will be restarted, and the new instance gets its own Watch.
					return
				}
			}
		}
	}
}

func (w *watch) count(probeType string, err error, notRun bool, took time.Duration) {
	result := "successful"
	if notRun {
		result = "unknown"
	} else if err != nil {
		result = "failed"
	}
	if w.report.Result != nil {
		w.report.Result(probeType, result, took)
	}
}

func secondsOr(n int32, otherwise time.Duration) time.Duration {
	if n <= 0 {
		return otherwise * time.Second
	}
	return time.Duration(n) * time.Second
}
