package upkeep

import (
	"slices"

	rbacv1 "k8s.io/api/rbac/v1"
)

// Kubernetes' own scheduler reads more kinds than ours, and whoever deploys a second scheduler binds it to these two roles by their names.
const (
	schedulerRole       = "system:kube-scheduler"
	volumeSchedulerRole = "system:volume-scheduler"
)

var (
	modify       = []string{"patch", "update"}
	storageGroup = []string{"storage.k8s.io"}
)

func schedulerRules() []rbacv1.PolicyRule {
	devices, coordination := []string{"resource.k8s.io"}, []string{"coordination.k8s.io"}
	ownLease := rule(slices.Concat(read, []string{"update"}), coordination, "leases")
	ownLease.ResourceNames = []string{"kube-scheduler"}
	return []rbacv1.PolicyRule{
		rule(read, core, "namespaces", "nodes", "persistentvolumeclaims", "persistentvolumes", "pods", "replicationcontrollers", "services"),
		rule(read, []string{"apps"}, "replicasets", "statefulsets"),
		rule(read, []string{"policy"}, "poddisruptionbudgets"),
		rule(read, storageGroup, "csidrivers", "csinodes", "csistoragecapacities", "volumeattachments"),
		rule(read, devices, "deviceclasses", "devicetaintrules", "resourceclaims", "resourceclaims/status", "resourceslices"),

		rule(create, core, "bindings", "pods/binding"),
		rule(modify, core, "pods/status"),
		rule([]string{"update"}, core, "pods/finalizers"),
		rule([]string{"delete"}, core, "pods"), // to preempt
		rule([]string{"create", "delete"}, devices, "resourceclaims"),
		rule(modify, devices, "resourceclaims", "resourceclaims/binding", "resourceclaims/status"),
		rule(slices.Concat(create, modify), events, "events"),

		rule(create, coordination, "leases"),
		ownLease,
		rule(create, []string{"authentication.k8s.io"}, "tokenreviews"),
		rule(create, []string{"authorization.k8s.io"}, "subjectaccessreviews"),
	}
}

func volumeSchedulerRules() []rbacv1.PolicyRule {
	return []rbacv1.PolicyRule{
		rule(slices.Concat(read, modify), core, "persistentvolumeclaims", "persistentvolumes"),
		rule(read, storageGroup, "storageclasses"),
	}
}

// schedulerBinding gives the role of the same name to the scheduler's user.
func schedulerBinding(name string) *rbacv1.ClusterRoleBinding {
	b := binding(name)
	b.Subjects = []rbacv1.Subject{{APIGroup: rbacv1.GroupName, Kind: rbacv1.UserKind, Name: "system:kube-scheduler"}}
	return b
}
