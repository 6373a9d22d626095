package loadbalancer

import (
	"cmp"
	"hash/crc32"
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/xebec-io/xebec/internal/apis/addresspool"
	"github.com/xebec-io/xebec/internal/kube/condition"
	"github.com/xebec-io/xebec/internal/kube/nodeaddress"
)

// maxNodes bounds the nodes that a status lists per family, and those that may announce an address
// with policy Local. Every node receives each change of these lists.
const maxNodes = 32

// node is what a plan needs to know about a Node.
type node struct {
	name      string
	all       []netip.Addr // the external ones first
	usable    bool
	behindNAT bool
}

func summarize(n *corev1.Node) node {
	if n == nil {
		return node{}
	}
	var addresses []netip.Addr
	kinds := []corev1.NodeAddressType{corev1.NodeExternalIP, corev1.NodeInternalIP}
	if nodeaddress.BehindNAT(n) {
		kinds = kinds[:1]
	}
	for _, kind := range kinds {
		for _, entry := range n.Status.Addresses {
			if a, err := netip.ParseAddr(entry.Address); err == nil && entry.Type == kind && a.IsGlobalUnicast() {
				addresses = append(addresses, a)
			}
		}
	}
	_, excluded := n.Labels[corev1.LabelNodeExcludeBalancers]
	ready := condition.NodeReady(n)
	return node{name: n.Name, all: addresses, usable: ready && !excluded, behindNAT: nodeaddress.BehindNAT(n)}
}

func (n node) address(family corev1.IPFamily) netip.Addr { return ofFamily(n.all, family) }

// disputes maps an address that a Service has from the pool to a node that reports it too.
type disputes map[netip.Addr]string

// withoutGranted returns the nodes without the addresses that Services have from the pool. A node can
// report any address, and must not take one from a Service that way.
func (s state) withoutGranted() ([]node, disputes) {
	granted := map[netip.Addr]bool{}
	for _, object := range s.addresses {
		if a, err := netip.ParseAddr(object.Name); err == nil && managed(object) {
			granted[a] = true
		}
	}
	nodes, disputed := slices.Clone(s.nodes), disputes{}
	for i, n := range s.nodes {
		nodes[i].all = nil
		for _, a := range n.all {
			if granted[a] {
				disputed[a] = n.name
			} else {
				nodes[i].all = append(nodes[i].all, a)
			}
		}
	}
	return nodes, disputed
}

func (d disputes) problem(addresses []netip.Addr) *problem {
	for _, a := range addresses {
		if d[a] != "" {
			return problemf("AddressConflict", "Node %s also reports the address %s: give the node another, or take it out of the pool in %s", d[a], a, settingsName)
		}
	}
	return nil
}

func isLocal(service *corev1.Service) bool {
	return service.Spec.ExternalTrafficPolicy == corev1.ServiceExternalTrafficPolicyLocal
}

// eligible returns the nodes that can take a Service's traffic of one family.
func (s state) eligible(service *corev1.Service, family corev1.IPFamily) (nodes []node) {
	var endpoints map[string]bool
	if isLocal(service) {
		endpoints = s.endpoints(service, family)
	}
	for _, n := range s.nodes {
		if n.usable && (!isLocal(service) || endpoints[n.name]) {
			nodes = append(nodes, n)
		}
	}
	return nodes
}

// onlyBehindNAT reports a Service of the pool whose pods are all where no client reaches its address.
func (s state) onlyBehindNAT(service *corev1.Service, addresses []netip.Addr) *problem {
	for _, a := range addresses {
		if nodes := s.eligible(service, familyOf(a)); len(nodes) > 0 && !slices.ContainsFunc(nodes, func(n node) bool { return !n.behindNAT }) {
			return problemf("OnlyBehindNAT", "Only nodes behind NAT can announce %s, so only clients in their own network reach it: "+
				"use externalTrafficPolicy Cluster, or run a pod on a node in the address's subnet", a)
		}
	}
	return nil
}

// bounded returns at most maxNodes nodes. It keeps those that are in use, and fills up from a place
// that depends on the Service, so that Services spread over the cluster.
func bounded(service *corev1.Service, nodes []node, inUse func(node) bool) (chosen []node) {
	if len(nodes) <= maxNodes {
		return nodes
	}
	start := int(crc32.ChecksumIEEE([]byte(nameOf(service).String())) % uint32(len(nodes)))
	for _, used := range []bool{true, false} {
		for i := 0; i < len(nodes) && len(chosen) < maxNodes; i++ {
			if n := nodes[(start+i)%len(nodes)]; inUse(n) == used {
				chosen = append(chosen, n)
			}
		}
	}
	return chosen
}

// portHolders maps the ports on the nodes' addresses, or on one of the pool, to the Services that
// have them.
type portHolders map[port]*corev1.Service

// heldPorts reads the holders from the statuses. A port that is only in a Service's spec is not its
// own yet, so an edit cannot take one from another Service.
func heldPorts(services []*corev1.Service) portHolders {
	holders := portHolders{}
	for _, service := range services {
		if len(ownAddresses(service)) > 0 {
			holders.addListed(service)
		}
	}
	return holders
}

// addListed gives a Service the free ports that its status lists. Another controller's status
// stands for all ports of the spec.
func (holders portHolders) addListed(service *corev1.Service) {
	for _, p := range portsOf(service) {
		listed := slices.ContainsFunc(service.Status.LoadBalancer.Ingress[0].Ports, func(status corev1.PortStatus) bool {
			return p == port{status.Port, status.Protocol}
		})
		if (listed || addresspool.ForeignStatus(service)) && holders[p] == nil {
			holders[p] = service
		}
	}
}

func portsOf(service *corev1.Service) (ports []port) {
	for _, p := range service.Spec.Ports {
		ports = append(ports, port{p.Port, p.Protocol})
	}
	return ports
}

// refusal returns why a Service cannot have a port of the nodes, or nil.
func (s state) refusal(service *corev1.Service, p port, holders portHolders) *problem {
	const remedy = "choose another port, or an address from the pool"
	// While the settings are unknown, so is whether they allowed a port that the Service has.
	if user := s.cluster.userOf(p, s.settings); user != "" && (s.settings.known() || holders[p] != service) {
		return problemf("PortReserved", "Port %s of the nodes is reserved for %s: %s", p, user, remedy)
	}
	if holder := holders[p]; holder != nil && holder != service {
		return problemf("PortInUse", "Port %s of the nodes is used by Service %s: %s", p, nameOf(holder), remedy)
	}
	return nil
}

// assignNodes gives a Service the nodes' addresses if it can have all its ports there. One that
// works already goes on without the ports that it cannot have. hasNodes says that its status lists
// nodes already.
func (s state) assignNodes(service *corev1.Service, holders portHolders, hasNodes bool) outcome {
	o := outcome{source: fromNodes}
	var granted []port
	for _, p := range portsOf(service) {
		if refusal := s.refusal(service, p, holders); refusal != nil {
			o.refused, o.problem = append(o.refused, p), cmp.Or(o.problem, refusal)
		} else {
			granted = append(granted, p)
		}
	}
	if o.problem != nil && !slices.ContainsFunc(granted, func(p port) bool { return holders[p] == service }) {
		return outcome{problem: o.problem}
	}
	listed := map[netip.Addr]bool{}
	for _, a := range statusAddresses(service) {
		listed[a] = hasNodes
	}
	for _, family := range service.Spec.IPFamilies {
		nodes := slices.DeleteFunc(s.eligible(service, family), func(n node) bool { return !n.address(family).IsValid() })
		inUse := func(n node) bool { return listed[n.address(family)] }
		if len(nodes) == 0 {
			o.problem = noNodes(service, family)
			// An empty status would serve no client better, and would give the ports away.
			nodes = slices.DeleteFunc(slices.Clone(s.nodes), func(n node) bool { return !inUse(n) })
		}
		var addresses []netip.Addr
		for _, n := range bounded(service, nodes, inUse) {
			addresses = append(addresses, n.address(family))
		}
		slices.SortFunc(addresses, netip.Addr.Compare)
		o.addresses = append(o.addresses, slices.Compact(addresses)...)
	}
	if len(o.addresses) > 0 {
		for _, p := range granted {
			holders[p] = service
		}
	}
	return o
}

func noNodes(service *corev1.Service, family corev1.IPFamily) *problem {
	if isLocal(service) {
		return problemf("NoNodes", "No node can take %s traffic: with externalTrafficPolicy Local, it needs a ready endpoint of the Service", family)
	}
	return problemf("NoNodes", "No Ready node has an %s address and lacks the label %s", family, corev1.LabelNodeExcludeBalancers)
}
