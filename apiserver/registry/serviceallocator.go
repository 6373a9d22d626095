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

	"github.com/xebec-io/xebec/internal/dualstack"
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
	addresses dualstack.Ranges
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
	before, _ := old.(*corev1.Service)
	if before != nil {
		for _, claim := range serviceClaims(before) {
			a.own[claim] = true
		}
	}
	if err := p.checkFamilies(svc, before); err != nil {
		return err
	}
	if err := a.clusterIPs(&svc.Spec); err != nil {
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

// clusterIPs checks the addresses that the Service specifies, and allocates one for each further
// family.
func (a *allocation) clusterIPs(spec *corev1.ServiceSpec) *field.Error {
	if !hasClusterIP(spec) || spec.ClusterIP == corev1.ClusterIPNone {
		return nil
	}
	path := field.NewPath("spec", "clusterIPs")
	for _, text := range spec.ClusterIPs {
		ip, err := netip.ParseAddr(text)
		if err != nil {
			return field.Invalid(path, spec.ClusterIPs, err.Error())
		}
		pool, claim, reason := a.allocator.pool(familyOf(ip)), addressClaim+text, ""
		switch {
		case a.own[claim]:
		case !pool.Contains(ip):
			reason = "the provided network does not match the current range"
		case ip == pool.Masked().Addr() || ip == pool.broadcast():
			reason = fmt.Sprintf("the provided IP (%v) is not in the valid range. The range of valid IPs is %v", ip, pool)
		case a.taken(claim):
			reason = "provided IP is already allocated"
		}
		if reason != "" {
			return field.Invalid(path, spec.ClusterIPs, fmt.Sprintf("failed to allocate IP %v: %s", text, reason))
		}
	}
	for i := len(spec.ClusterIPs); i < len(spec.IPFamilies); i++ {
		ip, ok := a.freeAddress(a.allocator.pool(spec.IPFamilies[i]))
		if !ok {
			return field.InternalError(path, errors.New("failed to allocate a serviceIP: range is full"))
		}
		// The slice may be shared with the stored Service.
		spec.ClusterIPs = append(slices.Clip(spec.ClusterIPs), ip.String())
		spec.ClusterIP = spec.ClusterIPs[0]
	}
	return nil
}

func (a *allocation) freeAddress(pool addressPool) (netip.Addr, bool) {
	size := pool.size()
	// Skip the network address and, for IPv4, the broadcast address.
	first, count := uint64(1), size-1
	if pool.Addr().Is4() {
		count = max(size, 2) - 2
	}
	place, ok := search(count, staticBand(count, 16, 256), a.start, func(place uint64) bool {
		return a.free(addressClaim + pool.address(first+place).String())
	})
	return pool.address(first + place), ok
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

// addressPool is the range of one IP family. It is not valid if the cluster lacks the family.
type addressPool struct{ netip.Prefix }

func (p serviceAllocator) pool(f corev1.IPFamily) addressPool {
	return addressPool{p.addresses.Of(dualstack.Family(f))}
}

// size is the number of addresses in the range, of which at most 2^32 are used.
func (p addressPool) size() uint64 {
	bits := p.Addr().BitLen() - p.Bits()
	return min(uint64(1)<<min(bits, 32), math.MaxUint32)
}

// address returns the address at an offset in the range.
func (p addressPool) address(place uint64) netip.Addr {
	base := p.Masked().Addr()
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
func (p addressPool) broadcast() netip.Addr {
	if !p.Addr().Is4() {
		return netip.Addr{}
	}
	return p.address(p.size() - 1)
}
