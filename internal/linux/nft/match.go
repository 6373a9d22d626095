// Package nft writes nftables tables in a [Transaction], and watches them as a [Table]. Most of its
// functions return the expressions of one match, and a rule is their concatenation.
package nft

import (
	"net"
	"net/netip"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"
)

const register = unix.NFT_REG_1

// Family is an IP version.
type Family struct {
	Protocol            byte // NFPROTO_*
	Address             nftables.SetDatatype
	source, destination uint32 // offsets in the header
}

// The families.
var (
	IPv4 = Family{unix.NFPROTO_IPV4, nftables.TypeIPAddr, 12, 16}
	IPv6 = Family{unix.NFPROTO_IPV6, nftables.TypeIP6Addr, 8, 24}
)

// Has reports whether an address is of the family.
func (f Family) Has(a netip.Addr) bool { return uint32(a.BitLen()) == 8*f.Address.Bytes }

// Match matches the packets of the family, in a table for both.
func (f Family) Match() []expr.Any {
	return []expr.Any{&expr.Meta{Key: expr.MetaKeyNFPROTO, Register: register}, equals([]byte{f.Protocol})}
}

// Field is one of the two addresses in an IP header.
type Field struct{ offset, length uint32 }

// Source returns the field of the source address.
func (f Family) Source() Field { return Field{f.source, f.Address.Bytes} }

// Destination returns the field of the destination address.
func (f Family) Destination() Field { return Field{f.destination, f.Address.Bytes} }

// Load copies the field into a register.
func (f Field) Load(to uint32) expr.Any {
	return &expr.Payload{DestRegister: to, Base: expr.PayloadBaseNetworkHeader, Offset: f.offset, Len: f.length}
}

// Within matches if the address is in the prefix.
func (f Field) Within(p netip.Prefix) []expr.Any { return f.comparePrefix(p, expr.CmpOpEq) }

// Outside matches if the address is not in the prefix.
func (f Field) Outside(p netip.Prefix) []expr.Any { return f.comparePrefix(p, expr.CmpOpNeq) }

func (f Field) comparePrefix(p netip.Prefix, op expr.CmpOp) []expr.Any {
	return []expr.Any{
		f.Load(register), mask(net.CIDRMask(p.Bits(), p.Addr().BitLen())),
		&expr.Cmp{Op: op, Register: register, Data: p.Masked().Addr().AsSlice()},
	}
}

// In matches if the address is in the set.
func (f Field) In(s *nftables.Set) []expr.Any {
	return []expr.Any{f.Load(register), &expr.Lookup{SourceRegister: register, SetName: s.Name, SetID: s.ID}}
}

// From matches the packets that came in by an interface, which need not exist yet.
func From(name string) []expr.Any { return interfaceName(expr.MetaKeyIIFNAME, name) }

// To matches the packets that leave by an interface, which need not exist yet.
func To(name string) []expr.Any { return interfaceName(expr.MetaKeyOIFNAME, name) }

func interfaceName(key expr.MetaKey, name string) []expr.Any {
	padded := make([]byte, unix.IFNAMSIZ)
	copy(padded, name)
	return []expr.Any{&expr.Meta{Key: key, Register: register}, equals(padded)}
}

// Not inverts a match that is a single comparison, such as [To] or [Established].
func Not(match []expr.Any) []expr.Any {
	last := len(match) - 1
	c := *match[last].(*expr.Cmp)
	c.Op = map[expr.CmpOp]expr.CmpOp{expr.CmpOpEq: expr.CmpOpNeq, expr.CmpOpNeq: expr.CmpOpEq}[c.Op]
	return append(match[:last:last], &c)
}

// Group matches the group of an interface. The key says which of the two.
func Group(key expr.MetaKey, group uint32) []expr.Any {
	return []expr.Any{&expr.Meta{Key: key, Register: register}, equals(binaryutil.NativeEndian.PutUint32(group))}
}

// Protocols has the numbers of the API's transport protocols.
var Protocols = map[corev1.Protocol]byte{corev1.ProtocolTCP: unix.IPPROTO_TCP, corev1.ProtocolUDP: unix.IPPROTO_UDP, corev1.ProtocolSCTP: unix.IPPROTO_SCTP}

// Protocol matches a transport protocol.
func Protocol(number byte) []expr.Any {
	return []expr.Any{&expr.Meta{Key: expr.MetaKeyL4PROTO, Register: register}, equals([]byte{number})}
}

// Ports matches a range of destination ports. A match of the protocol must come first.
func Ports(first, last uint16) []expr.Any {
	return transportRange(2, binaryutil.BigEndian.PutUint16(first), binaryutil.BigEndian.PutUint16(last))
}

// ICMPTypes matches a range of message types. A match of the protocol must come first.
func ICMPTypes(first, last byte) []expr.Any { return transportRange(0, []byte{first}, []byte{last}) }

func transportRange(offset uint32, first, last []byte) []expr.Any {
	return []expr.Any{
		&expr.Payload{DestRegister: register, Base: expr.PayloadBaseTransportHeader, Offset: offset, Len: uint32(len(first))},
		&expr.Range{Op: expr.CmpOpEq, Register: register, FromData: first, ToData: last},
	}
}

// Established matches the packets of connections that have seen a reply, and those related to one.
func Established() []expr.Any {
	return anyBit(&expr.Ct{Key: expr.CtKeySTATE, Register: register}, expr.CtStateBitESTABLISHED|expr.CtStateBitRELATED, expr.CmpOpNeq)
}

// ClampMSS lowers the segment size in TCP handshakes to what the routes in both directions carry.
func ClampMSS() []expr.Any {
	const flagsOffset, syn, mssOption = 13, 0x02, 2
	return append(Protocol(unix.IPPROTO_TCP),
		&expr.Payload{DestRegister: register, Base: expr.PayloadBaseTransportHeader, Offset: flagsOffset, Len: 1},
		mask([]byte{syn}), equals([]byte{syn}),
		&expr.Rt{Register: register, Key: expr.RtTCPMSS},
		&expr.Byteorder{SourceRegister: register, DestRegister: register, Op: expr.ByteorderHton, Len: 2, Size: 2},
		&expr.Exthdr{SourceRegister: register, Op: expr.ExthdrOpTcpopt, Type: mssOption, Offset: 2, Len: 2})
}

// Verdict ends a rule with accept, drop or return.
func Verdict(kind expr.VerdictKind) []expr.Any { return []expr.Any{&expr.Verdict{Kind: kind}} }

// Jump ends a rule with a jump to a chain.
func Jump(c *nftables.Chain) []expr.Any {
	return []expr.Any{&expr.Verdict{Kind: expr.VerdictJump, Chain: c.Name}}
}

func equals(data []byte) expr.Any { return &expr.Cmp{Op: expr.CmpOpEq, Register: register, Data: data} }

func mask(bits []byte) expr.Any {
	return &expr.Bitwise{SourceRegister: register, DestRegister: register, Len: uint32(len(bits)), Mask: bits, Xor: make([]byte, len(bits))}
}
