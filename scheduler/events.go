package scheduler

import (
	"context"
	"maps"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/tools/cache"

	"github.com/xebec-io/xebec/scheduler/framework"
)

func (s *scheduler) nodeChanged(old, new *corev1.Node) {
	if new == nil {
		s.state.removeNode(old.Name)
	} else {
		s.state.setNode(new)
	}
	s.queue.wake(nodeEvent(old, new), time.Now())
}

// nodeEvent returns the changes of a node that could make a pod schedulable.
func nodeEvent(old, new *corev1.Node) (event framework.Event) {
	if old == nil {
		return framework.NodeAdded
	}
	if new == nil || !maps.Equal(old.Labels, new.Labels) {
		event |= framework.NodeLabels // a deleted node leaves its topology domains
	}
	if new == nil {
		return event | framework.PodGone // and its pods no longer count
	}
	if old.Spec.Unschedulable != new.Spec.Unschedulable || !equality.Semantic.DeepEqual(old.Spec.Taints, new.Spec.Taints) {
		event |= framework.NodeTaints
	}
	if !equality.Semantic.DeepEqual(old.Status.Allocatable, new.Status.Allocatable) || !slices.Equal(old.Status.DeclaredFeatures, new.Status.DeclaredFeatures) {
		event |= framework.NodeResources
	}
	return event
}

// namespaceChanged retries pods whose affinity terms may select other namespaces now.
func (s *scheduler) namespaceChanged(old, new *corev1.Namespace) {
	if new != nil && (old == nil || !maps.Equal(old.Labels, new.Labels)) {
		s.queue.wake(framework.PodLabels, time.Now())
	}
}

func (s *scheduler) podChanged(old, new *corev1.Pod) {
	switch {
	case new == nil:
		s.podEnded(old.UID)
		return
	case new.Status.Phase == corev1.PodSucceeded || new.Status.Phase == corev1.PodFailed:
		s.podEnded(new.UID)
		return
	case new.Spec.NodeName == "" && (s.cycles[new.Spec.SchedulerName] == nil || new.DeletionTimestamp != nil || len(new.Spec.SchedulingGates) > 0):
		s.dequeue(new.UID)
		return
	}
	pod, err := framework.NewPod(new)
	if err != nil {
		s.Logger.Warn("scheduler ignores an invalid pod", "pod", cache.MetaObjectToName(new), "err", err)
		return
	}
	if new.Spec.NodeName == "" {
		s.pendingPodChanged(old, pod)
		return
	}
	previous := s.state.setPod(pod)
	s.dequeue(new.UID)
	s.queue.wake(podEvent(previous, pod), time.Now())
}

func (s *scheduler) podEnded(uid types.UID) {
	s.dequeue(uid)
	preemptors := s.state.preemptorsOf(uid)
	if s.state.removePod(uid) {
		s.queue.wake(framework.PodGone, time.Now())
	}
	for _, preemptor := range preemptors { // their attempts did not fail, so they need no back-off
		s.queue.expedite(preemptor, time.Now())
	}
}

// dequeue ends all work for a pod that no longer needs a node.
func (s *scheduler) dequeue(uid types.UID) {
	s.queue.remove(uid)
	s.nominate(uid, nomination{})
	if cancel, ok := s.cancelPreBind.Load(uid); ok {
		cancel.(context.CancelFunc)()
	}
}

func (s *scheduler) pendingPodChanged(old *corev1.Pod, pod *framework.Pod) {
	now := time.Now()
	if s.state.has(pod.UID) { // the pod is assumed, and this event predates its binding
		s.queue.update(pod, now)
		return
	}
	// The nomination in memory is ahead of the status. Only a change of the status replaces it: one
	// that a previous leader or another component made.
	name := pod.Status.NominatedNodeName
	changed := old == nil || old.Status.NominatedNodeName != name || len(old.Spec.SchedulingGates) > 0
	if previous := s.state.nominatedNode(pod.UID); changed && previous != name {
		s.nominate(pod.UID, nomination{pod: pod, node: name})
		s.queue.activate(pod.UID, now)
	}
	s.queue.set(pod, now)
}

// podEvent returns the changes of a bound pod that could make another pod schedulable. old is nil
// or an assumed pod if the pod was not bound before.
func podEvent(old *placedPod, new *framework.Pod) (event framework.Event) {
	if old == nil {
		return framework.PodAssigned
	}
	if old.assumed {
		event |= framework.PodAssigned
	}
	if !maps.Equal(old.pod.Labels, new.Labels) || (old.pod.DeletionTimestamp == nil) != (new.DeletionTimestamp == nil) {
		event |= framework.PodLabels
	}
	if old.node != new.Spec.NodeName || shrank(old.pod.Requests, new.Requests) {
		event |= framework.PodGone
	}
	return event
}

// shrank reports whether a resize has freed resources. Only CPU and memory can be resized.
func shrank(old, new framework.Resources) bool {
	return new.MilliCPU < old.MilliCPU || new.Memory < old.Memory
}
