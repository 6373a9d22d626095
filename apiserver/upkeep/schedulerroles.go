package upkeep

import (
	"slices"

	rbacv1 "k8s.io/api/rbac/v1"
)

// kube-scheduler reads more resources than Xebec's scheduler. Users who deploy a second scheduler
// bind it to these two roles by name.
const (
	schedulerRole       = "system:kube-scheduler"
	volumeSchedulerRole = "system:volume-scheduler"
)

func schedulerRules() []rbacv1.PolicyRule {
	return []rbacv1.PolicyRule{
		rule(read, core, "namespaces", "nodes", "persistentvolumeclaims", "persistentvolumes", "pods", "replicationcontrollers", "services"),
		rule(read, apps, "replicasets", "statefulsets"),
		rule(read, extensions, "replicasets"),
		rule(read, []string{"policy"}, "poddisruptionbudgets"),
		rule(read, storageGroup, "csidrivers", "csinodes", "csistoragecapacities", "volumeattachments"),
		rule(read, devices, "deviceclasses", "devicetaintrules", "resourceclaims", "resourceclaims/status", "resourceslices"),

		rule(create, core, "bindings", "pods/binding"),
		rule(modify, core, "pods/status"),
		rule(update, core, "pods/finalizers"),
		rule([]string{"delete"}, core, "pods"), // to preempt
		rule([]string{"create", "delete"}, devices, "resourceclaims"),
		rule(modify, devices, "resourceclaims", "resourceclaims/binding", "resourceclaims/status"),
		recordEvents(),

		rule(create, coordination, "leases"),
		only(rule(verbs("get list watch update"), coordination, "leases"), "kube-scheduler"),
		rule(readWrite, coordination, "leasecandidates"),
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
