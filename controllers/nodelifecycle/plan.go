// Package nodelifecycle monitors node heartbeats. It sets the conditions of a node that stops
// sending them to Unknown, and taints unhealthy nodes so that no new pods are scheduled there.
// Package podeviction evicts the existing pods in response to the taints.
//
// NoExecute taints are rate-limited per zone. When no node at all is ready (a full disruption), the
// likely cause is a partition between masters and nodes, and evicted pods would have nowhere to go.
// The controller then removes the NoExecute taints that it has set.
package nodelifecycle

import (
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// checkHeartbeat returns the conditions of a node whose last heartbeat arrived at heard. If that is
// longer ago than grace, those that the kubelet reports are Unknown and again is 0. Otherwise again
// is the rest of the grace period.
func checkHeartbeat(node *corev1.Node, heard, now time.Time, grace time.Duration) (conditions []corev1.NodeCondition, again time.Duration) {
	conditions = slices.Clone(node.Status.Conditions)
	if left := heard.Add(grace).Sub(now); left > 0 {
		return conditions, left
	}
	for _, kind := range []corev1.NodeConditionType{corev1.NodeReady, corev1.NodeMemoryPressure, corev1.NodeDiskPressure, corev1.NodePIDPressure} {
		i := slices.IndexFunc(conditions, func(c corev1.NodeCondition) bool { return c.Type == kind })
		switch {
		case i < 0:
			conditions = append(conditions, corev1.NodeCondition{
				Type: kind, Status: corev1.ConditionUnknown, Reason: "NodeStatusNeverUpdated", Message: "Kubelet never posted node status.",
				LastHeartbeatTime: node.CreationTimestamp, LastTransitionTime: metav1.NewTime(now),
			})
		case conditions[i].Status != corev1.ConditionUnknown:
			conditions[i].Status, conditions[i].Reason, conditions[i].Message = corev1.ConditionUnknown, "NodeStatusUnknown", "Kubelet stopped posting node status."
			conditions[i].LastTransitionTime = metav1.NewTime(now)
		}
	}
	return conditions, 0
}

func readiness(conditions []corev1.NodeCondition) corev1.ConditionStatus {
	for _, c := range conditions {
		if c.Type == corev1.NodeReady {
			return c.Status
		}
	}
	return "" // never reported
}

// managedTaints are derived from a node's state. All others belong to users.
var managedTaints = []string{
	corev1.TaintNodeNotReady, corev1.TaintNodeUnreachable, corev1.TaintNodeUnschedulable, corev1.TaintNodeMemoryPressure,
	corev1.TaintNodeDiskPressure, corev1.TaintNodePIDPressure, corev1.TaintNodeNetworkUnavailable,
}

// taints returns the taints that a node should have. During a full disruption, none of the managed
// ones is NoExecute. Otherwise a NoExecute taint is added only if evict allows it; refused reports
// that it did not. Every NoExecute taint, also a user's, gets the time from which tolerations count.
func taints(node *corev1.Node, conditions []corev1.NodeCondition, now time.Time, disrupted bool, evict func() bool) (wanted []corev1.Taint, refused bool) {
	var due []corev1.Taint
	add := func(key string, effect corev1.TaintEffect) {
		if effect != corev1.TaintEffectNoExecute || !disrupted {
			due = append(due, corev1.Taint{Key: key, Effect: effect})
		}
	}
	switch readiness(conditions) {
	case corev1.ConditionTrue:
	case corev1.ConditionUnknown:
		add(corev1.TaintNodeUnreachable, corev1.TaintEffectNoSchedule)
		add(corev1.TaintNodeUnreachable, corev1.TaintEffectNoExecute)
	case corev1.ConditionFalse:
		add(corev1.TaintNodeNotReady, corev1.TaintEffectNoSchedule)
		add(corev1.TaintNodeNotReady, corev1.TaintEffectNoExecute)
	default: // a new node has no pods to evict
		add(corev1.TaintNodeNotReady, corev1.TaintEffectNoSchedule)
	}
	for _, c := range conditions {
		if c.Status != corev1.ConditionTrue {
			continue
		}
		switch c.Type {
		case corev1.NodeMemoryPressure:
			add(corev1.TaintNodeMemoryPressure, corev1.TaintEffectNoSchedule)
		case corev1.NodeDiskPressure:
			add(corev1.TaintNodeDiskPressure, corev1.TaintEffectNoSchedule)
		case corev1.NodePIDPressure:
			add(corev1.TaintNodePIDPressure, corev1.TaintEffectNoSchedule)
		case corev1.NodeNetworkUnavailable:
			add(corev1.TaintNodeNetworkUnavailable, corev1.TaintEffectNoSchedule)
		}
	}
	if node.Spec.Unschedulable {
		add(corev1.TaintNodeUnschedulable, corev1.TaintEffectNoSchedule)
	}

	stamp := metav1.NewTime(now)
	for _, taint := range node.Spec.Taints {
		i := slices.IndexFunc(due, func(t corev1.Taint) bool { return t.MatchTaint(&taint) })
		if i >= 0 {
			due = slices.Delete(due, i, i+1)
		} else if slices.Contains(managedTaints, taint.Key) {
			// Between not-ready and unreachable, the taint is swapped and keeps its time. Otherwise a
			// node that alternates between the two would never lose its pods.
			i = slices.IndexFunc(due, func(t corev1.Taint) bool { return t.Effect == corev1.TaintEffectNoExecute })
			if i < 0 || taint.Effect != corev1.TaintEffectNoExecute || slices.ContainsFunc(node.Spec.Taints, func(t corev1.Taint) bool { return t.MatchTaint(&due[i]) }) {
				continue // its cause is gone
			}
			taint.Key = due[i].Key
			due = slices.Delete(due, i, i+1)
		}
		if taint.Effect == corev1.TaintEffectNoExecute && taint.TimeAdded == nil {
			taint.TimeAdded = &stamp
		}
		wanted = append(wanted, taint)
	}
	for _, taint := range due {
		if taint.Effect == corev1.TaintEffectNoExecute && !evict() {
			refused = true
			continue
		}
		taint.TimeAdded = &stamp
		wanted = append(wanted, taint)
	}
	return wanted, refused
}
