package nft

import (
	"fmt"
	"time"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"
)

// Each nftables register holds 4 bytes. A concatenated key occupies consecutive registers.
const (
	keyRegister  = unix.NFT_REG32_00 // 4 registers: the lookup key
	dataRegister = unix.NFT_REG32_04 // 2 registers: an endpoint's address and port
	workRegister = unix.NFT_REG32_08
)

// maxClients limits the size of the session affinity map, which grows with traffic.
const maxClients = 1 << 18

// choice identifies a load-balancing chain. All frontends with the same choice share one chain.
type choice struct {
	count    int // number of endpoints
	nodePort bool
	affinity time.Duration
}

func (c choice) chain() string {
	name := "pick"
	if c.nodePort {
		name += "-node"
	}
	if c.affinity > 0 {
		name += fmt.Sprintf("-sticky-%d", int64(c.affinity/time.Second))
	}
	return fmt.Sprintf("%s-%d", name, c.count)
}

// addSets adds the sets and maps to the transaction. Their keys are padded to whole registers.
func (k *Kernel) addSets() {
	concat := func(types ...nftables.SetDatatype) nftables.SetDatatype {
		t, err := nftables.ConcatSetType(types...)
		if err != nil {
			panic(err) // Too many types in one key is a programming error.
		}
		return t
	}
	address, protocol, port := nftables.TypeIPAddr, nftables.TypeInetProto, nftables.TypeInetService
	frontend, endpoint := concat(address, protocol, port), concat(address, port)

	k.services = &nftables.Set{Table: k.table, Name: "services", IsMap: true, KeyType: frontend, DataType: nftables.TypeVerdict}
	k.endpoints = &nftables.Set{Table: k.table, Name: "endpoints", IsMap: true, KeyType: concat(address, protocol, port, nftables.TypeMark), DataType: endpoint}
	k.affinity = &nftables.Set{
		Table: k.table, Name: affinityMap, IsMap: true, Dynamic: true, HasTimeout: true, Size: maxClients,
		KeyType: concat(address, address, protocol, port), DataType: endpoint,
	}
	k.masquerade = &nftables.Set{Table: k.table, Name: "masquerade", KeyType: frontend}
	k.hairpin = &nftables.Set{Table: k.table, Name: "hairpin", KeyType: concat(address, address)}
	for _, s := range []*nftables.Set{k.services, k.endpoints, k.affinity, k.masquerade, k.hairpin} {
		if err := k.conn.AddSet(s, nil); err != nil {
			panic(err) // An inconsistent set definition is a programming error.
		}
	}
}

// addBaseChains adds the static chains and rules to the transaction.
func (k *Kernel) addBaseChains() {
	dispatch := k.conn.AddChain(&nftables.Chain{Table: k.table, Name: "dispatch"})
	for _, h := range []struct {
		name string
		at   *nftables.ChainHook
	}{{"prerouting", nftables.ChainHookPrerouting}, {"output", nftables.ChainHookOutput}} {
		c := k.conn.AddChain(&nftables.Chain{Table: k.table, Name: h.name, Type: nftables.ChainTypeNAT, Hooknum: h.at, Priority: nftables.ChainPriorityNATDest})
		k.rule(c, []expr.Any{&expr.Verdict{Kind: expr.VerdictJump, Chain: dispatch.Name}})
	}

	// Match on the destination address first. Then, if the address is local, match node ports by
	// port alone. Loopback is excluded, because packets from 127.0.0.1 cannot leave the host.
	local := []expr.Any{
		&expr.Fib{Register: workRegister, FlagDADDR: true, ResultADDRTYPE: true},
		&expr.Cmp{Op: expr.CmpOpEq, Register: workRegister, Data: binaryutil.NativeEndian.PutUint32(unix.RTN_LOCAL)},
		destination(workRegister),
		&expr.Bitwise{SourceRegister: workRegister, DestRegister: workRegister, Len: 4, Mask: []byte{255, 0, 0, 0}, Xor: make([]byte, 4)},
		&expr.Cmp{Op: expr.CmpOpNeq, Register: workRegister, Data: []byte{127, 0, 0, 0}},
	}
	for _, way := range []struct {
		guard []expr.Any
		key   []expr.Any
	}{{nil, frontendExpr(false)}, {local, frontendExpr(true)}} {
		k.rule(dispatch, way.guard, way.key, []expr.Any{
			lookup(k.masquerade, 0),
			&expr.Meta{Key: expr.MetaKeyMARK, Register: workRegister},
			&expr.Bitwise{
				SourceRegister: workRegister, DestRegister: workRegister, Len: 4,
				Mask: binaryutil.NativeEndian.PutUint32(^uint32(masqueradeMark)), Xor: binaryutil.NativeEndian.PutUint32(masqueradeMark),
			},
			&expr.Meta{Key: expr.MetaKeyMARK, SourceRegister: true, Register: workRegister},
		})
		k.rule(dispatch, way.guard, way.key, []expr.Any{
			&expr.Lookup{SourceRegister: keyRegister, SetName: k.services.Name, SetID: k.services.ID, DestRegister: unix.NFT_REG_VERDICT, IsDestRegSet: true},
		})
	}

	post := k.conn.AddChain(&nftables.Chain{
		Table: k.table, Name: "postrouting", Type: nftables.ChainTypeNAT, Hooknum: nftables.ChainHookPostrouting, Priority: nftables.ChainPriorityNATSource,
	})
	k.rule(post, []expr.Any{
		&expr.Meta{Key: expr.MetaKeyMARK, Register: workRegister},
		&expr.Bitwise{
			SourceRegister: workRegister, DestRegister: workRegister, Len: 4,
			Mask: binaryutil.NativeEndian.PutUint32(masqueradeMark), Xor: make([]byte, 4),
		},
		&expr.Cmp{Op: expr.CmpOpNeq, Register: workRegister, Data: make([]byte, 4)},
		&expr.Masq{},
	})
	// Masquerade hairpin traffic. When a pod reaches itself through a Service, the reply must pass
	// through the node's NAT so that it appears to come from the Service.
	k.rule(post, []expr.Any{source(keyRegister), destination(keyRegister + 1), lookup(k.hairpin, 0), &expr.Masq{}})

	// Reject packets that are still addressed to the Service CIDR after DNAT: they have no
	// endpoint.
	network := k.serviceRange.Addr().As4()
	for _, h := range []struct {
		name string
		at   *nftables.ChainHook
	}{{"forward", nftables.ChainHookForward}, {"local-out", nftables.ChainHookOutput}} {
		c := k.conn.AddChain(&nftables.Chain{Table: k.table, Name: h.name, Type: nftables.ChainTypeFilter, Hooknum: h.at, Priority: nftables.ChainPriorityFilter})
		k.rule(c, []expr.Any{
			destination(workRegister),
			&expr.Bitwise{
				SourceRegister: workRegister, DestRegister: workRegister, Len: 4,
				Mask: binaryutil.BigEndian.PutUint32(^uint32(0) << (32 - k.serviceRange.Bits())), Xor: make([]byte, 4),
			},
			&expr.Cmp{Op: expr.CmpOpEq, Register: workRegister, Data: network[:]},
			&expr.Reject{Type: unix.NFT_REJECT_ICMP_UNREACH, Code: icmpPortUnreachable},
		})
	}
}

const icmpPortUnreachable = 3

// addChain adds the load-balancing chain for a choice to the transaction.
func (k *Kernel) addChain(c choice) {
	chain := k.conn.AddChain(&nftables.Chain{Table: k.table, Name: c.chain()})
	k.chains[c] = true

	choose := append(frontendExpr(c.nodePort),
		&expr.Numgen{Register: keyRegister + 3, Modulus: uint32(c.count), Type: unix.NFT_NG_RANDOM},
		lookup(k.endpoints, dataRegister))
	forward := []expr.Any{&expr.NAT{Type: expr.NATTypeDestNAT, Family: unix.NFPROTO_IPV4, RegAddrMin: dataRegister, RegProtoMin: dataRegister + 1, Specified: true}}
	if c.affinity == 0 {
		k.rule(chain, choose, forward)
		return
	}
	// Session affinity: a known client goes to its previous endpoint, and a new one gets a random
	// endpoint. Both rules restart the client's affinity timeout.
	client := append([]expr.Any{source(keyRegister)}, frontendAt(keyRegister+1, c.nodePort)...)
	remember := []expr.Any{&expr.Dynset{
		SrcRegKey: keyRegister, SrcRegData: dataRegister, SetName: k.affinity.Name, SetID: k.affinity.ID,
		Operation: uint32(unix.NFT_DYNSET_OP_UPDATE), Timeout: c.affinity,
	}}
	k.rule(chain, client, []expr.Any{lookup(k.affinity, dataRegister)}, remember, forward)
	k.rule(chain, choose, client, remember, forward)
}

func (k *Kernel) rule(c *nftables.Chain, parts ...[]expr.Any) {
	r := &nftables.Rule{Table: k.table, Chain: c}
	for _, p := range parts {
		r.Exprs = append(r.Exprs, p...)
	}
	k.conn.AddRule(r)
	k.ruleCount++
}

func source(register uint32) expr.Any {
	return &expr.Payload{DestRegister: register, Base: expr.PayloadBaseNetworkHeader, Offset: 12, Len: 4}
}

func destination(register uint32) expr.Any {
	return &expr.Payload{DestRegister: register, Base: expr.PayloadBaseNetworkHeader, Offset: 16, Len: 4}
}

// frontendExpr loads the packet's destination address, protocol and port into the key registers.
// For a node port, the address is 0.0.0.0.
func frontendExpr(nodePort bool) []expr.Any { return frontendAt(keyRegister, nodePort) }

func frontendAt(register uint32, nodePort bool) []expr.Any {
	address := destination(register)
	if nodePort {
		address = &expr.Immediate{Register: register, Data: make([]byte, 4)}
	}
	return []expr.Any{
		address,
		&expr.Meta{Key: expr.MetaKeyL4PROTO, Register: register + 1},
		&expr.Payload{DestRegister: register + 2, Base: expr.PayloadBaseTransportHeader, Offset: 2, Len: 2},
	}
}

// lookup matches if the set contains the key. For a map, it also loads the value into the register
// data, unless data is 0.
func lookup(s *nftables.Set, data uint32) expr.Any {
	return &expr.Lookup{SourceRegister: keyRegister, SetName: s.Name, SetID: s.ID, DestRegister: data, IsDestRegSet: data != 0}
}
