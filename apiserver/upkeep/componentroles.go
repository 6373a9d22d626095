package upkeep

import (
	"strings"

	rbacv1 "k8s.io/api/rbac/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

const managerRole = "system:kube-controller-manager"

// componentRoles are the roles for Kubernetes' own components, if they run beside ours or replace
// them.
func componentRoles() []*rbacv1.ClusterRole {
	return append(controllerRoles(),
		role(managerRole, recordEvents(),
			rule(get, core, "configmaps", "namespaces"),
			rule(verbs("get create update delete"), core, "secrets"),
			rule(verbs("get create update"), core, "serviceaccounts"),
			rule(create, core, "serviceaccounts/token"),
			rule(observe, anything, "*"),
			rule(create, []string{"authentication.k8s.io"}, "tokenreviews"),
			rule(create, []string{"authorization.k8s.io"}, "subjectaccessreviews"),
			rule(create, coordination, "leases"),
			only(rule(verbs("get update"), coordination, "leases"), "kube-controller-manager")),
		role("system:node", recordEvents(),
			rule(read, core, "configmaps", "secrets", "services"),
			rule(get, core, "endpoints", "persistentvolumeclaims", "persistentvolumes", "serviceaccounts"),
			rule(verbs("get list watch create update patch"), core, "nodes"),
			rule(modify, core, "nodes/status", "pods/status"),
			rule(verbs("get update patch"), core, "persistentvolumeclaims/status"),
			rule(verbs("get list watch create delete"), core, "pods"),
			rule(create, core, "pods/eviction", "serviceaccounts/token"),
			rule(create, []string{"authentication.k8s.io"}, "tokenreviews"),
			rule(create, []string{"authorization.k8s.io"}, "localsubjectaccessreviews", "subjectaccessreviews"),
			rule(verbs("get list watch create"), certificates, "certificatesigningrequests", "podcertificaterequests"),
			rule(read, certificates, "clustertrustbundles"),
			rule(verbs("get create update patch delete"), coordination, "leases"),
			rule(read, []string{"node.k8s.io"}, "runtimeclasses"),
			rule(get, devices, "resourceclaims"),
			rule(verbs("deletecollection"), devices, "resourceslices"),
			rule(read, storageGroup, "csidrivers"),
			rule(verbs("get create update patch delete"), storageGroup, "csinodes"),
			rule(get, storageGroup, "volumeattachments")),
		role("system:heapster",
			rule(read, core, "events", "namespaces", "nodes", "pods"),
			rule(read, extensions, "deployments")),
		role("system:kube-aggregator",
			rule(read, core, "endpoints", "services")),
		role("system:kube-dns",
			rule(observe, core, "endpoints", "services")),
		role("system:persistent-volume-provisioner", recordEvents(),
			rule(verbs("watch"), core, "events"),
			rule(verbs("get list watch update"), core, "persistentvolumeclaims"),
			rule(verbs("get list watch create delete"), core, "persistentvolumes"),
			rule(read, storageGroup, "storageclasses")),
	)
}

func componentBindings() []*rbacv1.ClusterRoleBinding {
	all := []*rbacv1.ClusterRoleBinding{
		binding(managerRole, user(managerRole)),
		binding("system:node"), // no subjects: the node authorizer (package authz) is narrower
		binding("system:node-proxier", user("system:kube-proxy")),
		binding("system:kube-dns", account("kube-dns")),
	}
	for _, r := range controllerRoles() {
		all = append(all, binding(r.Name, account(strings.TrimPrefix(r.Name, controllerPrefix))))
	}
	return all
}

// localRole is a default Role in a namespace, with the subjects of its binding.
type localRole struct {
	namespace, name string
	binding         string // the binding's name, if it differs from the role's
	subjects        []rbacv1.Subject
	rules           []rbacv1.PolicyRule
}

func localRoles() []localRole {
	const system, public = metav1.NamespaceSystem, metav1.NamespacePublic
	ofController := func(namespace, name string, rules ...rbacv1.PolicyRule) localRole {
		return localRole{namespace: namespace, name: controllerPrefix + name, subjects: []rbacv1.Subject{account(name)}, rules: rules}
	}
	electing := func(program string, others ...rbacv1.Subject) localRole {
		return localRole{
			namespace: system, name: "system::leader-locking-" + program, subjects: append(others, user("system:"+program), account(program)),
			rules: []rbacv1.PolicyRule{rule(verbs("get list watch create update"), coordination, "leasecandidates", "leases")},
		}
	}
	return []localRole{
		ofController(public, "bootstrap-signer", recordEvents(), rule(read, core, "configmaps"), only(rule(update, core, "configmaps"), "cluster-info")),
		ofController(system, "bootstrap-signer", rule(read, core, "secrets")),
		ofController(system, "cloud-provider", rule(verbs("get list watch create"), core, "configmaps")),
		ofController(system, "token-cleaner", recordEvents(), rule(verbs("get list watch delete"), core, "secrets")),
		electing("kube-controller-manager", account("leader-election-controller")),
		electing("kube-scheduler"),
		{
			namespace: system, name: authenticationConfigMap + "-reader", binding: "system::" + authenticationConfigMap + "-reader",
			subjects: []rbacv1.Subject{user(managerRole), user(schedulerRole)},
			rules:    []rbacv1.PolicyRule{only(rule(read, core, "configmaps"), authenticationConfigMap)},
		},
	}
}
