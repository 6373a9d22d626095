package registry

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/fnv"
	"math"
	"net/netip"
	"slices"
	"strconv"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/validation/field"
)

// PortRange is a range of ports, both ends included.
type PortRange struct {
	First, Last uint16
}

func (r PortRange) String() string { return fmt.Sprintf("%d-%d", r.First, r.Last) }

// serviceAllocator allocates the cluster IPs and node ports of Services.
//
// An IP or port is held by a claim, a key that is written in the same transaction as the Service.
// The result depends only on the Service's identity and on what is taken, so concurrently created
// Services start their search at different offsets.
type serviceAllocator struct {
	addresses netip.Prefix
	ports     PortRange
}

const (
	addressClaim = "claims/serviceips/"
	portClaim    = "claims/servicenodeports/"
)

func serviceClaims(svc *corev1.Service) (claims []string) {
	if hasClusterIP(&svc.Spec) {
		for _, ip := range svc.Spec.ClusterIPs {
			if ip != corev1.ClusterIPNone && ip != "" {
				claims = append(claims, addressClaim+ip)
			}
		}
	}
	for _, p := range svc.Spec.Ports {
		// TCP and UDP may share a number within one service.
		if claim := portClaimOf(p.NodePort); p.NodePort != 0 && !slices.Contains(claims, claim) {
			claims = append(claims, claim)
		}
	}
	if svc.Spec.HealthCheckNodePort != 0 {
		claims = append(claims, portClaimOf(svc.Spec.HealthCheckNodePort))
	}
	return claims
}

func portClaimOf(port int32) string { return portClaim + strconv.Itoa(int(port)) }

// allocate allocates the IPs and ports that a Service needs but does not specify, and checks those
// that it does specify.
func (p serviceAllocator) allocate(obj, old Object, taken func(claim string) bool) *field.Error {
	svc := obj.(*corev1.Service)
	a := allocation{allocator: p, taken: taken, own: map[string]bool{}, start: startOffset(svc)}
	if before, ok := old.(*corev1.Service); ok && before != nil {
		for _, claim := range serviceClaims(before) {
			a.own[claim] = true
		}
	}
	if err := p.checkFamilies(svc); err != nil {
		return err
	}
	if err := a.clusterIP(&svc.Spec); err != nil {
		return err
	}
	return a.nodePorts(&svc.Spec)
}

// allocation is the state of the allocation for one Service.
type allocation struct {
	allocator serviceAllocator
	taken     func(claim string) bool
	own       map[string]bool // claims that the Service already holds
	start     uint64
}

func (a *allocation) free(claim string) bool { return a.own[claim] || !a.taken(claim) }

func (a *allocation) clusterIP(spec *corev1.ServiceSpec) *field.Error {
	if !hasClusterIP(spec) || spec.ClusterIP == corev1.ClusterIPNone {
		return nil
	}
	path := field.NewPath("spec", "clusterIPs")
	if len(spec.ClusterIPs) == 0 {
		ip, ok := a.freeAddress()
		if !ok {
			return field.InternalError(path, errors.New("failed to allocate a serviceIP: range is full"))
		}
		spec.ClusterIP, spec.ClusterIPs = ip.String(), []string{ip.String()}
		return nil
	}
	for _, text := range spec.ClusterIPs {
		ip, err := netip.ParseAddr(text)
		if err != nil {
			return field.Invalid(path, spec.ClusterIPs, err.Error())
		}
		claim, reason := addressClaim+text, ""
		switch {
		case a.own[claim]:
		case !a.allocator.addresses.Contains(ip):
			reason = "the provided network does not match the current range"
		case ip == a.allocator.addresses.Masked().Addr() || ip == a.allocator.broadcast():
			reason = fmt.Sprintf("the provided IP (%v) is not in the valid range. The range of valid IPs is %v", ip, a.allocator.addresses)
		case a.taken(claim):
			reason = "provided IP is already allocated"
		}
		if reason != "" {
			return field.Invalid(path, spec.ClusterIPs, fmt.Sprintf("failed to allocate IP %v: %s", text, reason))
		}
	}
	return nil
}

func (a *allocation) freeAddress() (netip.Addr, bool) {
	size := a.allocator.size()
	// Skip the network address and, for IPv4, the broadcast address.
	first, count := uint64(1), size-1
	if a.allocator.addresses.Addr().Is4() {
		count = max(size, 2) - 2
	}
	place, ok := search(count, staticBand(count, 16, 256), a.start, func(place uint64) bool {
		return a.free(addressClaim + a.allocator.address(first+place).String())
	})
	return a.allocator.address(first + place), ok
}

func (a *allocation) nodePorts(spec *corev1.ServiceSpec) *field.Error {
	byPort := map[int32]int32{} // TCP and UDP on the same port of the service share a node port.
	for i := range spec.Ports {
		port := &spec.Ports[i]
		if port.NodePort == 0 {
			continue
		}
		if reason := a.portError(port.NodePort); reason != "" {
			return field.Invalid(field.NewPath("spec", "ports").Index(i).Child("nodePort"), port.NodePort, reason)
		}
		a.own[portClaimOf(port.NodePort)] = true
		byPort[port.Port] = port.NodePort
	}
	if hasNodePorts(spec) {
		for i := range spec.Ports {
			port := &spec.Ports[i]
			if port.NodePort != 0 {
				continue
			}
			if shared := byPort[port.Port]; shared != 0 {
				port.NodePort = shared
				continue
			}
			var err *field.Error
			if port.NodePort, err = a.freePort(field.NewPath("spec", "ports").Index(i).Child("nodePort")); err != nil {
				return err
			}
			byPort[port.Port] = port.NodePort
		}
	}
	if !hasHealthPort(spec) {
		return nil
	}
	path := field.NewPath("spec", "healthCheckNodePort")
	if spec.HealthCheckNodePort != 0 {
		if reason := a.portError(spec.HealthCheckNodePort); reason != "" {
			return field.Invalid(path, spec.HealthCheckNodePort, reason)
		}
		return nil
	}
	var err *field.Error
	spec.HealthCheckNodePort, err = a.freePort(path)
	return err
}

// portError returns why a Service cannot have a node port that it specifies, or "".
func (a *allocation) portError(port int32) string {
	r := a.allocator.ports
	switch {
	case a.own[portClaimOf(port)]:
		return ""
	case port < int32(r.First) || port > int32(r.Last):
		return fmt.Sprintf("provided port is not in the valid range. The range of valid ports is %v", r)
	case a.taken(portClaimOf(port)):
		return "provided port is already allocated"
	}
	return ""
}

func (a *allocation) freePort(path *field.Path) (int32, *field.Error) {
	r := a.allocator.ports
	count := uint64(r.Last-r.First) + 1
	place, ok := search(count, staticBand(count, 32, 128), a.start, func(place uint64) bool {
		claim := portClaimOf(int32(r.First) + int32(place))
		return !a.own[claim] && !a.taken(claim)
	})
	if !ok {
		return 0, field.InternalError(path, errors.New("failed to allocate a nodePort: range is full"))
	}
	port := int32(r.First) + int32(place)
	a.own[portClaimOf(port)] = true
	return port, nil
}

// search finds a free offset below count, beginning at start. It tries the first low offsets last,
// because Kubernetes reserves that static band for manually chosen values.
func search(count, low, start uint64, free func(place uint64) bool) (uint64, bool) {
	for _, band := range [][2]uint64{{low, count}, {0, low}} {
		size := band[1] - band[0]
		for i := range size {
			if place := band[0] + (start%size+i)%size; free(place) {
				return place, true
			}
		}
	}
	return 0, false
}

// staticBand returns the size of the static band: count/share, but at least 16 and at most most.
func staticBand(count, share, most uint64) uint64 {
	if count <= 16 {
		return 0
	}
	return min(max(16, count/share), most)
}

// startOffset hashes a Service's identity, to spread Services over the ranges.
func startOffset(svc *corev1.Service) uint64 {
	h := fnv.New64a()
	h.Write([]byte(svc.Namespace + "/" + svc.Name + "/" + string(svc.UID)))
	return h.Sum64()
}

// size is the number of addresses in the range, of which at most 2^32 are used.
func (p serviceAllocator) size() uint64 {
	bits := p.addresses.Addr().BitLen() - p.addresses.Bits()
	return min(uint64(1)<<min(bits, 32), math.MaxUint32)
}

// address returns the address at an offset in the range.
func (p serviceAllocator) address(place uint64) netip.Addr {
	base := p.addresses.Masked().Addr()
	if base.Is4() {
		bytes := base.As4()
		binary.BigEndian.PutUint32(bytes[:], binary.BigEndian.Uint32(bytes[:])+uint32(place))
		return netip.AddrFrom4(bytes)
	}
	bytes := base.As16()
	binary.BigEndian.PutUint64(bytes[8:], binary.BigEndian.Uint64(bytes[8:])+place)
	return netip.AddrFrom16(bytes)
}

// broadcast returns the last address of an IPv4 range, and the zero Addr for IPv6.
func (p serviceAllocator) broadcast() netip.Addr {
	if !p.addresses.Addr().Is4() {
		return netip.Addr{}
	}
	return p.address(p.size() - 1)
}

func (p serviceAllocator) family() corev1.IPFamily { return familyOf(p.addresses.Addr()) }

func familyOf(ip netip.Addr) corev1.IPFamily {
	if ip.Is4() {
		return corev1.IPv4Protocol
	}
	return corev1.IPv6Protocol
}

// fillFamilies infers the IP families of a Service that does not specify them. A headless Service
// without a selector may have endpoints of both families, whatever the cluster's range is. Other
// Services have the families of their cluster IPs.
func (p serviceAllocator) fillFamilies(svc, old *corev1.Service) {
	spec := &svc.Spec
	if !hasClusterIP(spec) {
		return
	}
	anyEndpoints := spec.ClusterIP == corev1.ClusterIPNone && len(spec.Selector) == 0
	if spec.IPFamilyPolicy == nil {
		switch {
		case old != nil && old.Spec.IPFamilyPolicy != nil:
			spec.IPFamilyPolicy = old.Spec.IPFamilyPolicy
		case anyEndpoints:
			spec.IPFamilyPolicy = new(corev1.IPFamilyPolicyRequireDualStack)
		default:
			spec.IPFamilyPolicy = new(corev1.IPFamilyPolicySingleStack)
		}
	}
	single := *spec.IPFamilyPolicy == corev1.IPFamilyPolicySingleStack
	if single && old != nil && len(spec.IPFamilies) > 1 && slices.Equal(spec.IPFamilies, old.Spec.IPFamilies) {
		spec.IPFamilies = spec.IPFamilies[:1]
	}
	for i, text := range spec.ClusterIPs {
		if ip, err := netip.ParseAddr(text); err == nil && i >= len(spec.IPFamilies) {
			spec.IPFamilies = append(spec.IPFamilies, familyOf(ip))
		}
	}
	if len(spec.IPFamilies) == 0 {
		spec.IPFamilies = []corev1.IPFamily{p.family()}
	}
	if anyEndpoints && !single && len(spec.IPFamilies) == 1 {
		other := corev1.IPv6Protocol
		if spec.IPFamilies[0] == corev1.IPv6Protocol {
			other = corev1.IPv4Protocol
		}
		spec.IPFamilies = append(spec.IPFamilies, other)
	}
}

// checkFamilies rejects IP families for which the cluster has no range.
func (p serviceAllocator) checkFamilies(svc *corev1.Service) *field.Error {
	spec := &svc.Spec
	if !hasClusterIP(spec) || spec.ClusterIP == corev1.ClusterIPNone && len(spec.Selector) == 0 {
		return nil
	}
	if policy := spec.IPFamilyPolicy; policy != nil && *policy == corev1.IPFamilyPolicyRequireDualStack {
		return field.Invalid(field.NewPath("spec", "ipFamilyPolicy"), *policy, "this cluster is not configured for dual-stack services")
	}
	for i, family := range spec.IPFamilies {
		if family != p.family() {
			return field.Invalid(field.NewPath("spec", "ipFamilies").Index(i), family, "not configured on this cluster")
		}
	}
	return nil
}
