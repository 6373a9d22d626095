package authz

import (
	"cmp"
	"iter"
	"slices"

	rbacv1 "k8s.io/api/rbac/v1"

	"github.com/xebec-io/xebec/apiserver/authn"
	"github.com/xebec-io/xebec/internal/kube/token"
)

// Bindings indexes the role bindings of one namespace, or the cluster role bindings, by subject, so
// that other users' bindings do not slow down a decision. The zero value is empty. After the last
// Add it is safe for concurrent reads.
type Bindings struct {
	roles         []rbacv1.RoleRef // one for each binding
	users, groups map[string][]int // indexes into roles
}

// Add adds a binding. namespace is empty for a ClusterRoleBinding.
func (b *Bindings) Add(namespace string, subjects []rbacv1.Subject, role rbacv1.RoleRef) {
	if b.Len() == 0 {
		b.users, b.groups = map[string][]int{}, map[string][]int{}
	}
	note := func(in map[string][]int, name string) { in[name] = append(in[name], len(b.roles)) }
	for _, s := range subjects {
		switch s.Kind {
		case rbacv1.UserKind:
			note(b.users, s.Name)
		case rbacv1.GroupKind:
			note(b.groups, s.Name)
		case rbacv1.ServiceAccountKind:
			if home := cmp.Or(s.Namespace, namespace); home != "" {
				note(b.users, token.Username(home, s.Name))
			}
		}
	}
	b.roles = append(b.roles, role)
}

// Len returns the number of bindings.
func (b Bindings) Len() int { return len(b.roles) }

// rolesOf yields the roles that are bound to a user, in the order in which the bindings were added.
func (b Bindings) rolesOf(u *authn.User) iter.Seq[rbacv1.RoleRef] {
	return func(yield func(rbacv1.RoleRef) bool) {
		places := append(make([]int, 0, 16), b.users[u.Name]...)
		for _, group := range u.Groups {
			places = append(places, b.groups[group]...)
		}
		slices.Sort(places)
		for _, i := range slices.Compact(places) {
			if !yield(b.roles[i]) {
				return
			}
		}
	}
}
