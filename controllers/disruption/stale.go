package disruption

import (
	"context"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/tools/cache"

	"github.com/xebec-io/xebec/controllers/pod"
)

// staleAt returns when the pod's DisruptionTarget condition is stale. Eviction and preemption set
// the condition first and then delete the pod, and the second step may never happen. The kubelet
// sets it on pods that it stops without deleting them, which can take any time.
func staleAt(p *corev1.Pod) (at time.Time, ok bool) {
	c := pod.Condition(p, corev1.DisruptionTarget)
	if !pod.Active(p) || c == nil || c.Status != corev1.ConditionTrue || c.Reason == corev1.PodReasonTerminationByKubelet {
		return at, false
	}
	return c.LastTransitionTime.Add(evictionTime), true
}

func (c *Controller) enqueueTarget(_, p *corev1.Pod) {
	if p == nil {
		return
	}
	if at, ok := staleAt(p); ok {
		c.targets.AddAfter(cache.MetaObjectToName(p), time.Until(at))
	}
}

// resetStale sets a stale DisruptionTarget condition to False. Otherwise a Job's pod failure policy
// would take a later failure of the pod for a disruption.
func (c *Controller) resetStale(ctx context.Context, key cache.ObjectName) error {
	p, err := c.pods.Pods(key.Namespace).Get(key.Name)
	if apierrors.IsNotFound(err) {
		return nil
	}
	if err != nil {
		return err
	}
	at, ok := staleAt(p)
	if !ok {
		return nil
	}
	if left := time.Until(at); left > 0 {
		c.targets.AddAfter(key, left)
		return nil
	}
	p = p.DeepCopy()
	*pod.Condition(p, corev1.DisruptionTarget) = corev1.PodCondition{
		Type: corev1.DisruptionTarget, Status: corev1.ConditionFalse, ObservedGeneration: p.Generation, LastTransitionTime: metav1.Now(),
	}
	// The resourceVersion makes this fail if the cache has missed the pod's deletion.
	if _, err := c.Client.CoreV1().Pods(key.Namespace).UpdateStatus(ctx, p, metav1.UpdateOptions{}); !apierrors.IsNotFound(err) {
		return err
	}
	return nil
}
