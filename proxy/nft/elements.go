package nft

import (
	"encoding/binary"
	"net/netip"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/xebec-io/xebec/internal/linux/nft"
	"github.com/xebec-io/xebec/proxy/rules"
)

// element is an element of a set or map in the kernel's encoding, in which each part of a
// concatenation is padded to 4 bytes.
type element struct {
	set        *nftables.Set
	key, value string // The value of a verdict map is the name of a chain.
}

func (e element) encode() nftables.SetElement {
	if e.set.DataType == nftables.TypeVerdict {
		return nftables.SetElement{Key: []byte(e.key), VerdictData: &expr.Verdict{Kind: expr.VerdictJump, Chain: e.value}}
	}
	return nftables.SetElement{Key: []byte(e.key), Val: []byte(e.value)}
}

func addressKey(a netip.Addr) string { return string(a.AsSlice()) }

func portKey(port uint16) string { return string([]byte{byte(port >> 8), byte(port), 0, 0}) }

func numberKey(n uint32) string { return string(binary.NativeEndian.AppendUint32(nil, n)) }

// frontendKey encodes "address . protocol . port".
func frontendKey(f rules.Frontend) string {
	return addressKey(f.Address) + string([]byte{nft.Protocols[f.Protocol], 0, 0, 0}) + portKey(f.Port)
}

// endpointValue encodes "address . port".
func endpointValue(a netip.AddrPort) string { return addressKey(a.Addr()) + portKey(a.Port()) }

// keyRegister is the first register of a lookup's key. Each register holds 4 bytes.
const keyRegister = unix.NFT_REG32_00

// words is how many registers an address takes.
func (f family) words() uint32 { return f.Address.Bytes / 4 }

// dataRegister is where an endpoint goes. It comes after the key of an affinity and its padding.
func (f family) dataRegister() uint32 { return keyRegister + 2*f.words() + 3 }

// loadFrontend loads the packet's destination address, protocol and port into the registers from at
// on, and with anyAddress the unspecified address instead.
func (f family) loadFrontend(at uint32, anyAddress bool) []expr.Any {
	address := f.Destination().Load(at)
	if anyAddress {
		address = zero(at, f.words())
	}
	return []expr.Any{
		address,
		&expr.Meta{Key: expr.MetaKeyL4PROTO, Register: at + f.words()},
		&expr.Payload{DestRegister: at + f.words() + 1, Base: expr.PayloadBaseTransportHeader, Offset: 2, Len: 2},
	}
}

// frontendIn matches if the packet's frontend is in a set.
func (f family) frontendIn(s *nftables.Set, anyAddress bool) []expr.Any {
	return append(f.loadFrontend(keyRegister, anyAddress), contains(s)...)
}

// contains matches if the set has the key.
func contains(s *nftables.Set) []expr.Any {
	return []expr.Any{&expr.Lookup{SourceRegister: keyRegister, SetName: s.Name, SetID: s.ID}}
}

// lookUp matches if the map has the key, and loads its value into the registers from to on.
func lookUp(s *nftables.Set, to uint32) []expr.Any {
	return []expr.Any{&expr.Lookup{SourceRegister: keyRegister, SetName: s.Name, SetID: s.ID, DestRegister: to, IsDestRegSet: true}}
}

func zero(at, words uint32) expr.Any {
	return &expr.Immediate{Register: at, Data: make([]byte, 4*words)}
}
