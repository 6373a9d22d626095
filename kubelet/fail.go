package kubelet

import (
	"math"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/xebec-io/xebec/kubelet/plan"
)

// ownGracePeriod, as the limit for fail, leaves the pod its own termination grace period.
const ownGracePeriod time.Duration = math.MaxInt64

// fail calls worker.fail for a pod. If the pod is unknown, the returned channel is closed.
func (p *pods) fail(uid types.UID, v plan.Verdict, maxGrace time.Duration) (stopped <-chan struct{}) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if w := p.workers[uid]; w != nil {
		return w.fail(v, maxGrace)
	}
	closed := make(chan struct{})
	close(closed)
	return closed
}

// fail makes the worker stop the pod's containers within maxGrace, remove its volumes and report
// phase Failed. It never blocks. If it is called before run, nothing is started.
//
// The first verdict stays, but a later call can shorten the grace period. The returned channel is
// closed once the pod has terminated, for whatever reason.
func (w *worker) fail(v plan.Verdict, maxGrace time.Duration) (stopped <-chan struct{}) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.verdict == nil || maxGrace < w.maxGrace {
		w.interrupt()
	}
	if w.verdict == nil {
		w.verdict = &v
	}
	w.maxGrace = min(w.maxGrace, maxGrace)
	w.wake()
	return w.stopped
}

// gracePeriod returns the pod's grace period, or the shorter one that fail was given.
func (w *worker) gracePeriod(pod *corev1.Pod) time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	return min(gracePeriod(pod), w.maxGrace)
}
