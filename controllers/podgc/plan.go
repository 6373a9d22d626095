// Package podgc is the pod garbage collector. It deletes pods whose node no longer exists,
// terminating pods that were never scheduled, and the oldest terminated pods when there are too
// many.
package podgc

import (
	"cmp"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/xebec-io/xebec/controllers/pod"
)

// garbage is a pod to be removed.
type garbage struct {
	pod  *corev1.Pod
	lost bool // its node is gone: it did not end by itself, and that is to be written on it
}

// choose returns what can go. gone reports whether a node is known not to exist; keep is how many ended pods may stay for people to look at.
func choose(pods []*corev1.Pod, gone func(node string) bool, keep int) (chosen []garbage) {
	var ended []*corev1.Pod
	for _, p := range pods {
		switch {
		case p.Spec.NodeName != "" && gone(p.Spec.NodeName):
			chosen = append(chosen, garbage{pod: p, lost: !pod.Terminal(p)})
		case p.Spec.NodeName == "" && p.DeletionTimestamp != nil:
			chosen = append(chosen, garbage{pod: p})
		case pod.Terminal(p) && p.DeletionTimestamp == nil:
			ended = append(ended, p)
		}
	}
	slices.SortFunc(ended, func(a, b *corev1.Pod) int {
		evicted := func(p *corev1.Pod) int { // says least, goes first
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
