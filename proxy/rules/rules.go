// Package rules says where the traffic of Services goes: [Build] turns Services and EndpointSlices into a [Table], a plain value in which every
// address that clients may use ([Frontend]) has its list of pods. It decides traffic policies, readiness and draining; a kernel backend only has
// to carry the table out. Pure: no clock, no I/O.
package rules

import (
	"cmp"
	"net/netip"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
)

// Frontend is where clients connect to. A node port has the address 0.0.0.0: any address of the node.
type Frontend struct {
	Address  netip.Addr
	Port     uint16
	Protocol corev1.Protocol
}

// Target is where a Frontend's connections go.
type Target struct {
	// Endpoints are ordered and without repetition. A frontend without any refuses connections; one of them is chosen at random for each.
	Endpoints []netip.AddrPort
	// Affinity, when not 0, keeps a client at one endpoint until it has been away for that long.
	Affinity time.Duration
	// Masquerade hides the client's address from the pod, so that answers come back the same way. Traffic that enters the cluster at this node and may
	// leave it for another one needs that.
	Masquerade bool
}

// Table is all that a node has to know. Every address in it is IPv4.
type Table map[Frontend]Target

// Build makes the table of a node. Of a Service's slices all must be given, of those that belong to none, any.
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

// add makes the frontends of one port of a service.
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

// put adds a frontend for each IPv4 address among list and one.
func (t Table) put(list []string, one string, port uint16, protocol corev1.Protocol, target Target) {
	for _, text := range append(slices.Clone(list), one) {
		if a, err := netip.ParseAddr(text); err == nil && a.Is4() {
			t[Frontend{a, port, protocol}] = target
		}
	}
}

// endpoint is a pod's port, with what the policies ask about it.
type endpoint struct {
	address  netip.AddrPort
	local    bool
	ready    bool
	draining bool // terminating, and still able to answer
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
			// While an endpoint moves between slices it may stand in both; the better news is the newer.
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

// choose returns the endpoints that are ready or, if there are none, those that drain: a rollout that replaces every pod at once then loses no connection.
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
