package audit

import (
	"fmt"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apiserver/pkg/apis/audit"
	"k8s.io/apiserver/pkg/apis/audit/install"
	"k8s.io/apiserver/pkg/apis/audit/validation"

	"github.com/xebec-io/xebec/internal/configfile"
)

// policy determines the audit level of each request.
type policy struct{ audit.Policy }

// decision is the result of a policy for one request.
type decision struct {
	level             audit.Level
	omitStages        []audit.Stage
	omitManagedFields bool
}

// readPolicy reads a policy file. As in Kubernetes, unknown keys only cause a warning.
func readPolicy(c Config) (_ *policy, err error) {
	name, text := "the default policy", []byte(c.DefaultPolicy)
	if c.PolicyFile != "" {
		name = c.PolicyFile
		if text, err = configfile.Read(name); err != nil {
			return nil, err
		}
	}
	scheme := runtime.NewScheme()
	install.Install(scheme)
	p, ignored, err := configfile.Decode(text, scheme, validation.ValidatePolicy)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	for _, err := range ignored {
		c.Logger.Warn("audit policy is partly ignored, so a rule may match more requests than intended", "file", name, "err", err)
	}
	if len(p.Rules) == 0 {
		return nil, fmt.Errorf("%s: the policy has no rules", name)
	}
	return &policy{*p}, nil
}

// decide applies the first rule that matches a request. Without a match, the level is None.
func (p *policy) decide(r *Request) decision {
	for i := range p.Rules {
		rule := &p.Rules[i]
		if !matches(rule, r) {
			continue
		}
		d := decision{level: rule.Level, omitStages: slices.Concat(p.OmitStages, rule.OmitStages), omitManagedFields: p.OmitManagedFields}
		if rule.OmitManagedFields != nil {
			d.omitManagedFields = *rule.OmitManagedFields
		}
		return d
	}
	return decision{level: audit.LevelNone}
}

// matches reports whether a request meets all conditions of a rule. An omitted condition always
// holds. A request that failed authentication has no user.
func matches(rule *audit.PolicyRule, r *Request) bool {
	switch {
	case len(rule.Users) > 0 && (r.User == nil || !slices.Contains(rule.Users, r.User.Name)),
		len(rule.UserGroups) > 0 && (r.User == nil || !slices.ContainsFunc(rule.UserGroups, r.User.In)),
		len(rule.Verbs) > 0 && !slices.Contains(rule.Verbs, r.Verb):
		return false
	case len(rule.Namespaces) > 0 || len(rule.Resources) > 0:
		return r.Resource != "" &&
			(len(rule.Namespaces) == 0 || slices.Contains(rule.Namespaces, r.Namespace)) &&
			(len(rule.Resources) == 0 || slices.ContainsFunc(rule.Resources, func(g audit.GroupResources) bool { return matchesGroup(&g, r) }))
	case len(rule.NonResourceURLs) > 0:
		return r.Resource == "" && slices.ContainsFunc(rule.NonResourceURLs, func(url string) bool {
			prefix, open := strings.CutSuffix(url, "*")
			return url == r.Path || open && strings.HasPrefix(r.Path, prefix)
		})
	}
	return true
}

func matchesGroup(g *audit.GroupResources, r *Request) bool {
	if g.Group != r.Group && g.Group != "*" {
		return false
	}
	if len(g.Resources) == 0 {
		return true
	}
	if len(g.ResourceNames) > 0 && !slices.Contains(g.ResourceNames, r.Name) {
		return false
	}
	full := r.Resource
	if r.Subresource != "" {
		full += "/" + r.Subresource
	}
	return slices.ContainsFunc(g.Resources, func(name string) bool {
		return name == "*" || name == full || name == r.Resource+"/*" || r.Subresource != "" && name == "*/"+r.Subresource
	})
}
