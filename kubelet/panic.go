package kubelet

import (
	"context"
	"errors"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/xebec-io/xebec/internal/component"
)

// panicDelay is the wait before a pod is synced again after a panic.
const panicDelay = 10 * time.Second

// containedPass calls pass and recovers from a panic, so that only this pod is affected. Otherwise
// a pod that triggers a panic would put the kubelet into a crash loop.
func (w *worker) containedPass(ctx context.Context) (again time.Time, done bool) {
	err := component.Catch(func() error {
		again, done = w.pass(ctx)
		return nil
	})
	p, panicked := errors.AsType[*component.PanicError](err)
	if !panicked {
		return again, done
	}
	w.log.Error("pod sync panicked", "err", err, "stack", string(p.Stack))
	if pod := w.current(); pod != nil {
		w.event(pod, nil, corev1.EventTypeWarning, "FailedSync", "internal error of the kubelet: "+err.Error())
	}
	return time.Now().Add(panicDelay), false
}

// spawn runs f in a goroutine that the worker waits for. A panic in f restarts the kubelet.
func (w *worker) spawn(ctx context.Context, f func()) {
	w.helpers.Go(func() { component.Guard(ctx, f) })
}
