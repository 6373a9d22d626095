package upkeep

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"
	rbacv1 "k8s.io/api/rbac/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/xebec-io/xebec/api/semantic"
	"github.com/xebec-io/xebec/apiserver/registry"
)

// makeRoles makes the default roles and bindings, and gives those that are there what they lack of it. What people added stays; who wants to take something
// away sets the annotation rbac.authorization.kubernetes.io/autoupdate to "false".
func (u *Upkeep) makeRoles(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx) // together they cost the store one write or two
	for _, r := range defaultRoles() {
		g.Go(func() error {
			return u.complete(ctx, "clusterroles", r, func(obj registry.Object) bool {
				role := obj.(*rbacv1.ClusterRole)
				return r.AggregationRule == nil && addMissing(&role.Rules, r.Rules)
			})
		})
	}
	for _, b := range defaultBindings() {
		g.Go(func() error {
			return u.complete(ctx, "clusterrolebindings", b, func(obj registry.Object) bool {
				return addMissing(&obj.(*rbacv1.ClusterRoleBinding).Subjects, b.Subjects)
			})
		})
	}
	return g.Wait()
}

// makeLocalRoles is makeRoles for those in the system's namespaces.
func (u *Upkeep) makeLocalRoles(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	for _, l := range localRoles() {
		r := &rbacv1.Role{ObjectMeta: defaultMeta(l.name), Rules: l.rules}
		b := &rbacv1.RoleBinding{
			ObjectMeta: defaultMeta(cmp.Or(l.binding, l.name)), RoleRef: rbacv1.RoleRef{APIGroup: rbacv1.GroupName, Kind: "Role", Name: l.name}, Subjects: l.subjects,
		}
		r.Namespace, b.Namespace = l.namespace, l.namespace
		g.Go(func() error {
			return u.complete(ctx, "roles", r, func(obj registry.Object) bool { return addMissing(&obj.(*rbacv1.Role).Rules, l.rules) })
		})
		g.Go(func() error {
			return u.complete(ctx, "rolebindings", b, func(obj registry.Object) bool { return addMissing(&obj.(*rbacv1.RoleBinding).Subjects, l.subjects) })
		})
	}
	return g.Wait()
}

// complete makes an object, or lets add change the one that is there. add reports whether it did.
func (u *Upkeep) complete(ctx context.Context, resource string, wanted registry.Object, add func(registry.Object) bool) error {
	row, name := u.row(rbacv1.GroupName, resource), wanted.GetName()
	if err := u.ensure(ctx, row, wanted); err != nil {
		return fmt.Errorf("%s %s: %w", resource, name, err)
	}
	kind := u.Cache.Kind(row)
	stored := kind.Get(kind.Key(wanted.GetNamespace(), name))
	if stored == nil {
		return nil // just made
	}
	obj, err := stored.Decoded()
	if err != nil || obj.GetAnnotations()[rbacv1.AutoUpdateAnnotationKey] == "false" || !add(obj.DeepCopyObject().(registry.Object)) {
		return err
	}
	return u.Writer.Act(ctx, u.target(row, wanted.GetNamespace(), name), func(obj registry.Object) error {
		add(obj)
		return nil
	})
}

func addMissing[T any](to *[]T, wanted []T) (added bool) {
	for _, w := range wanted {
		if !contains(*to, w) {
			*to, added = append(*to, w), true
		}
	}
	return added
}

func contains[T any](list []T, value T) bool {
	return slices.ContainsFunc(list, func(v T) bool { return semantic.Equal(v, value) })
}

// gatherRules fills the aggregated cluster roles, then waits for the next change of a cluster role.
func (u *Upkeep) gatherRules(ctx context.Context) error {
	row := u.row(rbacv1.GroupName, "clusterroles")
	return follow(ctx, u, row, func(roles []*rbacv1.ClusterRole) error {
		for _, r := range aggregate(roles) {
			err := u.Writer.Act(ctx, u.target(row, "", r.Name), func(obj registry.Object) error {
				obj.(*rbacv1.ClusterRole).Rules = r.Rules
				return nil
			})
			if err != nil {
				return fmt.Errorf("clusterrole %s: %w", r.Name, err)
			}
		}
		return nil
	})
}

// aggregate returns the aggregated roles that do not have the rules of their parts, as they should be. Parts and rules stay in their order.
func aggregate(roles []*rbacv1.ClusterRole) (changed []*rbacv1.ClusterRole) {
	for _, r := range roles {
		if r.AggregationRule == nil {
			continue
		}
		var rules []rbacv1.PolicyRule
		gather(r, roles, map[string]bool{r.Name: true}, &rules)
		if !semantic.Equal(rules, r.Rules) {
			changed = append(changed, &rbacv1.ClusterRole{ObjectMeta: r.ObjectMeta, AggregationRule: r.AggregationRule, Rules: rules})
		}
	}
	return changed
}

// gather adds the rules of a role's parts. A part may be aggregated too: then its own parts count, not what is stored in it, so that roles which contain one another
// have a definite result.
func gather(role *rbacv1.ClusterRole, roles []*rbacv1.ClusterRole, seen map[string]bool, rules *[]rbacv1.PolicyRule) {
	for i := range role.AggregationRule.ClusterRoleSelectors {
		selector, err := metav1.LabelSelectorAsSelector(&role.AggregationRule.ClusterRoleSelectors[i])
		if err != nil {
			continue // validation lets none of these in
		}
		for _, r := range roles {
			if seen[r.Name] || !selector.Matches(labels.Set(r.Labels)) {
				continue
			}
			seen[r.Name] = true
			if r.AggregationRule != nil {
				gather(r, roles, seen, rules)
			} else {
				addMissing(rules, r.Rules)
			}
		}
	}
}
