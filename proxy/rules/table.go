package rules

import (
	"net/netip"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
)

// Table is the complete forwarding table of a node. The addresses of a target have the family of
// its frontend.
type Table map[Frontend]Target

// Change is an update of a Table. A nil target removes the frontend.
type Change map[Frontend]*Target

// Frontend is an address, port and protocol that clients connect to. The addresses 0.0.0.0 and ::
// stand for any address of the node that has no frontend of its own for that port.
type Frontend struct {
	Address  netip.Addr
	Port     uint16
	Protocol corev1.Protocol
}

// AnyAddress returns the frontend with the same family, port and protocol on any address of the node.
func (f Frontend) AnyAddress() Frontend {
	if f.Address.Is4() {
		return Frontend{netip.IPv4Unspecified(), f.Port, f.Protocol}
	}
	return Frontend{netip.IPv6Unspecified(), f.Port, f.Protocol}
}

// Kind says where a frontend comes from. Of two objects that ask for the same frontend, the one with
// the lower kind gets it: what the cluster has allocated goes before what a user has chosen.
type Kind int

// The kinds.
const (
	ClusterIP Kind = iota
	NodePort
	LoadBalancer
	ExternalIP
	// HostPort frontends apply only to addresses that the node has, and also to IPv4's loopback.
	HostPort
)

// Target is where a Frontend's connections go. Its lists are sorted and have no duplicates.
type Target struct {
	// Endpoints share the connections. A frontend without endpoints rejects connections.
	Endpoints []netip.AddrPort
	// Affinity is the ClientIP session affinity timeout: a client keeps its endpoint until it has
	// made no new connection for this long. Zero disables affinity.
	Affinity time.Duration
	// Masquerade enables source NAT, so that replies return through this node. External traffic
	// needs it if it may be forwarded to a pod on another node.
	Masquerade bool

	Kind Kind
	// Drop discards connections instead of rejecting them. It is set if Endpoints is empty only
	// because of a traffic policy, so that the client retries and may reach another node.
	Drop bool
	// Internal, unless it is empty, replaces Endpoints for connections from pods and from the node
	// itself, which externalTrafficPolicy does not apply to.
	Internal []netip.AddrPort
	// Restricted drops the connections that come from none of Sources.
	Restricted bool
	Sources    []netip.Prefix
	// Serving are the endpoints that established UDP flows may keep, besides Endpoints and Internal.
	// As with TCP, a change of policy or topology affects only new flows.
	Serving []netip.AddrPort
	// Terminating are the TCP endpoints whose pods are being deleted. One that leaves the list is gone.
	Terminating []netip.AddrPort
}

// Equal reports whether two targets are the same.
func (t Target) Equal(o Target) bool {
	return t.Affinity == o.Affinity && t.Masquerade == o.Masquerade && t.Kind == o.Kind && t.Drop == o.Drop && t.Restricted == o.Restricted &&
		slices.Equal(t.Endpoints, o.Endpoints) && slices.Equal(t.Internal, o.Internal) && slices.Equal(t.Sources, o.Sources) && slices.Equal(t.Serving, o.Serving) &&
		slices.Equal(t.Terminating, o.Terminating)
}

// Diff returns the change that turns t into next.
func (t Table) Diff(next Table) Change {
	change := Change{}
	for f := range t {
		if _, stays := next[f]; !stays {
			change[f] = nil
		}
	}
	for f, target := range next {
		if old, known := t[f]; !known || !old.Equal(target) {
			change[f] = new(target)
		}
	}
	return change
}

// Update applies a change to t.
func (t Table) Update(change Change) {
	for f, target := range change {
		if target == nil {
			delete(t, f)
		} else {
			t[f] = *target
		}
	}
}

// put adds a frontend, unless it is taken by one of the same or a lower kind.
func (t Table) put(f Frontend, target Target) {
	if old, taken := t[f]; !taken || target.Kind < old.Kind {
		t[f] = target
	}
}
