package authz

import (
	"flag"
	"fmt"
	"math/rand"
	"slices"
	"strings"
	"testing"

	rbacv1 "k8s.io/api/rbac/v1"

	"github.com/xebec-io/xebec/apiserver/authn"
)

// objects are roles and bindings by their namespaces; "" is the whole cluster.
type objects struct {
	roles    map[string]map[string][]rbacv1.PolicyRule
	bindings map[string][]binding
}

type binding struct {
	subjects []rbacv1.Subject
	role     rbacv1.RoleRef
}

func (o *objects) Bindings(namespace string) (all Bindings) {
	for _, b := range o.bindings[namespace] {
		all.Add(namespace, b.subjects, b.role)
	}
	return all
}

func (o *objects) Rules(namespace string, role rbacv1.RoleRef) ([]rbacv1.PolicyRule, bool) {
	if role.Kind == "ClusterRole" {
		namespace = ""
	}
	rules, ok := o.roles[namespace][role.Name]
	return rules, ok
}

type testCluster struct {
	Objects
	Policy
}

func (testCluster) Elsewhere(Attributes) (bool, string) { return false, "" }

// parseRule parses "verbs groups/resources names", each a comma-separated list, or "verbs /paths".
// The core group is empty.
func parseRule(text string) rbacv1.PolicyRule {
	words := strings.Fields(text)
	r := rbacv1.PolicyRule{Verbs: strings.Split(words[0], ",")}
	if strings.HasPrefix(words[1], "/") {
		r.NonResourceURLs = strings.Split(words[1], ",")
		return r
	}
	groups, resources, _ := strings.Cut(words[1], ":")
	r.APIGroups, r.Resources = strings.Split(groups, ","), strings.Split(resources, ",")
	if len(words) > 2 {
		r.ResourceNames = strings.Split(words[2], ",")
	}
	return r
}

func TestRulesAllow(t *testing.T) {
	for _, tc := range []struct {
		rule, request string
		want          bool
	}{
		{"get,list :pods", "get pods shop/web", true},
		{"get,list :pods", "watch pods shop/", false},
		{"get apps:pods", "get pods shop/web", false},
		{"* *:*", "delete pods/log shop/web", true},
		{"* *:*", "get /metrics", false},
		{"get :pods", "get pods/log shop/web", false},
		{"get :pods/log", "get pods/log shop/web", true},
		{"get :*/log", "get pods/log shop/web", true},
		{"get :*/log", "get pods shop/log", false},
		{"get :pods/*", "get pods/log shop/web", false},
		{"get,list :secrets a,b", "get secrets shop/b", true},
		{"get,list :secrets a,b", "get secrets shop/c", false},
		{"get,list :secrets a,b", "list secrets shop/", false},
		{"get /metrics,/debug/*", "get /metrics", true},
		{"get /metrics,/debug/*", "get /metrics/slis", false},
		{"get /metrics,/debug/*", "get /debug/pprof", true},
		{"get /metrics,/debug/*", "get /debug", false},
		{"get /*", "post /metrics", false},
	} {
		r, wanted := parseRule(tc.rule), asRule(parse("anna", tc.request))
		if got := covers(&r, &wanted); got != tc.want {
			t.Errorf("%s: %s: got %v", tc.rule, tc.request, got)
		}
	}
}

func TestSubjects(t *testing.T) {
	anna := &authn.User{Name: "anna", Groups: []string{"dev"}}
	robot := &authn.User{Name: "system:serviceaccount:shop:web"}
	for _, tc := range []struct {
		user      *authn.User
		subject   rbacv1.Subject
		namespace string
		want      bool
	}{
		{anna, rbacv1.Subject{Kind: "User", Name: "anna"}, "", true},
		{anna, rbacv1.Subject{Kind: "Group", Name: "anna"}, "", false},
		{anna, rbacv1.Subject{Kind: "Group", Name: "dev"}, "shop", true},
		{anna, rbacv1.Subject{Kind: "ServiceAccount", Name: "anna"}, "shop", false},
		{robot, rbacv1.Subject{Kind: "ServiceAccount", Name: "web", Namespace: "shop"}, "", true},
		{robot, rbacv1.Subject{Kind: "ServiceAccount", Name: "web", Namespace: "shop"}, "other", true},
		{robot, rbacv1.Subject{Kind: "ServiceAccount", Name: "web"}, "shop", true},
		{robot, rbacv1.Subject{Kind: "ServiceAccount", Name: "web"}, "other", false},
		{robot, rbacv1.Subject{Kind: "ServiceAccount", Name: "web"}, "", false},
	} {
		var b Bindings
		b.Add(tc.namespace, []rbacv1.Subject{tc.subject}, rbacv1.RoleRef{})
		if got := len(slices.Collect(b.rolesOf(tc.user))) > 0; got != tc.want {
			t.Errorf("%s is %v in %q: got %v", tc.user.Name, tc.subject, tc.namespace, got)
		}
	}
}

// The vocabulary of the random cases is small, so that rules often match requests.
var (
	verbs      = []string{"get", "list", "delete", "*"}
	groups     = []string{"", "apps", "*"}
	resources  = []string{"pods", "pods/log", "*/log", "secrets", "*"}
	names      = []string{"a", "b"}
	paths      = []string{"/a", "/a/b", "/a/*", "*"}
	users      = []string{"anna", "ben", "system:serviceaccount:x:a", "system:serviceaccount:y:a"}
	userGroups = []string{"dev", "ops"}
	spaces     = []string{"x", "y"}
)

func one(r *rand.Rand, list []string) string { return list[r.Intn(len(list))] }

func some(r *rand.Rand, list []string) (picked []string) {
	for range 1 + r.Intn(2) {
		picked = append(picked, one(r, list))
	}
	return picked
}

func randomRule(r *rand.Rand) rbacv1.PolicyRule {
	if r.Intn(4) == 0 {
		return rbacv1.PolicyRule{Verbs: some(r, verbs), NonResourceURLs: some(r, paths)}
	}
	rule := rbacv1.PolicyRule{Verbs: some(r, verbs), APIGroups: some(r, groups), Resources: some(r, resources)}
	if r.Intn(3) == 0 {
		rule.ResourceNames = some(r, names)
	}
	return rule
}

func randomObjects(r *rand.Rand) *objects {
	o := &objects{roles: map[string]map[string][]rbacv1.PolicyRule{}, bindings: map[string][]binding{}}
	for _, scope := range append([]string{""}, spaces...) {
		o.roles[scope] = map[string][]rbacv1.PolicyRule{}
		for _, name := range []string{"r0", "r1"} {
			for range 1 + r.Intn(4) {
				o.roles[scope][name] = append(o.roles[scope][name], randomRule(r))
			}
		}
		for range r.Intn(5) {
			b := binding{role: rbacv1.RoleRef{Kind: "ClusterRole", Name: one(r, []string{"r0", "r1", "gone"})}}
			if scope != "" && r.Intn(2) == 0 {
				b.role.Kind = "Role"
			}
			for range r.Intn(5) {
				s := rbacv1.Subject{Kind: one(r, []string{"User", "Group", "ServiceAccount"})}
				switch s.Kind {
				case "User":
					s.Name = one(r, users)
				case "Group":
					s.Name = one(r, userGroups)
				default:
					s.Name, s.Namespace = "a", one(r, append([]string{""}, spaces...))
				}
				b.subjects = append(b.subjects, s)
			}
			o.bindings[scope] = append(o.bindings[scope], b)
		}
	}
	return o
}

func randomRequest(r *rand.Rand) Attributes {
	a := Attributes{User: &authn.User{Name: one(r, users)}, Verb: one(r, verbs[:3])}
	if r.Intn(2) == 0 {
		a.User.Groups = some(r, userGroups)
	}
	if r.Intn(4) == 0 {
		a.Path = one(r, []string{"/a", "/a/b", "/a/c/d", "/b"})
		return a
	}
	a.Group, a.Namespace = one(r, groups[:2]), one(r, append([]string{""}, spaces...))
	a.Resource, a.Subresource, _ = strings.Cut(one(r, []string{"pods", "pods/log", "secrets", "secrets/log"}), "/")
	if r.Intn(2) == 0 {
		a.Name = one(r, append([]string{"c"}, names...))
	}
	return a
}

// model is a direct transcription of Kubernetes' RBAC documentation, which checks every rule.
func model(a Attributes, o *objects) bool {
	for scope, list := range o.bindings {
		if scope != "" && scope != a.Namespace {
			continue // a binding in a namespace gives rights in that namespace only
		}
		for _, b := range list {
			meant := false
			for _, s := range b.subjects {
				space := s.Namespace
				if space == "" {
					space = scope
				}
				meant = meant || s.Kind == "User" && s.Name == a.User.Name || s.Kind == "Group" && slices.Contains(a.User.Groups, s.Name) ||
					s.Kind == "ServiceAccount" && space != "" && fmt.Sprintf("system:serviceaccount:%s:%s", space, s.Name) == a.User.Name
			}
			if !meant {
				continue
			}
			from := scope
			if b.role.Kind == "ClusterRole" {
				from = ""
			}
			for _, r := range o.roles[from][b.role.Name] {
				if modelRule(a, r) {
					return true
				}
			}
		}
	}
	return false
}

func modelRule(a Attributes, r rbacv1.PolicyRule) bool {
	in := func(list []string, words ...string) bool {
		return slices.ContainsFunc(words, func(w string) bool { return slices.Contains(list, w) })
	}
	if !in(r.Verbs, "*", a.Verb) {
		return false
	}
	if a.Path != "" {
		for _, p := range r.NonResourceURLs {
			if p == a.Path || p == "*" || p == "/a/*" && strings.HasPrefix(a.Path, "/a/") {
				return true
			}
		}
		return false
	}
	resource := in(r.Resources, "*", a.Resource) && a.Subresource == "" ||
		a.Subresource != "" && in(r.Resources, "*", a.Resource+"/"+a.Subresource, "*/"+a.Subresource)
	return resource && in(r.APIGroups, "*", a.Group) && (r.ResourceNames == nil || in(r.ResourceNames, a.Name))
}

var decisions = flag.Int("authz.decisions", 100_000, "random requests that are compared with the model")

func TestDecisionsEqualModel(t *testing.T) {
	const seed, requests = 1, 50
	policies := *decisions / requests
	r := rand.New(rand.NewSource(seed))
	allowed := 0
	for round := range policies {
		o := randomObjects(r)
		for range requests {
			a := randomRequest(r)
			if r.Intn(2) == 0 {
				a = randomSystemRequest(r)
			}
			got, _ := Allowed(a, testCluster{pods, o})
			if want := model(a, o) || systemModel(a); got != want {
				t.Fatalf("seed %d, round %d: %+v of %+v: got %v with %+v", seed, round, a, *a.User, got, *o)
			}
			if got {
				allowed++
			}
		}
	}
	if share := float64(allowed) / float64(*decisions); share < 0.1 || share > 0.9 {
		t.Errorf("%.2f of the cases are allowed: they say little", share)
	}
}
