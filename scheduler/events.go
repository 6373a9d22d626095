package scheduler

import (
	"maps"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/client-go/tools/cache"

	"github.com/xebec-io/xebec/scheduler/framework"
)

func (s *scheduler) nodeChanged(old, new *corev1.Node) {
	if new == nil {
		s.state.removeNode(old.Name)
		return
	}
	s.state.setNode(new)
	s.queue.wake(nodeEvent(old, new), time.Now())
}

// nodeEvent returns the changes of a node that could make a pod schedulable.
func nodeEvent(old, new *corev1.Node) (event framework.Event) {
	if old == nil {
		return framework.NodeAdded
	}
	if !maps.Equal(old.Labels, new.Labels) {
		event |= framework.NodeLabels
	}
	if old.Spec.Unschedulable != new.Spec.Unschedulable || !equality.Semantic.DeepEqual(old.Spec.Taints, new.Spec.Taints) {
		event |= framework.NodeTaints
	}
	if !equality.Semantic.DeepEqual(old.Status.Allocatable, new.Status.Allocatable) {
		event |= framework.NodeResources
	}
	return event
}

func (s *scheduler) podChanged(old, new *corev1.Pod) {
	now := time.Now()
	switch {
	case new == nil || new.Status.Phase == corev1.PodSucceeded || new.Status.Phase == corev1.PodFailed:
		if new == nil {
			new = old
		}
		s.queue.remove(new.UID)
		if s.state.has(new.UID) {
			s.state.removePod(new.UID)
			s.queue.wake(framework.PodGone, now)
		}
		return
	case new.Spec.NodeName == "" && (new.Spec.SchedulerName != s.Name || new.DeletionTimestamp != nil || len(new.Spec.SchedulingGates) > 0):
		s.queue.remove(new.UID)
		return
	}
	pod, err := framework.NewPod(new)
	if err != nil {
		s.Logger.Warn("scheduler ignores an invalid pod", "pod", cache.MetaObjectToName(new), "err", err)
		return
	}
	if new.Spec.NodeName == "" {
		if !s.state.has(new.UID) { // otherwise the pod is assumed, and this event predates its binding
			s.queue.set(pod, now)
		}
		return
	}
	s.state.setPod(pod)
	s.queue.remove(new.UID)
	s.queue.wake(podEvent(old, new), now)
}

// podEvent returns the changes of a bound pod that could make another pod schedulable.
func podEvent(old, new *corev1.Pod) (event framework.Event) {
	if old == nil || old.Spec.NodeName == "" {
		return framework.PodAssigned
	}
	if !maps.Equal(old.Labels, new.Labels) || (old.DeletionTimestamp == nil) != (new.DeletionTimestamp == nil) {
		event |= framework.PodLabels
	}
	if old.Generation != new.Generation {
		event |= framework.PodGone // it may have been resized
	}
	return event
}
