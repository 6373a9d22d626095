package nft

import (
	"encoding/binary"
	"net/netip"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"

	"github.com/xebec-io/xebec/proxy/rules"
)

// protocols maps Service protocols to IP protocol numbers.
var protocols = map[corev1.Protocol]byte{corev1.ProtocolTCP: unix.IPPROTO_TCP, corev1.ProtocolUDP: unix.IPPROTO_UDP, corev1.ProtocolSCTP: unix.IPPROTO_SCTP}

// frontendKey encodes the concatenation "address . protocol . port", with 4 bytes for each part.
func frontendKey(f rules.Frontend) []byte {
	address := f.Address.As4()
	key := append(address[:], protocols[f.Protocol], 0, 0, 0)
	return append(binary.BigEndian.AppendUint16(key, f.Port), 0, 0)
}

// endpointValue encodes the concatenation "address . port".
func endpointValue(a netip.AddrPort) []byte {
	address := a.Addr().As4()
	return append(binary.BigEndian.AppendUint16(address[:], a.Port()), 0, 0)
}

// endpointElements returns a frontend's entries in the endpoints map, keyed by frontend and index.
func endpointElements(f rules.Frontend, list []netip.AddrPort) []nftables.SetElement {
	elements := make([]nftables.SetElement, len(list))
	for i, a := range list {
		elements[i] = nftables.SetElement{Key: binary.NativeEndian.AppendUint32(frontendKey(f), uint32(i)), Val: endpointValue(a)}
	}
	return elements
}

func serviceElement(f rules.Frontend, c choice) nftables.SetElement {
	return nftables.SetElement{Key: frontendKey(f), VerdictData: &expr.Verdict{Kind: expr.VerdictGoto, Chain: c.chain()}}
}

func hairpinElement(a netip.Addr) nftables.SetElement {
	b := a.As4()
	return nftables.SetElement{Key: append(b[:], b[:]...)}
}

// parseAffinity decodes the frontend and the assigned endpoint from a session affinity entry.
func parseAffinity(e nftables.SetElement) (rules.Frontend, netip.AddrPort, bool) {
	if len(e.Key) < 16 || len(e.Val) < 6 {
		return rules.Frontend{}, netip.AddrPort{}, false
	}
	f := rules.Frontend{Address: netip.AddrFrom4([4]byte(e.Key[4:8])), Port: binary.BigEndian.Uint16(e.Key[12:])}
	for name, number := range protocols {
		if number == e.Key[8] {
			f.Protocol = name
		}
	}
	return f, netip.AddrPortFrom(netip.AddrFrom4([4]byte(e.Val[:4])), binary.BigEndian.Uint16(e.Val[4:])), f.Protocol != ""
}

func equal(a, b rules.Target) bool {
	return a.Affinity == b.Affinity && a.Masquerade == b.Masquerade && slices.Equal(a.Endpoints, b.Endpoints)
}

// addresses returns the IP addresses of all endpoints in the table.
func addresses(t rules.Table) map[netip.Addr]bool {
	all := map[netip.Addr]bool{}
	for _, target := range t {
		for _, e := range target.Endpoints {
			all[e.Addr()] = true
		}
	}
	return all
}

// missing returns the elements of a that are not in b.
func missing(a, b []netip.AddrPort) []netip.AddrPort {
	var list []netip.AddrPort
	for _, e := range a {
		if !slices.Contains(b, e) {
			list = append(list, e)
		}
	}
	return list
}
