// Package pod has the pod predicates that several controllers share, as Kubernetes defines them,
// and the informer indexes that find pods by owner and by node.
package pod

import (
	"errors"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/tools/cache"

	"github.com/xebec-io/xebec/internal/kube/condition"
	"github.com/xebec-io/xebec/internal/kube/informer"
)

// Terminal reports whether pod's phase is Succeeded or Failed.
func Terminal(pod *corev1.Pod) bool {
	return pod.Status.Phase == corev1.PodSucceeded || pod.Status.Phase == corev1.PodFailed
}

// Active reports whether pod counts as one of its owner's replicas: it is neither terminal
// nor being deleted.
func Active(pod *corev1.Pod) bool { return !Terminal(pod) && pod.DeletionTimestamp == nil }

// Condition returns the condition of the given type, or nil.
func Condition(pod *corev1.Pod, kind corev1.PodConditionType) *corev1.PodCondition {
	for i := range pod.Status.Conditions {
		if pod.Status.Conditions[i].Type == kind {
			return &pod.Status.Conditions[i]
		}
	}
	return nil
}

// Ready reports whether pod's condition Ready is true.
func Ready(pod *corev1.Pod) bool { return condition.PodReady(pod) }

// AvailableIn returns the time until pod has been ready for minReady, or 0 if it is available now.
// ok is false if it is not ready.
func AvailableIn(pod *corev1.Pod, minReady time.Duration, now time.Time) (d time.Duration, ok bool) {
	if !Ready(pod) {
		return 0, false
	}
	if minReady == 0 {
		return 0, true
	}
	since := Condition(pod, corev1.PodReady).LastTransitionTime
	if since.IsZero() {
		return minReady, true
	}
	return max(0, since.Add(minReady).Sub(now)), true
}

// The names of the indexes that AddIndexes makes.
const (
	byController = "controller"
	byNode       = "node"
)

// AddIndexes makes Owned, Orphans and OnNode work on an informer's cache.
func AddIndexes(pods cache.SharedIndexInformer) error {
	return errors.Join(
		informer.AddIndex(pods, byController, func(pod *corev1.Pod) []string {
			if owner := metav1.GetControllerOfNoCopy(pod); owner != nil {
				return []string{string(owner.UID)}
			}
			return []string{orphans(pod.Namespace)}
		}),
		informer.AddIndex(pods, byNode, func(pod *corev1.Pod) []string { return []string{pod.Spec.NodeName} }),
	)
}

// No UID has a slash.
func orphans(namespace string) string { return "orphans/" + namespace }

// Owned returns the pods whose controller has the given UID. They are shared: copy before changing.
func Owned(pods cache.Indexer, owner types.UID) []*corev1.Pod {
	return informer.ByIndex[corev1.Pod](pods, byController, string(owner))
}

// Orphans returns the pods in namespace that no controller owns.
func Orphans(pods cache.Indexer, namespace string) []*corev1.Pod {
	return informer.ByIndex[corev1.Pod](pods, byController, orphans(namespace))
}

// OnNode returns the pods bound to the named node; or the unscheduled ones for an empty name.
func OnNode(pods cache.Indexer, node string) []*corev1.Pod {
	return informer.ByIndex[corev1.Pod](pods, byNode, node)
}
