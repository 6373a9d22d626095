package translate

import (
	"cmp"
	"slices"

	gw "sigs.k8s.io/gateway-api/apis/v1"

	"github.com/xebec-io/xebec/addons/ingress/internal/table"
)

// listener is a listener of a Gateway or ListenerSet.
type listener struct {
	table.Listener
	spec     gw.Listener
	parent   *parent
	protocol table.Protocol
	kinds    []Kind
	allows   func(namespace string) bool
	claim    claim
	port     *table.Port // nil if it is not accepted

	rejected, conflict, unresolved problem
	broken                         problem // accepted, but it cannot serve
	attached                       int32
	lastAttached                   *unit
}

// protocols has, for each protocol of a listener, that of its port and the routes that it takes.
var protocols = map[gw.ProtocolType]struct {
	port  table.Protocol
	kinds []Kind
}{
	gw.HTTPProtocolType:  {table.HTTP, []Kind{HTTPRoute, GRPCRoute}},
	gw.HTTPSProtocolType: {table.TLS, []Kind{HTTPRoute, GRPCRoute}},
	gw.TLSProtocolType:   {table.TLS, []Kind{TLSRoute}},
	gw.TCPProtocolType:   {table.TCP, []Kind{TCPRoute}},
	gw.UDPProtocolType:   {table.UDP, []Kind{UDPRoute}},
}

func (l *listener) conflicted(p problem) {
	l.conflict.note(p)
	l.rejected.note(p)
}

// failure returns why the listener does not serve.
func (l *listener) failure() problem {
	return cmp.Or(l.rejected, l.broken, l.parent.gateway.rejected)
}

func (c *compiler) addListener(p *parent, spec gw.Listener) {
	g := p.gateway
	l := &listener{
		Listener: table.Listener{Namespace: g.key.Namespace, Gateway: g.key.Name, ClientCertificate: g.clientCertificate},
		spec:     spec, parent: p, protocol: protocols[spec.Protocol].port,
		claim: claim{
			place: place{g.frontend.scope, table.Name(text(spec.Hostname, ""))},
			by:    p.object, created: p.object.GetCreationTimestamp().Unix(), parent: p, delegated: true,
		},
	}
	switch secure := l.protocol == table.TLS; {
	case l.protocol == "":
		l.rejected = problemf(gw.ListenerReasonUnsupportedProtocol, "protocol %s is not one of HTTP, HTTPS, TLS, TCP and UDP", spec.Protocol)
	case secure != (spec.TLS != nil):
		l.rejected = problemf(gw.ListenerReasonUnsupportedValue, "the field tls is required for the protocols HTTPS and TLS, and forbidden for the others")
	case secure:
		c.readTLS(l)
	case l.protocol != table.HTTP && l.claim.name != "":
		l.rejected = problemf(gw.ListenerReasonUnsupportedValue, "a %s listener cannot have a hostname", spec.Protocol)
	}
	c.readAllowedRoutes(l)
	for _, other := range g.all {
		switch conflict := conflictOf(l, other); {
		case !conflict.exists():
		case p == g.parent: // of two listeners of the Gateway itself, neither wins
			l.conflicted(conflict)
			other.conflicted(conflictOf(other, l))
		case other.conflict.exists():
		case other.parent != g.parent && other.parent.key.Namespace != p.key.Namespace && l.claim.name == other.claim.name && c.isRecorded(&l.claim):
			other.conflicted(conflictOf(other, l)) // an older ListenerSet was edited
		default:
			l.conflicted(conflict)
		}
	}
	p.listeners, g.all = append(p.listeners, l), append(g.all, l)
}

func conflictOf(l, other *listener) problem {
	switch {
	case l.protocol == "" || other.protocol == "" || socketOf(l.protocol, l.spec.Port) != socketOf(other.protocol, other.spec.Port):
		return problem{}
	case l.protocol != other.protocol:
		return problemf(gw.ListenerReasonProtocolConflict, "listener %s of %s uses the port for %s", other.spec.Name, other.parent.key, other.spec.Protocol)
	case l.claim.name == other.claim.name:
		return problemf(gw.ListenerReasonHostnameConflict, "listener %s of %s has the same port and hostname", other.spec.Name, other.parent.key)
	}
	return problem{}
}

func (c *compiler) readAllowedRoutes(l *listener) {
	allowed := cmp.Or(l.spec.AllowedRoutes, &gw.AllowedRoutes{})
	namespaces := cmp.Or(allowed.Namespaces, &gw.RouteNamespaces{})
	l.allows = c.allowsNamespace(text(namespaces.From, "Same"), namespaces.Selector, c.from.Namespace)
	possible := protocols[l.spec.Protocol].kinds
	if len(allowed.Kinds) == 0 {
		l.kinds = possible
	}
	for _, k := range allowed.Kinds {
		if text(k.Group, gw.GroupName) == gw.GroupName && slices.Contains(possible, Kind(k.Kind)) {
			l.kinds = append(l.kinds, Kind(k.Kind))
		} else {
			l.unresolved.note(problemf(gw.ListenerReasonInvalidRouteKinds, "a %s listener does not take the kind %s", l.spec.Protocol, k.Kind))
		}
	}
}

func (c *compiler) readTLS(l *listener) {
	spec := l.spec.TLS
	t := &table.Termination{Namespace: c.from.Namespace, Listener: l.parent.key.String() + "/" + string(l.spec.Name)}
	l.Termination = t
	passthrough := text(spec.Mode, "Terminate") == string(gw.TLSModePassthrough)
	switch {
	case len(spec.Options) > 0:
		l.rejected = problemf(gw.ListenerReasonUnsupportedValue, "tls.options is not supported")
	case passthrough && l.spec.Protocol == gw.HTTPSProtocolType:
		l.rejected = problemf(gw.ListenerReasonUnsupportedValue, "the mode Passthrough needs the protocol TLS")
	case passthrough:
		t.Mode = table.Passthrough
		return
	case l.spec.Protocol == gw.TLSProtocolType:
		t.Mode, t.ToBackend = table.Terminate, l.ClientCertificate
	}
	for _, ref := range spec.CertificateRefs {
		certificate, failure := c.certificateRef(ref, string(gw.ListenerReasonInvalidCertificateRef))
		if l.unresolved.note(failure); certificate != nil {
			t.Certificates = append(t.Certificates, certificate)
		}
	}
	if len(t.Certificates) == 0 {
		l.unresolved.note(problemf(gw.ListenerReasonInvalidCertificateRef, "tls.certificateRefs is empty"))
		l.broken, t.Mode = l.unresolved, table.Refuse
	}
	c.readClientValidation(l)
}

func (c *compiler) readClientValidation(l *listener) {
	g := l.parent.gateway
	validation := g.clientValidation(l.spec.Port)
	if validation == nil {
		return
	}
	// The references are the Gateway's, also for a listener of a ListenerSet.
	ca, failure := (&compiler{run: c.run, from: g.key}).authorities(validation.CACertificateRefs, string(gw.ListenerReasonInvalidCACertificateKind))
	l.unresolved.note(failure)
	if ca == nil {
		l.broken, l.Termination.Mode = problemf(gw.ListenerReasonNoValidCACertificate, "%s", failure.message), table.Refuse
	}
	l.Termination.ClientCA, l.Termination.ClientOptional = ca, validation.Mode == gw.AllowInsecureFallback
}

func (g *gateway) clientValidation(port int32) *gw.FrontendTLSValidation {
	if g.spec.TLS == nil || g.spec.TLS.Frontend == nil {
		return nil
	}
	for _, p := range g.spec.TLS.Frontend.PerPort {
		if p.Port == port {
			return p.TLS.Validation
		}
	}
	return g.spec.TLS.Frontend.Default.Validation
}
