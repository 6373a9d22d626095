package authz

import (
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"

	rbacv1 "k8s.io/api/rbac/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/xebec-io/xebec/api/semantic"
	"github.com/xebec-io/xebec/apiserver/authn"
)

// Grant is a role or binding that a user wants to write, for RBAC's privilege escalation check.
// Users may grant only permissions that they hold; otherwise anyone who can write roles could
// become cluster admin. Two verbs bypass the check: "escalate" on roles, and "bind" on the role
// that a binding refers to.
type Grant struct {
	User        *authn.User
	Namespace   string // empty for cluster-scoped objects
	Object, Old Object // Old is nil for a create
}

// Object is an API object of any kind.
type Object interface {
	runtime.Object
	metav1.Object
}

// Check confirms that there is no privilege escalation: it returns an error if the user may not
// write the object. It returns nil for objects that are not roles or bindings.
func (g Grant) Check(c Cluster) error {
	switch o := g.Object.(type) {
	case *rbacv1.Role:
		return g.role(c, "roles", o.Rules)
	case *rbacv1.ClusterRole:
		if err := g.role(c, "clusterroles", o.Rules); err != nil {
			return err
		}
		old, _ := g.Old.(*rbacv1.ClusterRole)
		if (aggregates(o) || old != nil && aggregates(old)) && g.role(c, "clusterroles", everything) != nil {
			// Aggregation can add any rule.
			return errors.New("must have cluster-admin privileges to use the aggregationRule")
		}
	case *rbacv1.RoleBinding:
		return g.binding(c, o.RoleRef)
	case *rbacv1.ClusterRoleBinding:
		return g.binding(c, o.RoleRef)
	}
	return nil
}

var everything = []rbacv1.PolicyRule{
	{Verbs: []string{"*"}, APIGroups: []string{"*"}, Resources: []string{"*"}},
	{Verbs: []string{"*"}, NonResourceURLs: []string{"*"}},
}

func aggregates(r *rbacv1.ClusterRole) bool {
	return r.AggregationRule != nil && len(r.AggregationRule.ClusterRoleSelectors) > 0
}

func (g Grant) role(c Cluster, resource string, rules []rbacv1.PolicyRule) error {
	name := "" // "escalate" with resourceNames allows update, but not create
	if g.Old != nil {
		name = g.Old.GetName()
	}
	if g.onlyGCFieldsChanged() || g.allowed(c, "escalate", resource, name) {
		return nil
	}
	return g.holds(c, rules)
}

func (g Grant) binding(c Cluster, ref rbacv1.RoleRef) error {
	resource := strings.ToLower(ref.Kind) + "s"
	if g.onlyGCFieldsChanged() || g.allowed(c, "bind", resource, ref.Name) {
		return nil
	}
	rules, ok := c.Rules(g.Namespace, ref)
	if !ok { // it could be created later with any rules
		return apierrors.NewNotFound(rbacv1.Resource(resource), ref.Name)
	}
	return g.holds(c, rules)
}

func (g Grant) allowed(c Cluster, verb, resource, name string) bool {
	ok, _ := Allowed(Attributes{User: g.User, Verb: verb, Group: rbacv1.GroupName, Resource: resource, Namespace: g.Namespace, Name: name}, c)
	return ok
}

// onlyGCFieldsChanged reports whether an update changes only owner references and finalizers, as
// the garbage collector's updates do.
func (g Grant) onlyGCFieldsChanged() bool {
	if g.Old == nil {
		return false
	}
	now := g.Object.DeepCopyObject().(Object)
	now.GetObjectKind().SetGroupVersionKind(g.Old.GetObjectKind().GroupVersionKind())
	now.SetOwnerReferences(g.Old.GetOwnerReferences())
	now.SetFinalizers(g.Old.GetFinalizers())
	now.SetManagedFields(g.Old.GetManagedFields())
	return semantic.Equal(now, g.Old)
}

// maxMissing limits the number of missing permissions that an error lists.
const maxMissing = 50

// holds returns an error that lists the permissions in rules that the user lacks, if any.
func (g Grant) holds(c Cluster, rules []rbacv1.PolicyRule) error {
	var held []rbacv1.PolicyRule
	for r := range RulesOf(g.User, g.Namespace, c) {
		held = append(held, *r)
	}
	missing, err := uncovered(held, rules)
	if err != nil || len(missing) == 0 {
		return err
	}
	texts := describe(missing)
	if more := len(texts) - maxMissing; more > 0 {
		texts = append(texts[:maxMissing], fmt.Sprintf("and %d more", more))
	}
	return fmt.Errorf("user %q (groups=%q) is attempting to grant RBAC permissions not currently held:\n%s", g.User.Name, g.User.Groups, strings.Join(texts, "\n"))
}

// maxParts limits the number of individual permissions that one check examines. A rule with a
// thousand verbs, groups, resources and names expands to a trillion.
const maxParts = 100_000

// uncovered returns the individual permissions in wanted that no rule in held grants. Most rules
// are covered by a single held rule. Only the others are expanded, because several held rules may
// cover them together.
func uncovered(held, wanted []rbacv1.PolicyRule) (missing []rbacv1.PolicyRule, _ error) {
	covered := func(r *rbacv1.PolicyRule) bool {
		for i := range held {
			if covers(&held[i], r) {
				return true
			}
		}
		return false
	}
	left := maxParts
	for i := range wanted {
		if covered(&wanted[i]) {
			continue
		}
		for part := range expandRule(&wanted[i]) {
			if left--; left < 0 {
				return nil, fmt.Errorf("these rules have more than %d combinations of verbs, groups, resources and names that none of your rules covers on its own", maxParts)
			}
			if !covered(&part) {
				missing = append(missing, part)
			}
		}
	}
	return missing, nil
}

// expandRule yields each individual permission of a rule as a rule of its own.
func expandRule(r *rbacv1.PolicyRule) iter.Seq[rbacv1.PolicyRule] {
	return func(yield func(rbacv1.PolicyRule) bool) {
		for _, verb := range r.Verbs {
			for _, url := range r.NonResourceURLs {
				if !yield(rbacv1.PolicyRule{Verbs: []string{verb}, NonResourceURLs: []string{url}}) {
					return
				}
			}
			for _, group := range r.APIGroups {
				for _, resource := range r.Resources {
					part := rbacv1.PolicyRule{Verbs: []string{verb}, APIGroups: []string{group}, Resources: []string{resource}}
					if len(r.ResourceNames) == 0 && !yield(part) {
						return
					}
					for _, name := range r.ResourceNames {
						part.ResourceNames = []string{name}
						if !yield(part) {
							return
						}
					}
				}
			}
		}
	}
}

// describe formats individual permissions, and merges those that differ only in the verb.
func describe(rights []rbacv1.PolicyRule) (texts []string) {
	verbs := map[string][]string{}
	for _, r := range rights {
		what := ""
		for _, f := range []struct {
			name   string
			values []string
		}{{"APIGroups", r.APIGroups}, {"Resources", r.Resources}, {"NonResourceURLs", r.NonResourceURLs}, {"ResourceNames", r.ResourceNames}} {
			if len(f.values) > 0 {
				what += fmt.Sprintf("%s:%q, ", f.name, f.values)
			}
		}
		if !slices.Contains(verbs[what], r.Verbs[0]) {
			verbs[what] = append(verbs[what], r.Verbs[0])
		}
	}
	for _, what := range slices.Sorted(maps.Keys(verbs)) {
		texts = append(texts, fmt.Sprintf("{%sVerbs:%q}", what, verbs[what]))
	}
	return texts
}
