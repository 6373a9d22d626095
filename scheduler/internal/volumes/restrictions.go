package volumes

import (
	"slices"

	corev1 "k8s.io/api/core/v1"
	corev1helpers "k8s.io/component-helpers/scheduling/corev1"

	"github.com/xebec-io/xebec/internal/kube/consumers"
	"github.com/xebec-io/xebec/scheduler/framework"
)

const claimInUse = "node(s) unavailable due to PersistentVolumeClaim with ReadWriteOncePod access mode already in-use by another pod"

// restrictions returns the plugin that lets only one pod in the cluster use a claim with the access
// mode ReadWriteOncePod. A pod of higher priority can preempt that pod.
func (inv *Inventory) restrictions() framework.Plugin {
	return framework.Plugin{
		Name:  RestrictionsName,
		Wakes: framework.NodeAdded | framework.PodGone,
		Filter: func(pod *framework.Pod, cluster *framework.Snapshot) func(*framework.Node) []string {
			exclusive := slices.DeleteFunc(consumers.Claims(pod.Pod), func(name string) bool {
				claim, err := inv.claims.PersistentVolumeClaims(pod.Namespace).Get(name)
				// VolumeBinding rejects a missing claim, but may find one that has just appeared.
				return err == nil && !slices.Contains(claim.Spec.AccessModes, corev1.ReadWriteOncePod)
			})
			if len(exclusive) == 0 {
				return nil
			}
			if inv.promised(pod, exclusive) {
				return func(*framework.Node) []string { return []string{claimInUse} }
			}
			holds := func(other *framework.Pod) bool {
				return other.Namespace == pod.Namespace && other.UID != pod.UID &&
					slices.ContainsFunc(consumers.Claims(other.Pod), func(name string) bool { return slices.Contains(exclusive, name) })
			}
			var holders []string // the names of their nodes
			for _, node := range cluster.Nodes {
				if slices.ContainsFunc(node.Pods, holds) {
					holders = append(holders, node.Name)
				}
			}
			return func(node *framework.Node) []string {
				// A trial may have other pods than the snapshot's node of its name.
				if slices.ContainsFunc(holders, func(name string) bool { return name != node.Name }) || slices.ContainsFunc(node.Pods, holds) {
					return []string{claimInUse}
				}
				return nil
			}
		},
	}
}

// promised reports whether a pod of higher priority has preempted for one of the claims. Its
// nomination protects only one node, so pod could take the claim on another and be the next victim.
func (inv *Inventory) promised(pod *framework.Pod, claims []string) bool {
	for _, claim := range claims {
		for _, other := range inv.consumers.Of(pod.Namespace, claim) {
			if corev1helpers.PodPriority(other) > corev1helpers.PodPriority(pod.Pod) && inv.NominatedNode(other.UID) != "" {
				return true
			}
		}
	}
	return false
}
