// Package addresspool holds what the installer, the LoadBalancer controller and the nodes have to
// agree on: the syntax of an address pool, and the objects that describe it and its use.
//
// An administrator writes the pool into a ConfigMap. The controller records each address that it
// gives to a Service as an IPAddress object, and nodes announce those objects and nothing else.
package addresspool

import (
	"fmt"
	"iter"
	"net/netip"
	"slices"
	"strings"
	"unicode"

	corev1 "k8s.io/api/core/v1"
)

// The ConfigMap in kube-system with the settings, and its keys.
const (
	ConfigMap        = "xebec-load-balancer"
	AddressesKey     = "addresses"
	DefaultKey       = "default"
	ReservedPortsKey = "reservedPorts"
	TakeOverKey      = "takeOver"
	// These two are followed by the name of a pool.
	PoolPrefix       = "pool."
	NamespacesPrefix = "namespaces."
)

const (
	// Manager is the value of the managed-by label of the IPAddress objects from the pool.
	Manager = "load-balancer.xebec.io"
	// AnnouncersAnnotation on such an object names the nodes that may announce it, separated by
	// commas. Without the annotation, all may.
	AnnouncersAnnotation = "xebec.io/announcers"
	// ShareAnnotation on a Service lists the namespaces that may share its address, or is "*".
	ShareAnnotation = "xebec.io/share-address-with"
	// PreferredAnnotation on a Service lists addresses that it gets if they are free.
	PreferredAnnotation = "xebec.io/load-balancer-preferred-ips"
)

// OnLoopback, with the value "true" on a Service in kube-system, makes a node that has the Service's
// address and one of its pods serve it at 127.0.0.1 too.
const OnLoopback = "xebec.io/load-balancer-on-loopback"

// Pool is a list of address ranges.
type Pool []Range

// Range holds the addresses from First to Last, inclusive.
type Range struct{ First, Last netip.Addr }

// Parse reads addresses, CIDRs and ranges (FIRST-LAST), separated by commas or white space. None may
// overlap the cluster's own ranges, those of pods and Services.
func Parse(text string, cluster ...netip.Prefix) (Pool, error) {
	var pool Pool
	for _, item := range Fields(text) {
		r, ok := parseRange(item)
		if !ok {
			return nil, fmt.Errorf("%.100q is not an address, a CIDR or a range such as 192.0.2.10-192.0.2.19", item)
		}
		if !r.First.IsGlobalUnicast() || !r.Last.IsGlobalUnicast() {
			return nil, fmt.Errorf("%s has addresses that no host can have: use unicast addresses of the nodes' subnet", item)
		}
		for _, p := range cluster {
			if p.IsValid() && (p.Contains(r.First) || r.contains(p.Masked().Addr())) {
				return nil, fmt.Errorf("%s overlaps %s, a range of pods or Services: use addresses of the nodes' subnet", item, p)
			}
		}
		pool = append(pool, r)
	}
	return pool, nil
}

// Fields splits a list at commas and white space.
func Fields(text string) []string {
	return strings.FieldsFunc(text, func(r rune) bool { return r == ',' || unicode.IsSpace(r) })
}

func parseRange(text string) (Range, bool) {
	if p, err := netip.ParsePrefix(text); err == nil {
		last := p.Addr().AsSlice()
		for bit := p.Bits(); bit < 8*len(last); bit++ {
			last[bit/8] |= 0x80 >> (bit % 8)
		}
		r := Range{First: p.Masked().Addr()}
		r.Last, _ = netip.AddrFromSlice(last)
		// 192.0.2.240/24 is more likely a typing error than a claim to the whole subnet.
		return r, r.First == p.Addr() && !r.First.Is4In6()
	}
	from, to, isRange := strings.Cut(text, "-")
	if !isRange {
		to = from
	}
	first, _ := netip.ParseAddr(from)
	last, _ := netip.ParseAddr(to)
	plain := func(a netip.Addr) bool { return a.IsValid() && !a.Is4In6() && a.Zone() == "" }
	return Range{first, last}, plain(first) && plain(last) && first.Is4() == last.Is4() && !last.Less(first)
}

// String returns the pool in the form that Parse reads.
func (p Pool) String() string {
	var items []string
	for _, r := range p {
		item := r.First.String()
		if r.Last != r.First {
			item += "-" + r.Last.String()
		}
		items = append(items, item)
	}
	return strings.Join(items, ",")
}

func (r Range) contains(a netip.Addr) bool { return !a.Less(r.First) && !r.Last.Less(a) }

// Contains reports whether a is in the pool.
func (p Pool) Contains(a netip.Addr) bool {
	return slices.ContainsFunc(p, func(r Range) bool { return r.contains(a) })
}

// Has reports whether the pool has addresses of a family.
func (p Pool) Has(family corev1.IPFamily) bool {
	ipv4 := family == corev1.IPv4Protocol
	return slices.ContainsFunc(p, func(r Range) bool { return r.First.Is4() == ipv4 })
}

// All yields the addresses of one family in order. It skips those that usually stand for a subnet
// or its broadcast: IPv4 addresses that end in .0 or .255, and the first of an IPv6 /64.
func (p Pool) All(family corev1.IPFamily) iter.Seq[netip.Addr] {
	ipv4 := family == corev1.IPv4Protocol
	return func(yield func(netip.Addr) bool) {
		for _, r := range p {
			for a := r.First; a.Is4() == ipv4 && r.contains(a); a = a.Next() {
				b := a.As16()
				if ipv4 && (b[15] == 0 || b[15] == 255) || !ipv4 && [8]byte(b[8:]) == [8]byte{} {
					continue
				}
				if !yield(a) {
					return
				}
			}
		}
	}
}
