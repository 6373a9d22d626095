package translate

import (
	"cmp"
	"net/http"
	"regexp"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"

	"github.com/xebec-io/xebec/addons/ingress/internal/table"
)

// site is what an Ingress serves under one name.
type site struct {
	name        string
	matches     []*table.Match
	secret      string             // of the certificate
	termination *table.Termination // nil if the Ingress has no TLS for the name
	stream      *table.Rule        // for TLS passthrough
	// certificateOnly marks a name that is only in spec.tls. It is not claimed, and its certificate
	// serves the namespace's other Ingresses.
	certificateOnly bool
}

// servesClass reports whether an Ingress is this proxy's.
func (c *compiler) servesClass(o *networkingv1.Ingress) bool {
	name := cmp.Or(text(o.Spec.IngressClassName, ""), o.Annotations["kubernetes.io/ingress.class"])
	if name == "" {
		// It is older than the default class, so admission has not filled the field in.
		name = "xebec"
		class := c.get(Key{IngressClass, "", name})
		if class == nil || class.GetAnnotations()[networkingv1.AnnotationIsDefaultIngressClass] != "true" {
			return false
		}
	}
	class, ok := c.get(Key{IngressClass, "", name}).(*networkingv1.IngressClass)
	if !ok || class.Spec.Controller != Controller {
		return false
	}
	if class.Spec.Parameters != nil {
		c.warn("UnsupportedValue", "spec.parameters of IngressClass %s is ignored: the proxy takes none", name)
	}
	return true
}

// ingress compiles an Ingress. It returns nil for that of another controller.
func (c *compiler) ingress(o *networkingv1.Ingress) []site {
	if !c.servesClass(o) {
		return nil
	}
	sites := []site{}
	a := c.annotations(o.Annotations)
	if a.canary {
		return sites
	}
	for _, rule := range o.Spec.Rules {
		sites = append(sites, c.site(o, a, rule))
	}
	if len(o.Spec.Rules) == 0 {
		sites = append(sites, c.site(o, a, networkingv1.IngressRule{}))
	}
	for _, entry := range o.Spec.TLS {
		for _, host := range entry.Hosts {
			if !slices.ContainsFunc(sites, func(s site) bool { return table.Covers(table.Name(host), s.name) }) {
				sites = append(sites, site{name: table.Name(host), termination: c.ingressTLS(entry.SecretName), certificateOnly: true})
			}
		}
	}
	return sites
}

func (c *compiler) site(o *networkingv1.Ingress, a *annotations, spec networkingv1.IngressRule) site {
	s := site{name: table.Name(spec.Host)}
	i := slices.IndexFunc(o.Spec.TLS, func(t networkingv1.IngressTLS) bool { return slices.Contains(t.Hosts, spec.Host) })
	if i < 0 {
		i = slices.IndexFunc(o.Spec.TLS, func(t networkingv1.IngressTLS) bool {
			return len(t.Hosts) == 0 || slices.Contains(t.Hosts, "*"+table.Wider(s.name))
		})
	}
	if i >= 0 && !a.passthrough {
		s.secret = o.Spec.TLS[i].SecretName
		s.termination = c.ingressTLS(s.secret)
	}
	add := func(m *table.Match, backend networkingv1.IngressBackend) {
		m.OneLabel = strings.HasPrefix(s.name, ".")
		m.Rule = c.ingressRule(a, backend)
		m.Rule.HTTPSOnly = a.forceHTTPS || a.passthrough || i >= 0 && a.redirectToHTTPS
		s.matches = append(s.matches, m)
	}
	if spec.HTTP != nil {
		for _, p := range spec.HTTP.Paths {
			add(c.ingressMatch(a, p), p.Backend)
		}
	}
	if o.Spec.DefaultBackend != nil {
		add(&table.Match{Rank: -1}, *o.Spec.DefaultBackend)
	}
	if a.passthrough && len(s.matches) > 0 {
		s.termination = &table.Termination{Mode: table.Passthrough, Namespace: o.Namespace}
		s.stream = s.matches[0].Rule
	}
	return s
}

// ingressTLS returns settings without a certificate if the Secret is unusable. Clients then get the
// proxy's self-signed one.
func (c *compiler) ingressTLS(secret string) *table.Termination {
	t := &table.Termination{Namespace: c.from.Namespace}
	if secret == "" {
		return t
	}
	certificate, err := c.certificate(Key{Secret, c.from.Namespace, secret})
	if err != nil {
		c.warn("InvalidCertificate", "%v; a self-signed certificate is served meanwhile", err)
		return t
	}
	t.Certificates = []*table.Certificate{certificate}
	return t
}

// ingressMatch follows ingress-nginx where an annotation asks for patterns: they ignore case and
// match the start of the path.
func (c *compiler) ingressMatch(a *annotations, p networkingv1.HTTPIngressPath) *table.Match {
	path, exact := cmp.Or(p.Path, "/"), text(p.PathType, "") == string(networkingv1.PathTypeExact)
	if !a.patterns || exact {
		return pathMatch(path, exact)
	}
	pattern, err := c.pattern("(?i)^", path, "")
	if err != nil {
		c.warn("InvalidPath", "path %.100q is not a usable RE2 pattern, so it and the later paths answer 503: %v", path, err)
		a.closed = true
		path = literalPrefix(path)
		pattern = regexp.MustCompile("(?i)^" + regexp.QuoteMeta(path))
	}
	return &table.Match{Path: path, Rank: len(strings.TrimSuffix(path, "/")), Pattern: pattern}
}

func (c *compiler) ingressRule(a *annotations, backend networkingv1.IngressBackend) *table.Rule {
	rule := c.newRule()
	rule.Filters, rule.Options = a.filters, a.options
	if a.closed {
		rule.Status = http.StatusServiceUnavailable
		return rule
	}
	// Without a Service the backend has no endpoints, which gives 503.
	b := table.Backend{Weight: 1, TLS: a.backendTLS}
	if ref := backend.Service; ref == nil {
		c.warn("UnsupportedValue", "a backend of the form resource is not supported: use a Service")
	} else if port, failure := c.servicePort(Key{Service, c.from.Namespace, ref.Name}, ref.Port.Name, ref.Port.Number, corev1.ProtocolTCP); failure.exists() {
		c.warn(failure.reason, "%s", failure.message)
	} else if service := c.get(Key{Service, c.from.Namespace, ref.Name}); ServiceRestrictions(service.GetAnnotations()) != nil {
		c.warn("AccessNotEnforced", "Traefik's middlewares on Service %s may restrict access, so its paths answer 503 until that annotation is removed", ref.Name)
	} else {
		b.Service = table.Service{Namespace: c.from.Namespace, Name: ref.Name, Port: port.Name}
		b.HTTP2 = a.http2 || speaksHTTP2(port)
	}
	rule.Backends = []table.Backend{b}
	return rule
}

// attachIngress places an Ingress on the ports 80 and 443 of the shared address.
func (r *run) attachIngress(u *unit) {
	if u.sites == nil {
		return
	}
	r.shared.open(table.HTTP, 80)
	r.shared.open(table.TLS, 443)
	if r.ingresses[u.key.Namespace] == nil {
		r.ingresses[u.key.Namespace] = &table.Listener{Namespace: u.key.Namespace}
	}
	for i := range u.sites {
		s := &u.sites[i]
		r.placements = append(r.placements, placement{unit: u, site: s, claim: claim{place: place{name: s.name}, by: u.object, created: u.created}})
	}
}
