package upkeep

import (
	"slices"
	"strings"

	rbacv1 "k8s.io/api/rbac/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/apiserver/authn"
)

// The default roles of Kubernetes (its bootstrap policy), which users, charts and operators expect
// in every cluster. TestDefaultRoles in `make differential` compares them with a kube-apiserver's.
// Xebec's own components have built-in permissions instead (package authz).

var (
	anything  = []string{"*"}
	read      = []string{"get", "list", "watch"}
	change    = []string{"create", "delete", "deletecollection", "patch", "update"}
	readWrite = slices.Concat(read, change)
	get       = []string{"get"}
	observe   = []string{"list", "watch"}
	update    = []string{"update"}
	modify    = []string{"patch", "update"}
	create    = []string{"create"}

	core         = []string{""}
	apps         = []string{"apps"}
	extensions   = []string{"extensions"}
	storageGroup = []string{"storage.k8s.io"}
	devices      = []string{"resource.k8s.io"}
	coordination = []string{"coordination.k8s.io"}
	batch        = []string{"batch"}
	networking   = []string{"networking.k8s.io"}
	certificates = []string{"certificates.k8s.io"}
	events       = []string{"", "events.k8s.io"}
)

const aggregateTo = "rbac.authorization.k8s.io/aggregate-to-"

func defaultRoles() []*rbacv1.ClusterRole {
	health := []string{"/livez", "/readyz", "/healthz"}
	public := append(slices.Clone(health), "/version", "/version/")
	return append(componentRoles(),
		role("cluster-admin", rule(anything, anything, "*"), urls(anything, "*")),

		aggregatedRole("admin", ""),
		aggregatedRole("edit", "admin"),
		aggregatedRole("view", "edit"),
		aggregateSource("admin", adminRules()),
		aggregateSource("edit", editRules()),
		aggregateSource("view", viewRules()),

		role(schedulerRole, schedulerRules()...),
		role(volumeSchedulerRole, volumeSchedulerRules()...),

		role("system:discovery", urls(get, append(public, "/openapi", "/openapi/*", "/api", "/api/*", "/apis", "/apis/*")...)),
		role("system:public-info-viewer", urls(get, public...)),
		role("system:monitoring",
			urls(get, append(health, "/metrics", "/metrics/slis", "/livez/*", "/readyz/*", "/healthz/*")...),
			urls(get, "/flagz", "/statusz"),
			rule(get, core, "nodes/metrics")),
		role("system:basic-user",
			rule(create, []string{"authorization.k8s.io"}, "selfsubjectaccessreviews", "selfsubjectrulesreviews"),
			rule(create, []string{"authentication.k8s.io"}, "selfsubjectreviews")),
		role("system:service-account-issuer-discovery",
			urls(get, "/.well-known/openid-configuration", "/.well-known/openid-configuration/", "/openid/v1/jwks", "/openid/v1/jwks/")),
		role("system:kubelet-api-admin", rule(read, core, "nodes"), rule(verbs("proxy"), core, "nodes"),
			rule(anything, core, "nodes/configz", "nodes/healthz", "nodes/log", "nodes/metrics", "nodes/pods", "nodes/proxy", "nodes/stats")),
		role("system:node-bootstrapper", rule(slices.Concat(create, read), certificates, "certificatesigningrequests")),
		role("system:certificates.k8s.io:certificatesigningrequests:nodeclient", rule(create, certificates, "certificatesigningrequests/nodeclient")),
		role("system:certificates.k8s.io:certificatesigningrequests:selfnodeclient", rule(create, certificates, "certificatesigningrequests/selfnodeclient")),
		approver("kube-apiserver-client"), approver("kube-apiserver-client-kubelet"), approver("kubelet-serving"), approver("legacy-unknown"),
		role("system:cluster-trust-bundle-discovery", rule(read, certificates, "clustertrustbundles")),
		role("system:node-proxier", rule(read, core, "nodes"), rule(observe, core, "endpoints", "services"),
			rule(observe, []string{"discovery.k8s.io"}, "endpointslices"),
			rule(observe, networking, "servicecidrs"), recordEvents()),
		role("system:node-problem-detector", rule(get, core, "nodes"), rule([]string{"patch"}, core, "nodes/status"),
			recordEvents()),
		role("system:auth-delegator",
			rule(create, []string{"authentication.k8s.io"}, "tokenreviews"),
			rule(create, []string{"authorization.k8s.io"}, "subjectaccessreviews")),
	)
}

func defaultBindings() []*rbacv1.ClusterRoleBinding {
	return append(componentBindings(),
		binding("cluster-admin", group(authn.Masters)),
		binding(schedulerRole, user(schedulerRole)),
		binding(volumeSchedulerRole, user(schedulerRole)),
		binding("system:monitoring", group("system:monitoring")),
		binding("system:discovery", group(authn.Authenticated)),
		binding("system:service-account-issuer-discovery", group(authn.ServiceAccounts)),
		binding("system:cluster-trust-bundle-discovery", group(authn.ServiceAccounts)),
		binding("system:basic-user", group(authn.Authenticated)),
		binding("system:public-info-viewer", group(authn.Authenticated), group(authn.Unauthenticated)),
	)
}

// viewRules give read access to a namespace. They exclude Secrets, which hold the tokens of service
// accounts that may have more permissions.
func viewRules() []rbacv1.PolicyRule {
	return []rbacv1.PolicyRule{
		rule(read, core, "configmaps", "endpoints", "persistentvolumeclaims", "persistentvolumeclaims/status", "pods",
			"replicationcontrollers", "replicationcontrollers/scale", "serviceaccounts", "services", "services/status"),
		rule(read, core, "bindings", "limitranges", "namespaces/status", "pods/log", "pods/status",
			"replicationcontrollers/status", "resourcequotas", "resourcequotas/status"),
		rule(read, core, "namespaces"), // in a RoleBinding: only that namespace
		rule(read, events, "events"),
		rule(read, []string{"discovery.k8s.io"}, "endpointslices"),
		rule(read, apps, "controllerrevisions", "daemonsets", "daemonsets/status", "deployments", "deployments/scale", "deployments/status",
			"replicasets", "replicasets/scale", "replicasets/status", "statefulsets", "statefulsets/scale", "statefulsets/status"),
		rule(read, []string{"autoscaling"}, "horizontalpodautoscalers", "horizontalpodautoscalers/status"),
		rule(read, batch, "cronjobs", "cronjobs/status", "jobs", "jobs/status"),
		rule(read, extensions, "daemonsets", "daemonsets/status", "deployments", "deployments/scale", "deployments/status",
			"ingresses", "ingresses/status", "networkpolicies", "replicasets", "replicasets/scale", "replicasets/status", "replicationcontrollers/scale"),
		rule(read, []string{"policy"}, "poddisruptionbudgets", "poddisruptionbudgets/status"),
		rule(read, networking, "ingresses", "ingresses/status", "networkpolicies"),
		rule(read, devices, "resourceclaims", "resourceclaims/status", "resourceclaimtemplates"),
	}
}

// editRules allow running workloads in a namespace, which includes acting as its service accounts.
func editRules() []rbacv1.PolicyRule {
	return []rbacv1.PolicyRule{
		rule(read, core, "pods/attach", "pods/exec", "pods/portforward", "pods/proxy", "secrets", "services/proxy"),
		rule([]string{"impersonate"}, core, "serviceaccounts"),
		rule(change, core, "pods", "pods/attach", "pods/exec", "pods/portforward", "pods/proxy"),
		rule(create, core, "pods/eviction"),
		rule(change, core, "configmaps", "persistentvolumeclaims", "replicationcontrollers", "replicationcontrollers/scale", "secrets",
			"serviceaccounts", "services", "services/proxy"),
		rule(create, core, "serviceaccounts/token"),
		rule(change, events, "events"),
		rule(change, apps, "daemonsets", "deployments", "deployments/rollback", "deployments/scale", "replicasets", "replicasets/scale",
			"statefulsets", "statefulsets/scale"),
		rule(change, []string{"autoscaling"}, "horizontalpodautoscalers"),
		rule(change, batch, "cronjobs", "jobs"),
		rule(change, extensions, "daemonsets", "deployments", "deployments/rollback", "deployments/scale", "ingresses", "networkpolicies",
			"replicasets", "replicasets/scale", "replicationcontrollers/scale"),
		rule(change, []string{"policy"}, "poddisruptionbudgets"),
		rule(change, networking, "ingresses", "networkpolicies"),
		rule(readWrite, coordination, "leases"),
		rule(change, devices, "resourceclaims", "resourceclaimtemplates"),
	}
}

// adminRules allow granting others access to a namespace.
func adminRules() []rbacv1.PolicyRule {
	return []rbacv1.PolicyRule{
		rule(create, []string{"authorization.k8s.io"}, "localsubjectaccessreviews"),
		rule(readWrite, []string{rbacv1.GroupName}, "rolebindings", "roles"),
	}
}

func rule(verbs, groups []string, resources ...string) rbacv1.PolicyRule {
	return rbacv1.PolicyRule{Verbs: verbs, APIGroups: groups, Resources: resources}
}

// verbs splits a space-separated list of verbs.
func verbs(list string) []string { return strings.Fields(list) }

// only narrows a rule to the objects with these names.
func only(r rbacv1.PolicyRule, names ...string) rbacv1.PolicyRule {
	r.ResourceNames = names
	return r
}

// recordEvents is the permission to record events.
func recordEvents() rbacv1.PolicyRule { return rule(slices.Concat(create, modify), events, "events") }

func urls(verbs []string, paths ...string) rbacv1.PolicyRule {
	return rbacv1.PolicyRule{Verbs: verbs, NonResourceURLs: paths}
}

func defaultMeta(name string) metav1.ObjectMeta {
	return metav1.ObjectMeta{
		Name:        name,
		Labels:      map[string]string{"kubernetes.io/bootstrapping": "rbac-defaults"},
		Annotations: map[string]string{rbacv1.AutoUpdateAnnotationKey: "true"},
	}
}

func role(name string, rules ...rbacv1.PolicyRule) *rbacv1.ClusterRole {
	return &rbacv1.ClusterRole{ObjectMeta: defaultMeta(name), Rules: rules}
}

// approver returns the role that may approve CSRs for one of the built-in signers.
func approver(signer string) *rbacv1.ClusterRole {
	return role("system:certificates.k8s.io:"+signer+"-approver", only(rule(verbs("approve"), certificates, "signers"), "kubernetes.io/"+signer))
}

// aggregateSource returns a role whose rules are aggregated into another.
func aggregateSource(of string, rules []rbacv1.PolicyRule) *rbacv1.ClusterRole {
	r := role("system:aggregate-to-"+of, rules...)
	r.Labels[aggregateTo+of] = "true"
	return r
}

// aggregatedRole returns an aggregated role, which may itself be aggregated into another. Operators
// extend it with roles of their own.
func aggregatedRole(name, partOf string) *rbacv1.ClusterRole {
	r := role(name)
	r.AggregationRule = &rbacv1.AggregationRule{ClusterRoleSelectors: []metav1.LabelSelector{{MatchLabels: map[string]string{aggregateTo + name: "true"}}}}
	if partOf != "" {
		r.Labels[aggregateTo+partOf] = "true"
	}
	return r
}

// binding returns a binding to the ClusterRole of the same name.
func binding(name string, to ...rbacv1.Subject) *rbacv1.ClusterRoleBinding {
	return &rbacv1.ClusterRoleBinding{ObjectMeta: defaultMeta(name), RoleRef: rbacv1.RoleRef{APIGroup: rbacv1.GroupName, Kind: "ClusterRole", Name: name}, Subjects: to}
}

func group(name string) rbacv1.Subject {
	return rbacv1.Subject{APIGroup: rbacv1.GroupName, Kind: rbacv1.GroupKind, Name: name}
}

func user(name string) rbacv1.Subject {
	return rbacv1.Subject{APIGroup: rbacv1.GroupName, Kind: rbacv1.UserKind, Name: name}
}

func account(name string) rbacv1.Subject {
	return rbacv1.Subject{Kind: rbacv1.ServiceAccountKind, Namespace: metav1.NamespaceSystem, Name: name}
}
