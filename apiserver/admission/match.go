package admission

import (
	"context"
	"slices"
	"strings"

	admissionregistrationv1 "k8s.io/api/admissionregistration/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/xebec-io/xebec/apiserver/registry"
)

// matcher selects the requests that a webhook or policy applies to.
type matcher struct {
	rules, except []admissionregistrationv1.NamedRuleWithOperations
	everything    bool // no rules: matches every resource
	// exact is set for matchPolicy Exact. Otherwise a rule matches all versions of a resource.
	exact               bool
	objects, namespaces labels.Selector
	err                 error // set if a selector is invalid
}

func newMatcher(match *admissionregistrationv1.MatchPolicyType, objects, namespaces *metav1.LabelSelector) matcher {
	c := matcher{exact: match != nil && *match == admissionregistrationv1.Exact}
	for _, s := range []struct {
		to   *labels.Selector
		from *metav1.LabelSelector
	}{{&c.objects, objects}, {&c.namespaces, namespaces}} {
		*s.to = labels.Everything()
		if s.from == nil {
			continue
		}
		selector, err := metav1.LabelSelectorAsSelector(s.from)
		if err != nil {
			c.err = err
			continue
		}
		*s.to = selector
	}
	return c
}

// match returns the version of the resource in which the request is to be presented, or nil if the
// rules do not match it.
func (c *matcher) match(a *Attributes, cluster Cluster) *registry.Resource {
	if len(c.except) > 0 && c.matchRules(c.except, a, cluster) != nil {
		return nil
	}
	if c.everything {
		return a.Resource
	}
	return c.matchRules(c.rules, a, cluster)
}

func (c *matcher) matchRules(rules []admissionregistrationv1.NamedRuleWithOperations, a *Attributes, cluster Cluster) *registry.Resource {
	mentions := func(r *registry.Resource) bool {
		return slices.ContainsFunc(rules, func(rule admissionregistrationv1.NamedRuleWithOperations) bool {
			return (len(rule.ResourceNames) == 0 || slices.Contains(rule.ResourceNames, a.Name)) && ruleMatches(&rule.RuleWithOperations, a, r)
		})
	}
	if mentions(a.Resource) {
		return a.Resource
	}
	if c.exact {
		return nil
	}
	for _, r := range cluster.Versions(a.Resource) {
		if mentions(r) {
			return r
		}
	}
	return nil
}

var operationNames = map[Operation]admissionregistrationv1.OperationType{
	Create: admissionregistrationv1.Create, Update: admissionregistrationv1.Update, Delete: admissionregistrationv1.Delete,
	Connect: admissionregistrationv1.Connect,
}

func ruleMatches(rule *admissionregistrationv1.RuleWithOperations, a *Attributes, r *registry.Resource) bool {
	has := func(list []string, value string) bool {
		return slices.Contains(list, "*") || slices.Contains(list, value)
	}
	operation := slices.Contains(rule.Operations, admissionregistrationv1.OperationAll) || slices.Contains(rule.Operations, operationNames[a.Operation])
	if !operation || !has(rule.APIGroups, r.Group) || !has(rule.APIVersions, r.Version) {
		return false
	}
	if scope := rule.Scope; scope != nil && *scope != admissionregistrationv1.AllScopes && (*scope == admissionregistrationv1.NamespacedScope) != r.Namespaced {
		return false
	}
	return slices.ContainsFunc(rule.Resources, func(name string) bool {
		resource, part, _ := strings.Cut(name, "/")
		return (resource == "*" || resource == r.Name) && (part == "*" || part == a.Subresource)
	})
}

// selects reports whether the object selector and the namespace selector match.
func (c *matcher) selects(ctx context.Context, a *Attributes, cluster Cluster) (bool, error) {
	if c.err != nil {
		return false, apierrors.NewInternalError(c.err)
	}
	if !c.objects.Empty() {
		is := func(obj registry.Object) bool { return obj != nil && c.objects.Matches(labels.Set(obj.GetLabels())) }
		if a.Operation == Connect || !is(a.Object) && !is(a.Old) { // options cannot have labels
			return false, nil
		}
	}
	if c.namespaces.Empty() {
		return true, nil
	}
	var ns registry.Object
	var err error
	switch {
	case isNamespace(a.Resource):
		if ns = a.Object; ns == nil {
			ns = a.Old
		}
	case a.Resource.Namespaced:
		if ns, err = cluster.Get(ctx, schema.GroupResource{Resource: "namespaces"}, "", a.Namespace); err != nil {
			return false, err
		}
	default:
		return true, nil
	}
	return ns != nil && c.namespaces.Matches(labels.Set(ns.GetLabels())), nil
}

func isNamespace(r *registry.Resource) bool { return r.Group == "" && r.Name == "namespaces" }
