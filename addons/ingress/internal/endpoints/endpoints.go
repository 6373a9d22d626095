// Package endpoints keeps the addresses behind each port of each Service. It is apart from the route
// table, so that a pod's coming and going costs no translation.
package endpoints

import (
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"

	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/xebec-io/xebec/addons/ingress/internal/table"
)

// Set has the usable addresses of one port, as host:port in sorted order.
type Set struct {
	Addresses []string
	turn      atomic.Uint32
}

// Next returns the index of the address whose turn it is. The set must not be empty.
func (s *Set) Next() int { return int(s.turn.Add(1) % uint32(len(s.Addresses))) }

// Index is safe for concurrent use.
type Index struct {
	mu       sync.RWMutex
	services map[types.NamespacedName]*service
	owners   map[types.NamespacedName]string // the Service of each slice
}

type service struct {
	endpoints []endpoint
	ports     []port
}

type port struct {
	name string
	set  *Set
}

type endpoint struct {
	slice, port, address string
	// Only the endpoints of a port's best tier are used: ready before terminating, and IPv4 before
	// IPv6, since a pod with both would count twice.
	tier int
}

// New returns an empty index.
func New() *Index {
	return &Index{services: map[types.NamespacedName]*service{}, owners: map[types.NamespacedName]string{}}
}

// Lookup returns the addresses of a port, or nil if it has none.
func (x *Index) Lookup(s table.Service) *Set {
	x.mu.RLock()
	defer x.mu.RUnlock()
	if found := x.services[types.NamespacedName{Namespace: s.Namespace, Name: s.Name}]; found != nil {
		for _, p := range found.ports {
			if p.name == s.Port {
				return p.set
			}
		}
	}
	return nil
}

// Update stores a slice, or removes it if it is nil.
func (x *Index) Update(name types.NamespacedName, slice *discoveryv1.EndpointSlice) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if owner, ok := x.owners[name]; ok {
		delete(x.owners, name)
		x.replace(types.NamespacedName{Namespace: name.Namespace, Name: owner}, name.Name, nil)
	}
	if slice != nil && slice.Labels[discoveryv1.LabelServiceName] != "" {
		x.owners[name] = slice.Labels[discoveryv1.LabelServiceName]
		x.replace(types.NamespacedName{Namespace: name.Namespace, Name: x.owners[name]}, name.Name, endpointsOf(slice))
	}
}

func (x *Index) replace(name types.NamespacedName, slice string, list []endpoint) {
	if old := x.services[name]; old != nil {
		list = append(slices.DeleteFunc(old.endpoints, func(e endpoint) bool { return e.slice == slice }), list...)
	}
	if len(list) == 0 {
		delete(x.services, name)
		return
	}
	s := &service{endpoints: list}
	best := map[string]int{}
	for _, e := range list {
		best[e.port] = max(best[e.port], e.tier)
	}
	for name, tier := range best {
		set := &Set{}
		for _, e := range list {
			if e.port == name && e.tier == tier {
				set.Addresses = append(set.Addresses, e.address)
			}
		}
		slices.Sort(set.Addresses)
		set.Addresses = slices.Compact(set.Addresses)
		s.ports = append(s.ports, port{name, set})
	}
	x.services[name] = s
}

func endpointsOf(slice *discoveryv1.EndpointSlice) (list []endpoint) {
	for _, e := range slice.Endpoints {
		ready := e.Conditions.Ready == nil || *e.Conditions.Ready
		if len(e.Addresses) == 0 || !ready && (e.Conditions.Serving == nil || !*e.Conditions.Serving) {
			continue
		}
		// A slice of type FQDN is not validated, and could name the proxy's own loopback address.
		ip, err := netip.ParseAddr(e.Addresses[0])
		if err != nil || slice.AddressType == discoveryv1.AddressTypeFQDN {
			continue
		}
		tier := 0
		if ready {
			tier += 2
		}
		if ip.Is4() {
			tier++
		}
		for _, p := range slice.Ports {
			if p.Port != nil && p.Name != nil {
				list = append(list, endpoint{slice.Name, *p.Name, netip.AddrPortFrom(ip, uint16(*p.Port)).String(), tier})
			}
		}
	}
	return list
}
