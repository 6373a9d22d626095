package fairness

import (
	"slices"
	"strings"

	flowcontrolv1 "k8s.io/api/flowcontrol/v1"

	"github.com/xebec-io/xebec/apiserver/authn"
	"github.com/xebec-io/xebec/apiserver/authz"
	"github.com/xebec-io/xebec/internal/kube/token"
)

// matches reports whether a FlowSchema matches a request.
func matches(s *flowcontrolv1.FlowSchemaSpec, a *authz.Attributes) bool {
	for i := range s.Rules {
		rule := &s.Rules[i]
		if !slices.ContainsFunc(rule.Subjects, func(s flowcontrolv1.Subject) bool { return matchesSubject(a.User, &s) }) {
			continue
		}
		if a.Resource == "" {
			for _, r := range rule.NonResourceRules {
				if has(r.Verbs, a.Verb) && slices.ContainsFunc(r.NonResourceURLs, func(url string) bool { return covers(url, a.Path) }) {
					return true
				}
			}
			continue
		}
		for i := range rule.ResourceRules {
			if matchesResource(&rule.ResourceRules[i], a) {
				return true
			}
		}
	}
	return false
}

func matchesResource(r *flowcontrolv1.ResourcePolicyRule, a *authz.Attributes) bool {
	name := a.Resource
	if a.Subresource != "" {
		name += "/" + a.Subresource
	}
	if !has(r.Verbs, a.Verb) || !has(r.Resources, name) || !has(r.APIGroups, a.Group) {
		return false
	}
	if a.Namespace == "" {
		return r.ClusterScope
	}
	return has(r.Namespaces, a.Namespace)
}

// has reports whether a list contains a value or consists of the wildcard "*".
func has(list []string, value string) bool {
	return len(list) == 1 && list[0] == "*" || slices.Contains(list, value)
}

// covers reports whether a path equals a rule's URL or lies below it.
func covers(url, path string) bool {
	below := strings.TrimSuffix(strings.TrimSuffix(url, "*"), "/") + "/"
	return url == "*" || url == path || strings.HasPrefix(path, below)
}

func matchesSubject(u *authn.User, s *flowcontrolv1.Subject) bool {
	switch {
	case s.User != nil:
		return s.User.Name == "*" || s.User.Name == u.Name
	case s.Group != nil:
		return s.Group.Name == "*" || u.In(s.Group.Name)
	case s.ServiceAccount != nil && s.ServiceAccount.Name == "*":
		return strings.HasPrefix(u.Name, token.Username(s.ServiceAccount.Namespace, ""))
	case s.ServiceAccount != nil:
		return u.Name == token.Username(s.ServiceAccount.Namespace, s.ServiceAccount.Name)
	}
	return false
}

// flow returns the flow distinguisher of a request.
func flow(s *flowcontrolv1.FlowSchemaSpec, a *authz.Attributes) string {
	switch {
	case s.DistinguisherMethod == nil:
		return ""
	case s.DistinguisherMethod.Type == flowcontrolv1.FlowDistinguisherMethodByNamespaceType:
		return a.Namespace
	}
	return a.User.Name
}
