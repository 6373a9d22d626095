package authz

import (
	"iter"
	"slices"
	"strings"

	rbacv1 "k8s.io/api/rbac/v1"

	"github.com/xebec-io/xebec/apiserver/authn"
)

// Policy provides the RBAC roles and bindings. Its results must not be modified.
type Policy interface {
	// Bindings returns the RoleBindings of a namespace, or the ClusterRoleBindings if it is empty.
	Bindings(namespace string) Bindings
	// Rules returns the rules of a role and whether the role exists. A Role is looked up in
	// namespace.
	Rules(namespace string, role rbacv1.RoleRef) ([]rbacv1.PolicyRule, bool)
}

// RulesOf returns the rules that are bound to a user in a namespace, including the cluster-wide
// ones. With an empty namespace it returns only those.
func RulesOf(u *authn.User, namespace string, p Policy) iter.Seq[*rbacv1.PolicyRule] {
	return func(yield func(*rbacv1.PolicyRule) bool) {
		visit := func(scope string) (more bool) {
			for role := range p.Bindings(scope).rolesOf(u) {
				rules, _ := p.Rules(scope, role) // a binding may exist before its role
				for i := range rules {
					if !yield(&rules[i]) {
						return false
					}
				}
			}
			return true
		}
		if visit("") && namespace != "" {
			visit(namespace)
		}
	}
}

// asRule returns the narrowest rule that allows a request.
func asRule(a Attributes) rbacv1.PolicyRule {
	if a.Resource == "" {
		return rbacv1.PolicyRule{Verbs: []string{a.Verb}, NonResourceURLs: []string{a.Path}}
	}
	r := rbacv1.PolicyRule{Verbs: []string{a.Verb}, APIGroups: []string{a.Group}, Resources: []string{a.Resource}}
	if a.Subresource != "" {
		r.Resources[0] += "/" + a.Subresource
	}
	if a.Name != "" {
		r.ResourceNames = []string{a.Name}
	}
	return r
}

// covers reports whether r allows everything that other does. Both authorization and the escalation
// check use it, so users cannot grant more than they hold.
func covers(r, other *rbacv1.PolicyRule) bool {
	if !each(other.Verbs, func(v string) bool { return has(r.Verbs, v) }) {
		return false
	}
	if len(other.NonResourceURLs) > 0 {
		return len(other.Resources) == 0 && each(other.NonResourceURLs, func(url string) bool { return coversURL(r.NonResourceURLs, url) })
	}
	return each(other.APIGroups, func(g string) bool { return has(r.APIGroups, g) }) &&
		each(other.Resources, func(name string) bool { return coversResource(r.Resources, name) }) &&
		(len(r.ResourceNames) == 0 || len(other.ResourceNames) > 0 && each(other.ResourceNames, func(n string) bool { return slices.Contains(r.ResourceNames, n) }))
}

func each(list []string, f func(string) bool) bool {
	return !slices.ContainsFunc(list, func(s string) bool { return !f(s) })
}

func has(list []string, s string) bool { return slices.Contains(list, "*") || slices.Contains(list, s) }

// coversResource understands "pods", "pods/log", "*/log" (that subresource of every resource) and
// "*" (everything). "pods" does not cover "pods/log".
func coversResource(list []string, name string) bool {
	if has(list, name) {
		return true
	}
	_, sub, part := strings.Cut(name, "/")
	return part && slices.Contains(list, "*/"+sub)
}

func coversURL(list []string, url string) bool {
	return slices.ContainsFunc(list, func(own string) bool {
		return own == url || strings.HasSuffix(own, "*") && strings.HasPrefix(url, strings.TrimRight(own, "*"))
	})
}
