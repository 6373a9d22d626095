// Package podeviction is the taint eviction controller. It deletes pods that do not tolerate a
// NoExecute taint of their node, or whose tolerationSeconds have elapsed.
package podeviction

import (
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/klog/v2"
)

// due returns when a pod with these tolerations must leave a node with these taints; stays is true when it never has to.
//
// The time counts from when the taint was added, which is written on it: a new leader goes on where the last one ended. A taint that has no such time yet gets one
// from the controller nodelifecycle, and is looked at again then.
func due(taints []corev1.Taint, tolerations []corev1.Toleration) (at time.Time, stays bool) {
	stays = true
	for i := range taints {
		taint := &taints[i]
		if taint.Effect != corev1.TaintEffectNoExecute {
			continue
		}
		patience, tolerated := time.Duration(-1), false // the shortest of the tolerations that match; -1: without end
		for j := range tolerations {
			if !tolerations[j].ToleratesTaint(klog.Logger{}, taint, true) {
				continue
			}
			tolerated = true
			if seconds := tolerations[j].TolerationSeconds; seconds != nil {
				if d := time.Duration(max(0, *seconds)) * time.Second; patience < 0 || d < patience {
					patience = d
				}
			}
		}
		if !tolerated {
			return time.Time{}, false
		}
		if patience < 0 || taint.TimeAdded == nil {
			continue
		}
		if end := taint.TimeAdded.Add(patience); stays || end.Before(at) {
			at, stays = end, false
		}
	}
	return at, stays
}
