// Package podeviction is the taint eviction controller. It deletes pods that do not tolerate a
// NoExecute taint of their node, or whose tolerationSeconds have elapsed.
package podeviction

import (
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/klog/v2"

	"github.com/xebec-io/xebec/controllers/pod"
	"github.com/xebec-io/xebec/internal/kube/seconds"
)

// due returns when a pod with these tolerations must leave a node with these taints. stays is true
// if it never has to.
//
// A toleration counts from the taint's timeAdded or from notBefore, whichever is later. A taint
// without timeAdded gets one from the node lifecycle controller, which triggers another check.
func due(taints []corev1.Taint, tolerations []corev1.Toleration, notBefore time.Time) (at time.Time, stays bool) {
	stays = true
	for i := range taints {
		taint := &taints[i]
		if taint.Effect != corev1.TaintEffectNoExecute {
			continue
		}
		limit, tolerated := time.Duration(-1), false // the shortest matching toleration; -1: unlimited
		for j := range tolerations {
			if !tolerations[j].ToleratesTaint(klog.Logger{}, taint, true) {
				continue
			}
			tolerated = true
			if n := tolerations[j].TolerationSeconds; n != nil {
				if d := seconds.Duration(max(0, *n)); limit < 0 || d < limit {
					limit = d
				}
			}
		}
		if !tolerated {
			return time.Time{}, false
		}
		if limit < 0 || taint.TimeAdded == nil {
			continue
		}
		if end := later(taint.TimeAdded.Time, notBefore).Add(limit); stays || end.Before(at) {
			at, stays = end, false
		}
	}
	return at, stays
}

// boundAt returns when a pod was bound to its node.
func boundAt(p *corev1.Pod) time.Time {
	// A pod that was created with a node name gets the condition only later, from its kubelet.
	if c := pod.Condition(p, corev1.PodScheduled); c != nil {
		return later(p.CreationTimestamp.Time, c.LastTransitionTime.Time)
	}
	return p.CreationTimestamp.Time
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
