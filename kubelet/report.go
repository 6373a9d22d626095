package kubelet

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/xebec-io/xebec/internal/component"
	"github.com/xebec-io/xebec/internal/wait"
	"github.com/xebec-io/xebec/kubelet/plan"
)

// report publishes the status of a pod that has not terminated. It withholds a terminal phase,
// which terminate reports once nothing runs any more.
func (w *worker) report(pod *corev1.Pod, o *plan.Observed) {
	status := w.status(pod, o)
	if ended(status.Phase) {
		return
	}
	w.publisher.publish(status)
	old := slices.Concat(pod.Status.InitContainerStatuses, pod.Status.ContainerStatuses)
	for i, s := range slices.Concat(status.InitContainerStatuses, status.ContainerStatuses) {
		if i < len(old) && waitingReason(&old[i]) == waitingReason(&s) {
			continue
		}
		switch spec := containerSpec(pod, s.Name); waitingReason(&s) {
		case "CrashLoopBackOff":
			w.event(pod, spec, corev1.EventTypeWarning, "BackOff",
				fmt.Sprintf("Back-off restarting failed container %s in pod %s_%s(%s)", s.Name, pod.Name, pod.Namespace, pod.UID))
		case "ImagePullBackOff":
			w.event(pod, spec, corev1.EventTypeNormal, "BackOff", fmt.Sprintf("Back-off pulling image %q", spec.Image))
		}
	}
}

func waitingReason(s *corev1.ContainerStatus) string {
	if s.State.Waiting == nil {
		return ""
	}
	return s.State.Waiting.Reason
}

// slowOperation is how long an operation runs before the status is kept up to date beside it. Most
// operations end sooner, and the next sync reports their result.
const slowOperation = 500 * time.Millisecond

// whileReporting runs op, which may block on an image pull, a hook or a grace period. Meanwhile
// another goroutine takes over the worker's wake-ups to manage probes and report the status. The
// caller must sync again afterwards. ctx is the worker's context, not that of one sync.
func (w *worker) whileReporting(ctx context.Context, stopping bool, op func() error) error {
	busy, cancel := context.WithCancel(ctx)
	var reporter sync.WaitGroup
	defer reporter.Wait()
	defer cancel()
	reporter.Go(func() {
		component.Guard(ctx, func() {
			if !wait.For(busy, slowOperation) {
				return
			}
			for pod := w.current(); pod != nil; pod = w.current() {
				if o, err := w.observe(busy); err == nil {
					pod = w.publisher.withStatus(pod)
					o.Stopping, o.Verdict = stopping, nil
					w.watchHealth(ctx, pod, o)
					if !ended(pod.Status.Phase) {
						w.report(pod, o)
					}
				}
				select {
				case <-busy.Done():
					return
				case <-w.news:
				}
			}
		})
	})
	return op()
}
