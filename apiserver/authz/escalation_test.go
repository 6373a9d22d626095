package authz

import (
	"math/rand"
	"strings"
	"testing"

	rbacv1 "k8s.io/api/rbac/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/component-helpers/auth/rbac/validation"

	"github.com/xebec-io/xebec/apiserver/authn"
)

// The user anna reads pods everywhere and deletes them in "shop"; she may let the role "grows" grow
// and hand out "lent".
func TestGrants(t *testing.T) {
	bound := func(role string) binding {
		return binding{[]rbacv1.Subject{{Kind: "User", Name: "anna"}}, rbacv1.RoleRef{Kind: "ClusterRole", Name: role}}
	}
	c := testCluster{pods, &objects{
		roles: map[string]map[string][]rbacv1.PolicyRule{"": {
			"reader":  {parseRule("get,list :pods")},
			"deleter": {parseRule("delete :pods")},
			"author":  {parseRule("escalate rbac.authorization.k8s.io:clusterroles grows"), parseRule("bind rbac.authorization.k8s.io:clusterroles lent,later")},
			"lent":    {parseRule("* *:*")},
			"both":    {parseRule("get,delete :pods")},
		}},
		bindings: map[string][]binding{"": {bound("reader"), bound("author")}, "shop": {bound("deleter")}},
	}}
	clusterRole := func(name string, rules ...string) *rbacv1.ClusterRole {
		r := &rbacv1.ClusterRole{ObjectMeta: metav1.ObjectMeta{Name: name}}
		for _, text := range rules {
			r.Rules = append(r.Rules, parseRule(text))
		}
		return r
	}
	role := func(rules ...string) *rbacv1.Role { return &rbacv1.Role{Rules: clusterRole("", rules...).Rules} }
	roleBinding := func(role string) *rbacv1.RoleBinding {
		return &rbacv1.RoleBinding{RoleRef: rbacv1.RoleRef{Kind: "ClusterRole", Name: role}}
	}
	released := clusterRole("big", "* *:*")
	released.Finalizers = []string{"x/y"}
	gathering := clusterRole("gathering")
	gathering.AggregationRule = &rbacv1.AggregationRule{ClusterRoleSelectors: []metav1.LabelSelector{{}}}
	for _, tc := range []struct {
		name      string
		namespace string
		obj, old  Object
		want      string // in the error
	}{
		{"what she has", "", clusterRole("r", "get :pods", "list :pods web"), nil, ""},
		{"what two roles give together", "shop", role("get,delete :pods"), nil, ""},
		{"what she has elsewhere", "other", role("get,delete :pods"), nil, "not currently held:\n{APIGroups:[\"\"], Resources:[\"pods\"], Verbs:[\"delete\"]}"},
		{"everything", "", clusterRole("r", "* *:*"), nil, `{APIGroups:["*"], Resources:["*"], Verbs:["*"]}`},
		{"a path", "", clusterRole("r", "get /metrics"), nil, `{NonResourceURLs:["/metrics"], Verbs:["get"]}`},
		{"a role that may grow", "", clusterRole("grows", "* *:*"), clusterRole("grows"), ""},
		{"a new one of its name", "", clusterRole("grows", "* *:*"), nil, "not currently held"},
		{"a finalizer less", "", clusterRole("big", "* *:*"), released, ""},
		{"a role that can gather anything", "", gathering, nil, "must have cluster-admin privileges"},
		{"no longer gathering", "", clusterRole("gathering"), gathering, "must have cluster-admin privileges"},
		{"a binding to what she has", "", roleBinding("reader"), nil, ""},
		{"a binding to what she has there", "shop", roleBinding("both"), nil, ""},
		{"a binding to more", "other", roleBinding("both"), nil, `Verbs:["delete"]`},
		{"a binding that she may make", "", roleBinding("lent"), nil, ""},
		{"the same before its role", "", roleBinding("later"), nil, ""},
		{"a binding to no role", "", roleBinding("gone"), nil, `clusterroles.rbac.authorization.k8s.io "gone" not found`},
	} {
		err := Grant{User: &authn.User{Name: "anna"}, Namespace: tc.namespace, Object: tc.obj, Old: tc.old}.Check(c)
		if (err == nil) != (tc.want == "") || err != nil && !strings.Contains(err.Error(), tc.want) {
			t.Errorf("%s: %v", tc.name, err)
		}
	}
}

// Rule coverage is decided the same as in Kubernetes.
func TestUncoveredEqualsKubernetes(t *testing.T) {
	const seed = 1
	r := rand.New(rand.NewSource(seed))
	covered := 0
	for round := range 20000 {
		var held, wanted []rbacv1.PolicyRule
		for range r.Intn(6) {
			held = append(held, randomRule(r))
		}
		for range 1 + r.Intn(2) {
			wanted = append(wanted, randomRule(r))
		}
		missing, err := uncovered(held, wanted)
		if err != nil {
			t.Fatal(err)
		}
		want, _ := validation.Covers(held, wanted)
		if got := len(missing) == 0; got != want {
			t.Fatalf("seed %d, round %d: %v covers %v: got %v, missing %v", seed, round, held, wanted, got, missing)
		}
		if want {
			covered++
		}
	}
	if covered < 1000 {
		t.Errorf("only %d cases are covered: they say little", covered)
	}
}

// A role of a few kilobytes can expand to more permissions than it is feasible to compare.
func TestHugeRuleIsRefused(t *testing.T) {
	many := make([]string, 1000)
	for i := range many {
		many[i] = strings.Repeat("x", i+1)
	}
	if _, err := uncovered(nil, []rbacv1.PolicyRule{{Verbs: many, APIGroups: many, Resources: many, ResourceNames: many}}); err == nil {
		t.Error("it was compared")
	}
}
