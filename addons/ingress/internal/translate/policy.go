package translate

import (
	"fmt"
	"slices"

	gw "sigs.k8s.io/gateway-api/apis/v1"

	"github.com/xebec-io/xebec/addons/ingress/internal/table"
)

// backendTLS returns the TLS settings for a port of a Service, or nil for plain text. A policy for
// the port comes before one for the whole Service, and an older one before a newer one.
func (c *compiler) backendTLS(service Key, port string) (settings *table.BackendTLS, invalid bool) {
	var chosen *gw.BackendTLSPolicy
	forPort := false
	for _, p := range oldestFirst[*gw.BackendTLSPolicy](c.objects, BackendTLSPolicy) {
		for _, t := range p.Spec.TargetRefs {
			if p.Namespace != service.Namespace || t.Group != "" || Kind(t.Kind) != Service || string(t.Name) != service.Name || text(t.SectionName, port) != port {
				continue
			}
			c.policyKeys = append(c.policyKeys, keyOf(BackendTLSPolicy, p))
			if chosen == nil || !forPort && t.SectionName != nil {
				chosen, forPort = p, t.SectionName != nil
			}
		}
	}
	if chosen == nil {
		return nil, false
	}
	policy := &compiler{run: c.run, from: keyOf(BackendTLSPolicy, chosen)}
	settings, rejected := policy.backendPolicy(chosen)
	c.needs = append(c.needs, policy.needs...)
	return settings, rejected.exists()
}

func (c *compiler) backendPolicy(p *gw.BackendTLSPolicy) (*table.BackendTLS, problem) {
	v := p.Spec.Validation
	settings := &table.BackendTLS{ServerName: string(v.Hostname)}
	for _, name := range v.SubjectAltNames {
		if name.Type == gw.URISubjectAltNameType {
			settings.Names = append(settings.Names, string(name.URI))
		} else {
			settings.Names = append(settings.Names, string(name.Hostname))
		}
	}
	settings.ID = fmt.Sprintf("%q %q ", settings.ServerName, settings.Names)
	switch system := text(v.WellKnownCACertificates, ""); {
	case len(p.Spec.Options) > 0:
		return nil, problemf(gw.PolicyReasonInvalid, "spec.options is not supported")
	case system == string(gw.WellKnownCACertificatesSystem) && len(v.CACertificateRefs) == 0:
		return settings, problem{}
	case system != "":
		return nil, problemf(gw.PolicyReasonInvalid, "set either caCertificateRefs, or wellKnownCACertificates to System")
	}
	var refs []gw.ObjectReference
	for _, ref := range v.CACertificateRefs {
		refs = append(refs, gw.ObjectReference{Group: ref.Group, Kind: ref.Kind, Name: ref.Name})
	}
	if settings.CA, c.unresolved = c.authorities(refs, string(gw.BackendTLSPolicyReasonInvalidKind)); settings.CA == nil {
		return nil, problemf(gw.BackendTLSPolicyReasonNoValidCACertificate, "%s", c.unresolved.message)
	}
	settings.ID += settings.CA.ID
	return settings, problem{}
}

// reportPolicies gives each BackendTLSPolicy a status for every Gateway that uses its target.
func (r *run) reportPolicies() {
	const maxAncestors = 16
	type target struct{ namespace, kind, name, section string }
	taken := map[target]string{}
	for _, p := range oldestFirst[*gw.BackendTLSPolicy](r.objects, BackendTLSPolicy) {
		key := keyOf(BackendTLSPolicy, p)
		c := &compiler{run: r, from: key}
		var rejected problem
		if len(r.ancestors[key]) > 0 {
			_, rejected = c.backendPolicy(p)
		}
		for _, ref := range p.Spec.TargetRefs {
			t := target{p.Namespace, string(ref.Kind), string(ref.Name), text(ref.SectionName, "")}
			if older, ok := taken[t]; ok && older != p.Name {
				rejected.note(problemf(gw.PolicyReasonConflicted, "the older policy %s applies to Service %s", older, ref.Name))
			} else {
				taken[t] = p.Name
			}
		}
		var status gw.PolicyStatus
		for _, g := range r.ancestors[key][:min(len(r.ancestors[key]), maxAncestors)] {
			status.Ancestors = append(status.Ancestors, gw.PolicyAncestorStatus{
				AncestorRef: gw.ParentReference{
					Group: new(gw.Group(gw.GroupName)), Kind: new(gw.Kind(Gateway)), Namespace: new(gw.Namespace(g.Namespace)), Name: gw.ObjectName(g.Name),
				},
				ControllerName: Controller,
				Conditions:     conditions(holds("Accepted", rejected), holds("ResolvedRefs", c.unresolved)),
			})
		}
		r.addReport(key, p, status, nil)
	}
}

func (r *run) addAncestor(policies []Key, gateway Key) {
	for _, p := range policies {
		if !slices.Contains(r.ancestors[p], gateway) {
			r.ancestors[p] = append(r.ancestors[p], gateway)
		}
	}
}
