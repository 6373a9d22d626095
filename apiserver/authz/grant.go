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

// Grant is a role or binding that a user wants to write. Nobody gives away more than he has himself: who may write roles could else make himself master of the cluster.
// Two verbs lift that: "escalate" on roles, and "bind" on the role that a binding refers to.
type Grant struct {
	User        *authn.User
	Namespace   string // empty for what holds in the whole cluster
	Object, Old Object // Old is nil at a creation
}

// Object is an API object of any kind.
type Object interface {
	runtime.Object
	metav1.Object
}

// Check says why the user may not write the object, or returns nil. Objects of other groups give no rights.
func (g Grant) Check(c Cluster) error {
	switch o := g.Object.(type) {
	case *rbacv1.Role:
		return g.role(c, "roles", o.Rules)
	case *rbacv1.ClusterRole:
		if err := g.role(c, "clusterroles", o.Rules); err != nil {
			return err
		}
		old, _ := g.Old.(*rbacv1.ClusterRole)
		if (gathers(o) || old != nil && gathers(old)) && g.role(c, "clusterroles", everything) != nil { // it can come to hold any rule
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

func gathers(r *rbacv1.ClusterRole) bool {
	return r.AggregationRule != nil && len(r.AggregationRule.ClusterRoleSelectors) > 0
}

func (g Grant) role(c Cluster, resource string, rules []rbacv1.PolicyRule) error {
	name := "" // "escalate" on a single role lets it grow, not come to be
	if g.Old != nil {
		name = g.Old.GetName()
	}
	if g.releases() || g.allowed(c, "escalate", resource, name) {
		return nil
	}
	return g.holds(c, rules)
}

func (g Grant) binding(c Cluster, ref rbacv1.RoleRef) error {
	resource := strings.ToLower(ref.Kind) + "s"
	if g.releases() || g.allowed(c, "bind", resource, ref.Name) {
		return nil
	}
	rules, ok := c.Rules(g.Namespace, ref)
	if !ok { // it may come to be later, with any rules
		return apierrors.NewNotFound(rbacv1.Resource(resource), ref.Name)
	}
	return g.holds(c, rules)
}

func (g Grant) allowed(c Cluster, verb, resource, name string) bool {
	ok, _ := Allowed(Attributes{User: g.User, Verb: verb, Group: rbacv1.GroupName, Resource: resource, Namespace: g.Namespace, Name: name}, c)
	return ok
}

// releases reports whether an update changes nothing but owners and finalizers, as the garbage collector does.
func (g Grant) releases() bool {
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

// maxMissing bounds how many missing rights an error names.
const maxMissing = 50

// holds returns an error with what the user lacks of some rules.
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

// maxParts bounds the single rights that a comparison looks at. A rule with a thousand verbs, groups, resources and names each has a trillion.
const maxParts = 100_000

// uncovered returns the single rights in wanted that no rule in held gives. Most rules are covered by one as a whole; only the others are taken apart, because several
// rules can cover them together.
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
		for part := range parts(&wanted[i]) {
			if left--; left < 0 {
				return nil, fmt.Errorf("these rules have more than %d combinations of verbs, groups, resources and names that no single rule of yours allows", maxParts)
			}
			if !covered(&part) {
				missing = append(missing, part)
			}
		}
	}
	return missing, nil
}

// parts yields every single right of a rule as a rule.
func parts(r *rbacv1.PolicyRule) iter.Seq[rbacv1.PolicyRule] {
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

// describe writes single rights down, those that differ only in their verbs together.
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
