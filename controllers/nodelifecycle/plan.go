// Package nodelifecycle monitors node heartbeats. It sets the conditions of a node that stops
// sending them to Unknown, and taints unhealthy nodes so that no new pods are scheduled there.
// Package podeviction evicts the existing pods in response to the taints.
package nodelifecycle

import (
	"slices"
	"time"

	"golang.org/x/time/rate"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// silence returns the conditions of a node that was last heard of at heard, with everything that only the node itself can know set to unknown when that is longer
// ago than grace. again is how long the node may remain silent before it must be looked at again; 0 when it is lost already.
func silence(node *corev1.Node, heard, now time.Time, grace time.Duration) (conditions []corev1.NodeCondition, again time.Duration) {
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
	return "" // never told
}

// ours are the taints that follow from a node's state. Others are the users'.
var ours = []string{
	corev1.TaintNodeNotReady, corev1.TaintNodeUnreachable, corev1.TaintNodeUnschedulable, corev1.TaintNodeMemoryPressure,
	corev1.TaintNodeDiskPressure, corev1.TaintNodePIDPressure, corev1.TaintNodeNetworkUnavailable,
}

// taints returns the taints that a node should have. Taints that drive pods away (NoExecute) are only added while evict allows it, and carry the time of their
// beginning, from which the pods' tolerationSeconds count: users' taints get one too.
func taints(node *corev1.Node, conditions []corev1.NodeCondition, now time.Time, evict func() bool) (wanted []corev1.Taint, refused bool) {
	var due []corev1.Taint
	add := func(key string, effect corev1.TaintEffect) { due = append(due, corev1.Taint{Key: key, Effect: effect}) }
	switch readiness(conditions) {
	case corev1.ConditionTrue:
	case corev1.ConditionUnknown:
		add(corev1.TaintNodeUnreachable, corev1.TaintEffectNoSchedule)
		add(corev1.TaintNodeUnreachable, corev1.TaintEffectNoExecute)
	case corev1.ConditionFalse:
		add(corev1.TaintNodeNotReady, corev1.TaintEffectNoSchedule)
		add(corev1.TaintNodeNotReady, corev1.TaintEffectNoExecute)
	default: // a new node: nothing runs there that could be driven away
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
		} else if slices.Contains(ours, taint.Key) {
			continue // its reason is gone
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

// Limits on how many nodes a second are emptied, as in Kubernetes: the more nodes seem lost, the likelier it is that the network is what failed.
const (
	normalPace = rate.Limit(0.1)
	slowPace   = rate.Limit(0.01)
	largeZone  = 50
)

// pace is how fast the nodes of a zone may be emptied, of which ready and lost nodes are given. anyReady tells whether a node is ready in any zone: when none is,
// pods could not go anywhere.
func pace(ready, lost int, anyReady bool) rate.Limit {
	switch {
	case !anyReady:
		return 0
	case ready > 0 && lost > 2 && 100*lost >= 55*(ready+lost):
		if ready+lost <= largeZone {
			return 0
		}
		return slowPace
	}
	return normalPace
}
