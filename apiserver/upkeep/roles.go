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

// ensureClusterRoles creates the default cluster roles and bindings, and adds missing rules and
// subjects to existing ones. Additions by users are kept. To remove a default, a user sets the
// annotation rbac.authorization.kubernetes.io/autoupdate to "false".
func (c *Controller) ensureClusterRoles(ctx context.Context) error {
	// Concurrent writes are batched into one or two in the store.
	g, ctx := errgroup.WithContext(ctx)
	for _, r := range defaultRoles() {
		g.Go(func() error {
			return c.complete(ctx, "clusterroles", r, func(obj registry.Object) bool {
				role := obj.(*rbacv1.ClusterRole)
				return r.AggregationRule == nil && addMissing(&role.Rules, r.Rules)
			})
		})
	}
	for _, b := range defaultBindings() {
		g.Go(func() error {
			return c.complete(ctx, "clusterrolebindings", b, func(obj registry.Object) bool {
				return addMissing(&obj.(*rbacv1.ClusterRoleBinding).Subjects, b.Subjects)
			})
		})
	}
	return g.Wait()
}

// ensureNamespacedRoles is ensureClusterRoles for the roles in the system namespaces.
func (c *Controller) ensureNamespacedRoles(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	for _, l := range localRoles() {
		r := &rbacv1.Role{ObjectMeta: defaultMeta(l.name), Rules: l.rules}
		b := &rbacv1.RoleBinding{
			ObjectMeta: defaultMeta(cmp.Or(l.binding, l.name)), RoleRef: rbacv1.RoleRef{APIGroup: rbacv1.GroupName, Kind: "Role", Name: l.name}, Subjects: l.subjects,
		}
		r.Namespace, b.Namespace = l.namespace, l.namespace
		g.Go(func() error {
			return c.complete(ctx, "roles", r, func(obj registry.Object) bool { return addMissing(&obj.(*rbacv1.Role).Rules, l.rules) })
		})
		g.Go(func() error {
			return c.complete(ctx, "rolebindings", b, func(obj registry.Object) bool { return addMissing(&obj.(*rbacv1.RoleBinding).Subjects, l.subjects) })
		})
	}
	return g.Wait()
}

// complete creates an object, or lets add extend the existing one. add reports whether it changed
// anything.
func (c *Controller) complete(ctx context.Context, resource string, wanted registry.Object, add func(registry.Object) bool) error {
	row, name := c.resource(rbacv1.GroupName, resource), wanted.GetName()
	if err := c.ensure(ctx, row, wanted); err != nil {
		return fmt.Errorf("%s %s: %w", resource, name, err)
	}
	kind := c.Cache.Kind(row)
	stored := kind.Get(kind.Key(wanted.GetNamespace(), name))
	if stored == nil {
		return nil // just created
	}
	obj, err := stored.Decoded()
	if err != nil || obj.GetAnnotations()[rbacv1.AutoUpdateAnnotationKey] == "false" || !add(obj.DeepCopyObject().(registry.Object)) {
		return err
	}
	return c.Writer.Act(ctx, c.target(row, wanted.GetNamespace(), name), func(obj registry.Object) error {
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

// aggregateRoles updates the rules of aggregated ClusterRoles, and then waits for the next change
// of a ClusterRole.
func (c *Controller) aggregateRoles(ctx context.Context) error {
	resource := c.resource(rbacv1.GroupName, "clusterroles")
	return syncAndWait(ctx, c, resource, func(roles []*rbacv1.ClusterRole) error {
		for _, r := range aggregate(roles) {
			err := c.Writer.Act(ctx, c.target(resource, "", r.Name), func(obj registry.Object) error {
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

// aggregate returns the aggregated roles whose rules are out of date, with the correct rules. It
// preserves the order of source roles and rules.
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

// gather adds the rules of the roles that a role aggregates. If one of those is aggregated too, it
// uses that role's sources and not its stored rules, so that cycles have a well-defined result.
func gather(role *rbacv1.ClusterRole, roles []*rbacv1.ClusterRole, seen map[string]bool, rules *[]rbacv1.PolicyRule) {
	for i := range role.AggregationRule.ClusterRoleSelectors {
		selector, err := metav1.LabelSelectorAsSelector(&role.AggregationRule.ClusterRoleSelectors[i])
		if err != nil {
			continue // validation rejects invalid selectors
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
