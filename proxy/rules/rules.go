// Package rules computes where Service traffic goes. [Build] turns Services and EndpointSlices into
// a [Table], which maps each address that clients connect to ([Frontend]) to its endpoints. The
// package applies traffic policies, readiness and the handling of terminating endpoints, so a
// kernel backend only has to program the table. It is pure: it uses no clock and does no I/O.
package rules

import (
	"cmp"
	"net/netip"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
)

// Frontend is an address, port and protocol that clients connect to. A node port has the address
// 0.0.0.0, which stands for any address of the node.
type Frontend struct {
	Address  netip.Addr
	Port     uint16
	Protocol corev1.Protocol
}

// Target is where a Frontend's connections go.
type Target struct {
	// Endpoints is sorted and has no duplicates. Each connection goes to a random endpoint. A
	// frontend without endpoints rejects connections.
	Endpoints []netip.AddrPort
	// Affinity is the ClientIP session affinity timeout: a client keeps its endpoint until it has
	// made no new connection for this long. Zero disables affinity.
	Affinity time.Duration
	// Masquerade enables source NAT, so that replies return through this node. External traffic
	// needs it if it may be forwarded to a pod on another node.
	Masquerade bool
}

// Table is the complete forwarding table of a node. All addresses in it are IPv4.
type Table map[Frontend]Target

// Build computes the table for a node. slices must include all EndpointSlices of the given
// Services. Any other slices are ignored.
func Build(node string, services []*corev1.Service, slices []*discoveryv1.EndpointSlice) Table {
	byService := map[key][]*discoveryv1.EndpointSlice{}
	for _, s := range slices {
		if name := s.Labels[discoveryv1.LabelServiceName]; name != "" && s.AddressType == discoveryv1.AddressTypeIPv4 {
			byService[key{s.Namespace, name}] = append(byService[key{s.Namespace, name}], s)
		}
	}
	t := Table{}
	for _, s := range services {
		if s.Spec.ClusterIP == corev1.ClusterIPNone || s.Spec.ClusterIP == "" || s.Spec.Type == corev1.ServiceTypeExternalName {
			continue
		}
		for i := range s.Spec.Ports {
			t.add(s, &s.Spec.Ports[i], endpoints(node, s.Spec.Ports[i].Name, byService[key{s.Namespace, s.Name}]))
		}
	}
	return t
}

type key struct{ namespace, name string }

// add adds the frontends for one port of a Service.
func (t Table) add(s *corev1.Service, port *corev1.ServicePort, list []endpoint) {
	protocol := cmp.Or(port.Protocol, corev1.ProtocolTCP)
	var affinity time.Duration
	if s.Spec.SessionAffinity == corev1.ServiceAffinityClientIP {
		affinity = 3 * time.Hour
		if c := s.Spec.SessionAffinityConfig; c != nil && c.ClientIP != nil && c.ClientIP.TimeoutSeconds != nil {
			affinity = time.Duration(*c.ClientIP.TimeoutSeconds) * time.Second
		}
	}

	inside := s.Spec.InternalTrafficPolicy != nil && *s.Spec.InternalTrafficPolicy == corev1.ServiceInternalTrafficPolicyLocal
	t.put(s.Spec.ClusterIPs, s.Spec.ClusterIP, uint16(port.Port), protocol, Target{Endpoints: choose(list, inside), Affinity: affinity})

	outside := s.Spec.ExternalTrafficPolicy == corev1.ServiceExternalTrafficPolicyLocal
	external := Target{Endpoints: choose(list, outside), Affinity: affinity, Masquerade: !outside}
	if port.NodePort != 0 {
		t[Frontend{netip.IPv4Unspecified(), uint16(port.NodePort), protocol}] = external
	}
	t.put(s.Spec.ExternalIPs, "", uint16(port.Port), protocol, external)
	for _, in := range s.Status.LoadBalancer.Ingress {
		if in.IPMode == nil || *in.IPMode == corev1.LoadBalancerIPModeVIP {
			t.put(nil, in.IP, uint16(port.Port), protocol, external)
		}
	}
}

// put adds a frontend for each IPv4 address in list, and for one if it is an IPv4 address.
func (t Table) put(list []string, one string, port uint16, protocol corev1.Protocol, target Target) {
	for _, text := range append(slices.Clone(list), one) {
		if a, err := netip.ParseAddr(text); err == nil && a.Is4() {
			t[Frontend{a, port, protocol}] = target
		}
	}
}

// endpoint is a pod's address and port, with the properties that endpoint selection depends on.
type endpoint struct {
	address  netip.AddrPort
	local    bool
	ready    bool
	draining bool // terminating but still serving
}

func endpoints(node, port string, list []*discoveryv1.EndpointSlice) []endpoint {
	seen := map[netip.AddrPort]int{}
	var found []endpoint
	for _, slice := range list {
		i := slices.IndexFunc(slice.Ports, func(p discoveryv1.EndpointPort) bool {
			return p.Port != nil && (p.Name == nil && port == "" || p.Name != nil && *p.Name == port)
		})
		if i < 0 {
			continue
		}
		for _, e := range slice.Endpoints {
			if len(e.Addresses) == 0 {
				continue
			}
			a, err := netip.ParseAddr(e.Addresses[0])
			if err != nil || !a.Is4() {
				continue
			}
			c := e.Conditions
			next := endpoint{
				address:  netip.AddrPortFrom(a, uint16(*slice.Ports[i].Port)),
				local:    e.NodeName != nil && *e.NodeName == node,
				ready:    c.Ready == nil || *c.Ready,
				draining: c.Terminating != nil && *c.Terminating && (c.Serving == nil || *c.Serving),
			}
			// An endpoint that is moving between slices may appear in both. Treat it as ready if
			// either copy is ready.
			if at, twice := seen[next.address]; twice {
				found[at].ready = found[at].ready || next.ready
				continue
			}
			seen[next.address] = len(found)
			found = append(found, next)
		}
	}
	slices.SortFunc(found, func(a, b endpoint) int { return a.address.Compare(b.address) })
	return found
}

// choose returns the ready endpoints, or the terminating but serving ones if none is ready. This
// avoids dropping connections during a rollout that replaces all pods at once.
func choose(list []endpoint, localOnly bool) []netip.AddrPort {
	for _, usable := range []func(endpoint) bool{
		func(e endpoint) bool { return e.ready },
		func(e endpoint) bool { return e.draining },
	} {
		var chosen []netip.AddrPort
		for _, e := range list {
			if usable(e) && (e.local || !localOnly) {
				chosen = append(chosen, e.address)
			}
		}
		if len(chosen) > 0 {
			return chosen
		}
	}
	return nil
}
