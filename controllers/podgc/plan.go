// Package podgc is the pod garbage collector. It deletes pods whose node no longer exists,
// terminating pods on nodes that are out of service, terminating pods that were never scheduled, and
// the oldest terminated pods when there are too many.
package podgc

import (
	"cmp"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/xebec-io/xebec/controllers/pod"
	"github.com/xebec-io/xebec/internal/kube/condition"
)

// garbage is a pod to be removed.
type garbage struct {
	pod  *corev1.Pod
	lost bool // it has not terminated, and its node will never report that: mark it as failed
}

// nodeState indicates whether a node can still confirm the termination of its pods.
type nodeState int

const (
	inService    nodeState = iota
	outOfService           // an operator has declared that the node is shut down
	deleted
)

func stateOf(node *corev1.Node) nodeState {
	ready := condition.NodeReady(node)
	if !ready && slices.ContainsFunc(node.Spec.Taints, func(t corev1.Taint) bool { return t.Key == corev1.TaintNodeOutOfService }) {
		return outOfService
	}
	return inService
}

// choose returns the pods to remove. keep is how many terminated pods may stay for inspection.
func choose(pods []*corev1.Pod, nodes map[string]nodeState, keep int) (chosen []garbage) {
	var ended []*corev1.Pod
	for _, p := range pods {
		switch {
		case nodes[p.Spec.NodeName] == deleted, nodes[p.Spec.NodeName] == outOfService && p.DeletionTimestamp != nil:
			chosen = append(chosen, garbage{pod: p, lost: !pod.Terminal(p)})
		case p.Spec.NodeName == "" && p.DeletionTimestamp != nil:
			chosen = append(chosen, garbage{pod: p})
		case pod.Terminal(p) && p.DeletionTimestamp == nil:
			ended = append(ended, p)
		}
	}
	slices.SortFunc(ended, func(a, b *corev1.Pod) int {
		evicted := func(p *corev1.Pod) int { // evicted pods have no logs and go first
			if p.Status.Reason == "Evicted" {
				return 0
			}
			return 1
		}
		return cmp.Or(cmp.Compare(evicted(a), evicted(b)), a.CreationTimestamp.Compare(b.CreationTimestamp.Time), cmp.Compare(a.Name, b.Name))
	})
	for _, p := range ended[:max(0, len(ended)-keep)] {
		chosen = append(chosen, garbage{pod: p})
	}
	return chosen
}
