package rules

import (
	"net/netip"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
)

// endpoint is a pod's address and port, with the properties that endpoint selection depends on.
type endpoint struct {
	address                     netip.AddrPort
	local                       bool
	ready, serving, terminating bool
	nodeHint, zoneHint          hint
}

// hint is what an endpoint's topology hints of one kind say about this node.
type hint int

const (
	noHint hint = iota
	forOthers
	forUs
)

func hintOf[T comparable](list []T, us T) hint {
	switch {
	case len(list) == 0:
		return noHint
	case slices.Contains(list, us):
		return forUs
	}
	return forOthers
}

// endpoints are those of one port of a Service in one family, sorted by address.
type endpoints []endpoint

func (n Node) endpoints(port *corev1.ServicePort, ipv4 bool, list []*discoveryv1.EndpointSlice) endpoints {
	var found endpoints
	// The order of the slices decides between two copies of an endpoint, so it must not be random.
	for _, slice := range slices.SortedFunc(slices.Values(list), func(a, b *discoveryv1.EndpointSlice) int { return strings.Compare(a.Name, b.Name) }) {
		i := slices.IndexFunc(slice.Ports, func(p discoveryv1.EndpointPort) bool {
			return p.Port != nil && valueOr(p.Name, "") == port.Name && (port.Protocol == "" || valueOr(p.Protocol, port.Protocol) == port.Protocol)
		})
		if _, headless := slice.Labels[corev1.IsHeadlessService]; i < 0 || headless || slice.AddressType == discoveryv1.AddressTypeFQDN {
			continue
		}
		for _, e := range slice.Endpoints {
			if a := n.parse(e.Addresses...); len(a) > 0 && a[0].Is4() == ipv4 {
				found = append(found, n.endpoint(&e, netip.AddrPortFrom(a[0], uint16(*slice.Ports[i].Port))))
			}
		}
	}
	// An endpoint that is moving between slices may appear in both. The copy that is ready wins.
	slices.SortStableFunc(found, func(a, b endpoint) int {
		switch order := a.address.Compare(b.address); {
		case order != 0 || a.ready == b.ready:
			return order
		case a.ready:
			return -1
		}
		return 1
	})
	return slices.CompactFunc(found, func(a, b endpoint) bool { return a.address == b.address })
}

func (n Node) endpoint(e *discoveryv1.Endpoint, address netip.AddrPort) endpoint {
	c, hints := e.Conditions, valueOr(e.Hints, discoveryv1.EndpointHints{})
	return endpoint{
		address: address, local: e.NodeName != nil && *e.NodeName == n.Name,
		ready: valueOr(c.Ready, true), serving: valueOr(c.Serving, true), terminating: valueOr(c.Terminating, false),
		nodeHint: hintOf(hints.ForNodes, discoveryv1.ForNode{Name: n.Name}), zoneHint: hintOf(hints.ForZones, discoveryv1.ForZone{Name: n.Zone}),
	}
}

// forCluster chooses the endpoints for the traffic policy Cluster. Hints for nodes go before hints
// for zones. Either kind counts only if all ready endpoints have it, and some of it is for this node.
func (list endpoints) forCluster() []netip.AddrPort {
	for _, kind := range []func(endpoint) hint{
		func(e endpoint) hint { return e.nodeHint },
		func(e endpoint) hint { return e.zoneHint },
	} {
		if slices.ContainsFunc(list, func(e endpoint) bool { return e.ready && kind(e) == noHint }) {
			continue
		}
		if near := list.where(func(e endpoint) bool { return e.ready && kind(e) == forUs }); near != nil {
			return near
		}
	}
	return list.usable(func(endpoint) bool { return true })
}

// forLocal chooses the endpoints for the traffic policy Local.
func (list endpoints) forLocal() []netip.AddrPort {
	return list.usable(func(e endpoint) bool { return e.local })
}

// usable returns the ready candidates, or the terminating but serving ones if none is ready. This
// avoids dropping connections during a rollout that replaces all pods at once.
func (list endpoints) usable(candidate func(endpoint) bool) []netip.AddrPort {
	if ready := list.where(func(e endpoint) bool { return candidate(e) && e.ready }); ready != nil {
		return ready
	}
	return list.where(func(e endpoint) bool { return candidate(e) && e.terminating && e.serving })
}

func (list endpoints) where(match func(endpoint) bool) []netip.AddrPort {
	var chosen []netip.AddrPort
	for _, e := range list {
		if match(e) {
			chosen = append(chosen, e.address)
		}
	}
	return chosen
}

// LocalEndpoints counts the ready endpoints on this node in the slices of a Service, for its health
// check. A pod with an address in each family counts once.
func (n Node) LocalEndpoints(list []*discoveryv1.EndpointSlice) int {
	ipv4, ipv6 := map[netip.Addr]bool{}, map[netip.Addr]bool{}
	for _, slice := range list {
		for _, e := range slice.Endpoints {
			a := n.parse(e.Addresses...)
			switch {
			case len(a) == 0 || valueOr(e.NodeName, "") != n.Name || !valueOr(e.Conditions.Ready, true):
			case a[0].Is4():
				ipv4[a[0]] = true
			default:
				ipv6[a[0]] = true
			}
		}
	}
	return max(len(ipv4), len(ipv6))
}

func valueOr[T any](p *T, otherwise T) T {
	if p == nil {
		return otherwise
	}
	return *p
}
