// Package authz authorizes requests. [Allowed] makes every decision.
//
// The cluster's own components have built-in permissions, so that no change to RBAC objects can
// lock them out: a static table of users and groups with their verbs and resources, and the node
// authorizer, whose permissions depend on the pods bound to the node. All other users get their
// permissions from the RBAC roles and bindings stored in the cluster ([Policy]). Permissions are
// additive; there are no deny rules.
package authz

import (
	"slices"
	"strings"

	"github.com/xebec-io/xebec/apiserver/authn"
	"github.com/xebec-io/xebec/internal/apis/historyapi"
	"github.com/xebec-io/xebec/internal/wellknown/identity"
)

// Attributes describe a request for authorization. For a non-resource URL such as /healthz, only
// User, Verb and Path are set.
type Attributes struct {
	User *authn.User
	// Verb is get, list, watch, create, update, patch, delete or deletecollection. For a
	// non-resource URL it is the HTTP method in lower case.
	Verb        string
	Group       string
	Resource    string
	Subresource string
	Namespace   string
	Name        string // empty for list and create
	Path        string
	// FieldSelector holds the exact matches of a list, watch or deletecollection, by field name
	// (such as "spec.nodeName").
	FieldSelector map[string]string
	// LabelSelector is that of such a request, as it was sent.
	LabelSelector string
}

// groupsOf maps the resources in this package's rules to their API groups. Resources of the core
// group are omitted.
var groupsOf = map[string][]string{
	"leases":         {"coordination.k8s.io"},
	"endpointslices": {"discovery.k8s.io"},
	"replicasets":    {"apps"},
	"statefulsets":   {"apps"},
	"events":         {"", "events.k8s.io"},

	"certificatesigningrequests": {"certificates.k8s.io"},
	"clustertrustbundles":        {"certificates.k8s.io"},
	"podcertificaterequests":     {"certificates.k8s.io"},
	"tokenreviews":               {"authentication.k8s.io"},
	"subjectaccessreviews":       {"authorization.k8s.io"},
	"localsubjectaccessreviews":  {"authorization.k8s.io"},
	"poddisruptionbudgets":       {"policy"},
	"runtimeclasses":             {"node.k8s.io"},
	"deviceclasses":              {"resource.k8s.io"},
	"devicetaintrules":           {"resource.k8s.io"},
	"resourceclaims":             {"resource.k8s.io"},
	"resourceslices":             {"resource.k8s.io"},
	"csidrivers":                 {"storage.k8s.io"},
	"customresourcedefinitions":  {"apiextensions.k8s.io"},
	"csinodes":                   {"storage.k8s.io"},
	"csistoragecapacities":       {"storage.k8s.io"},
	"ipaddresses":                {"networking.k8s.io"},
	"networkpolicies":            {"networking.k8s.io"},
	"storageclasses":             {"storage.k8s.io"},
	"volumeattachments":          {"storage.k8s.io"},
}

// builtInKind reports whether the request is for the built-in resource of that name. A custom
// resource may have the same name in another group.
func (a *Attributes) builtInKind() bool {
	if groups, ok := groupsOf[a.Resource]; ok {
		return slices.Contains(groups, a.Group)
	}
	return a.Group == ""
}

// rule allows verbs on resources or on non-resource paths. "*" matches everything; "pods/*" matches
// every subresource of pods, but not pods. A path may end in "*".
type rule struct {
	verbs, resources, paths []string
	labels                  string // if set, only requests for a collection with exactly this selector
}

var (
	all   = []string{"*"}
	read  = []string{"get", "list", "watch"}
	write = []string{"create", "update", "patch", "delete", "deletecollection"}
)

// proxyRules are for a node's service proxy and network agent, which share a user.
var proxyRules = []rule{
	{verbs: read, resources: []string{"services", "endpoints", "endpointslices", "nodes", "leases"}},
	// A policy selects its peers among all pods, by their labels and those of their namespaces.
	{verbs: []string{"list", "watch"}, resources: []string{"networkpolicies", "pods", "namespaces"}},
	{verbs: []string{"list", "watch"}, resources: []string{"ipaddresses"}}, // to announce them
	{verbs: []string{"create", "update", "patch"}, resources: []string{"events"}},
}

// groupRules and userRules hold the built-in permissions of the cluster's own components. They are
// separate because a user may have the same name as a group.
var groupRules = map[string][]rule{
	authn.Masters: {{verbs: all, resources: all}, {verbs: all, paths: all}},

	identity.Proxies: proxyRules,

	identity.NodeJoiners:   {{verbs: []string{"get", "post"}, paths: []string{identity.InfoPath, identity.JoinNodePath}}},
	identity.MasterJoiners: {{verbs: []string{"get", "post"}, paths: []string{identity.InfoPath, identity.JoinNodePath, identity.JoinMasterPath}}},

	authn.Unauthenticated: {
		{verbs: []string{"get", "head"}, paths: []string{"/healthz", "/livez", "/readyz", "/version", identity.CAPath}},
		// A renewal is authenticated by its signature, since the node's certificate may have
		// expired.
		{verbs: []string{"post"}, paths: []string{identity.RenewPath}},
	},
	authn.Authenticated: {{verbs: []string{"get", "head"}, paths: []string{
		"/healthz", "/healthz/*", "/livez", "/livez/*", "/readyz", "/readyz/*", "/version",
		"/api", "/api/*", "/apis", "/apis/*", "/openapi", "/openapi/*", identity.CAPath,
	}}, {verbs: []string{"get", "delete"}, paths: []string{historyapi.ChangesPath, historyapi.StatesPath}}}, // Their handlers authorize.
}

var userRules = map[string][]rule{
	// Controllers delete objects that they did not create (a namespace's contents, dependents of a
	// deleted owner), so they need access to every resource.
	identity.ControllerManager: {{verbs: all, resources: all}, {verbs: []string{"get"}, paths: all}},

	identity.Scheduler: {
		{verbs: read, resources: []string{"nodes", "pods", "namespaces", "services", "leases", "poddisruptionbudgets"}},
		{verbs: read, resources: []string{"replicasets", "replicationcontrollers", "statefulsets"}},
		{verbs: []string{"delete"}, resources: []string{"pods"}}, // to preempt
		{verbs: read, resources: []string{"deviceclasses", "devicetaintrules", "resourceclaims", "resourceslices"}},
		{verbs: []string{"create", "update", "delete"}, resources: []string{"resourceclaims"}},
		{verbs: []string{"update"}, resources: []string{"resourceclaims/status", "resourceclaims/binding"}},
		{verbs: read, resources: []string{"persistentvolumeclaims", "persistentvolumes", "storageclasses"}},
		{verbs: read, resources: []string{"csidrivers", "csinodes", "csistoragecapacities", "volumeattachments"}},
		{verbs: []string{"update"}, resources: []string{"persistentvolumeclaims", "persistentvolumes"}},
		{verbs: []string{"create"}, resources: []string{"pods/binding", "bindings"}},
		{verbs: []string{"update", "patch"}, resources: []string{"pods/status"}},
		{verbs: write, resources: []string{"events", "leases"}},
	},

	identity.SharedProxy: proxyRules,

	"system:serviceaccount:kube-system:coredns": {
		{verbs: read, resources: []string{"services", "endpoints", "endpointslices", "pods", "namespaces"}},
		{verbs: read, resources: []string{"customresourcedefinitions"}}, // to notice ServiceImports
	},
	"system:serviceaccount:kube-system:xebec-metrics": {
		{verbs: []string{"list", "watch"}, resources: []string{"configmaps"}, labels: "metrics.xebec.io/rules=true"},
	},
}

// Cluster provides the cluster state that authorization depends on.
type Cluster interface {
	Objects
	Policy
	// Elsewhere consults the external (webhook) authorizer for a request that no rule here allows.
	Elsewhere(Attributes) (ok bool, reason string)
}

// Allowed authorizes a request. The reason explains a denial to the user; it is empty if simply no
// rule allows the request.
func Allowed(a Attributes, c Cluster) (ok bool, reason string) {
	for _, r := range rulesOfName(a.User) {
		if r.covers(a) {
			return true, ""
		}
	}
	for _, g := range a.User.Groups {
		for _, r := range groupRules[g] {
			if r.covers(a) {
				return true, ""
			}
		}
	}
	if node, isNode := a.User.Node(); isNode && node != "" && a.builtInKind() {
		if ok, reason = (nodeRequest{a, c, node}).allowed(); ok {
			return true, ""
		}
	}
	wanted := asRule(a)
	for r := range RulesOf(a.User, a.Namespace, c) {
		if covers(r, &wanted) {
			return true, ""
		}
	}
	ok, more := c.Elsewhere(a)
	if ok || reason == "" {
		return ok, more
	}
	return false, reason
}

// BuiltIn reports whether a user has built-in permissions that no RBAC role shows. It is false for
// system:masters, whose permissions a role also grants.
func BuiltIn(u *authn.User) bool {
	return rulesOfName(u) != nil || u.In(authn.Nodes) || u.In(identity.Proxies)
}

// rulesOfName returns the built-in rules that a user has by name.
func rulesOfName(u *authn.User) []rule {
	if identity.NeedsInProcess(u.Name) && !u.In(identity.InProcess) {
		return nil
	}
	return userRules[u.Name]
}

func (r rule) covers(a Attributes) bool {
	if !slices.Contains(r.verbs, "*") && !slices.Contains(r.verbs, a.Verb) {
		return false
	}
	if r.labels != "" && (a.LabelSelector != r.labels || a.Name != "") {
		return false
	}
	if a.Resource == "" {
		return slices.ContainsFunc(r.paths, func(p string) bool {
			prefix, open := strings.CutSuffix(p, "*")
			return p == a.Path || open && strings.HasPrefix(a.Path, prefix)
		})
	}
	full := a.Resource
	if a.Subresource != "" {
		full += "/" + a.Subresource
	}
	return slices.ContainsFunc(r.resources, func(p string) bool {
		return p == "*" || a.builtInKind() && (p == full || a.Subresource != "" && p == a.Resource+"/*")
	})
}
