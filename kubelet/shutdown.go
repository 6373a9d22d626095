package kubelet

import (
	"context"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	cri "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/xebec-io/xebec/internal/component"
	"github.com/xebec-io/xebec/kubelet/internal/qos"
	"github.com/xebec-io/xebec/kubelet/plan"
)

// When the host shuts down, ordinary pods stop first and critical ones, such as DNS, afterwards.
// With the margins this takes at most 55 s, within the 60 s that the service manager allows.
const (
	shutdownGrace         = 30 * time.Second
	criticalShutdownGrace = 10 * time.Second
	shutdownMargin        = 5 * time.Second
)

// stopPods stops all pods, honoring preStop hooks and grace periods. The workers must have exited.
func (k *Kubelet) stopPods(ctx context.Context) {
	k.Logger.Info("the host is shutting down; stopping all pods")
	// The pods cannot wait for this, because the masters may be gone already.
	var announcement sync.WaitGroup
	defer announcement.Wait()
	announcement.Go(func() { component.Guard(ctx, func() { k.node.announceShutdown(ctx) }) })

	listing, cancel := context.WithTimeout(ctx, shutdownMargin)
	defer cancel()
	sandboxes, err := k.runtime.sandboxes(listing, "")
	if err != nil {
		k.Logger.Error("stopping pods failed", "err", err)
		return
	}
	// Fall back to the sandbox's metadata for a pod that the API server has not reported since the
	// kubelet started.
	running := map[types.UID]*corev1.Pod{}
	for _, s := range sandboxes {
		if s.State == cri.PodSandboxState_SANDBOX_READY && s.Annotations[annotationGrace] != "" {
			pod := sandboxPod(s)
			running[pod.UID] = pod
		}
	}
	for _, pod := range k.pods.list().Items {
		if running[pod.UID] != nil {
			running[pod.UID] = &pod
		}
	}
	for _, limit := range []time.Duration{shutdownGrace, criticalShutdownGrace} {
		var group sync.WaitGroup
		for _, pod := range running {
			if qos.Critical(pod) == (limit == criticalShutdownGrace) {
				group.Go(func() { component.Guard(ctx, func() { newWorker(k, pod).shutDown(ctx, pod, limit) }) })
			}
		}
		group.Wait()
		// The controller detaches the volumes that are no longer in use.
		announcement.Go(func() { component.Guard(ctx, func() { k.node.announceShutdown(ctx) }) })
	}
}

// announceShutdown makes the node NotReady, so that the replacements of its pods go elsewhere.
func (n *node) announceShutdown(ctx context.Context) {
	n.mu.Lock()
	n.shuttingDown = true
	n.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, shutdownMargin)
	defer cancel()
	if err := n.Flush(ctx); err != nil {
		n.Logger.Warn("reporting the node's shutdown failed", "err", err)
	}
}

// shutdownReason returns upstream's message for the Ready condition during a shutdown, or else "".
func (n *node) shutdownReason() string {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.shuttingDown {
		return "node is shutting down"
	}
	return ""
}

func (w *worker) shutDown(ctx context.Context, pod *corev1.Pod, limit time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, limit+shutdownMargin)
	defer cancel()
	o, err := w.observe(ctx)
	if err == nil {
		var report sync.WaitGroup
		defer report.Wait()
		report.Go(func() { component.Guard(ctx, func() { w.reportShutdown(ctx, pod, o) }) })
		short := pod.DeepCopy()
		short.DeletionGracePeriodSeconds = new(int64(min(gracePeriod(pod), limit) / time.Second))
		err = w.quiet(ctx, short, o)
	}
	if err == nil {
		err = w.unmountSubPaths()
	}
	if err == nil { // CSI drivers are critical pods, so they still run.
		err = w.kubelet.persistent.TearDown(ctx, w.uid)
	}
	if err != nil {
		w.log.Warn("stopping the pod failed", "err", err)
	}
}

// reportShutdown marks the pod not ready, which removes it from its Services. A pod with
// restartPolicy Always runs again after the reboot. Any other pod is marked Failed, as it is
// upstream, because a Job that exits with 0 on SIGTERM has not completed its work.
func (w *worker) reportShutdown(ctx context.Context, pod *corev1.Pod, o *plan.Observed) {
	if pod.ResourceVersion == "" || ended(pod.Status.Phase) {
		return
	}
	unready := *o // The worker is new and has no probe results, so no container counts as ready.
	if pod.Spec.RestartPolicy != corev1.RestartPolicyAlways {
		unready.Verdict = &plan.Verdict{Reason: "Terminated", Message: "Pod was terminated in response to imminent node shutdown.", Disruption: true}
	}
	w.restore(pod)
	w.publisher.publish(w.status(pod, &unready))
	ctx, cancel := context.WithTimeout(ctx, shutdownMargin)
	defer cancel()
	if err := w.publisher.write(ctx); err != nil {
		w.log.Warn("reporting the pod's shutdown failed", "err", err)
	}
}
