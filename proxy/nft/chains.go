package nft

import (
	"net"
	"net/netip"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/xebec-io/xebec/internal/linux/nft"
)

func (t *table) chain(name string) *nftables.Chain {
	return t.tx.AddChain(&nftables.Chain{Table: t.tx.Table, Name: name})
}

// addDispatch adds the chains that send the first packet of a connection to its frontend's choice.
func (t *table) addDispatch() {
	tx, dispatch := t.tx, t.chain("dispatch")
	tx.Rule(tx.Hook("prerouting", nftables.ChainTypeNAT, nftables.ChainHookPrerouting, nftables.ChainPriorityNATDest), nft.Jump(dispatch))
	tx.Rule(tx.Hook("output", nftables.ChainTypeNAT, nftables.ChainHookOutput, nftables.ChainPriorityNATDest), nft.Jump(dispatch))

	t.admit = t.chain("admit")
	tx.Rule(t.admit, nft.Verdict(expr.VerdictDrop))
	tx.Rule(dispatch, t.frontendIn(t.restricted, false), nft.Jump(t.admit))

	for _, anyAddress := range []bool{false, true} {
		if anyAddress {
			tx.Rule(dispatch, nft.DestinationIsLocal(false), nft.Verdict(expr.VerdictReturn))
		}
		choose := func(from *nftables.Set) []expr.Any {
			return append(t.loadFrontend(keyRegister, anyAddress), lookUp(from, unix.NFT_REG_VERDICT)...)
		}
		if t.podRange.IsValid() {
			tx.Rule(dispatch, t.Source().Within(t.podRange), choose(t.internal))
		}
		tx.Rule(dispatch, nft.SourceIsLocal(true), choose(t.internal))
		tx.Rule(dispatch, choose(t.services))
	}
}

// admitLength makes the chain "admit" let those pass whose network of this prefix length is among
// their frontend's sources. A set of intervals would need one rule only, but the kernel copies all
// of it for each change.
func (t *table) admitLength(bits int) {
	if t.lengths[bits] {
		return
	}
	t.lengths[bits] = true
	network, size := keyRegister+t.words()+2, t.Address.Bytes
	t.tx.InsertRule(&nftables.Rule{Table: t.tx.Table, Chain: t.admit, Exprs: slices.Concat(t.loadFrontend(keyRegister, false), []expr.Any{
		t.Source().Load(network),
		&expr.Bitwise{SourceRegister: network, DestRegister: network, Len: size, Mask: net.CIDRMask(bits, 8*int(size)), Xor: make([]byte, size)},
		&expr.Immediate{Register: network + t.words(), Data: []byte(numberKey(uint32(bits)))},
	}, contains(t.sources), nft.Verdict(expr.VerdictReturn))})
	t.tx.Rules++
}

// addMasquerade adds source NAT. The mark must be cleared, because the outer packet of a tunnel
// inherits it and would be masqueraded too. Only the first chain that masquerades is run, so this
// one goes before those of the pod network.
func (t *table) addMasquerade() {
	post := t.tx.Hook("postrouting", nftables.ChainTypeNAT, nftables.ChainHookPostrouting, new(*nftables.ChainPriorityNATSource-1))
	masquerade := []expr.Any{&expr.Masq{FullyRandom: true}}
	t.tx.Rule(post, nft.MasqueradeMark.Match(), nft.MasqueradeMark.Clear(), masquerade)
	// The node's own address can be an endpoint too. Its connections to itself need no NAT.
	t.tx.Rule(post, nft.To("lo"), nft.Verdict(expr.VerdictReturn))
	// When a pod reaches itself through a Service, the reply must pass through the node's NAT so that
	// it appears to come from the Service.
	t.tx.Rule(post, []expr.Any{t.Source().Load(keyRegister), t.Destination().Load(keyRegister + t.words())}, contains(t.hairpin), masquerade)
}

// addRefusal rejects the connections that DNAT has left addressed to a frontend without endpoints,
// or to the Service range. Kernels before 5.10 cannot reject in the prerouting hook.
func (t *table) addRefusal() {
	tx, refuse := t.tx, t.chain("refuse")
	// The kernel limits the rate of ICMP errors, but not that of resets.
	tx.Rule(refuse, nft.Protocol(unix.IPPROTO_TCP), nft.New(), []expr.Any{&expr.Reject{Type: unix.NFT_REJECT_TCP_RST}})
	tx.Rule(refuse, []expr.Any{&expr.Reject{Type: unix.NFT_REJECT_ICMP_UNREACH, Code: t.portUnreachable}})

	untranslated := slices.Concat(nft.New(), nft.NoDNAT())
	input := tx.Hook("input", nftables.ChainTypeFilter, nftables.ChainHookInput, nftables.ChainPriorityFilter)
	tx.Rule(input, untranslated, t.frontendIn(t.refused, false), nft.Jump(refuse))
	tx.Rule(input, untranslated, t.Destination().Outside(t.loopback), t.frontendIn(t.refused, true), nft.Jump(refuse))
	for _, c := range []*nftables.Chain{
		tx.Hook("forward", nftables.ChainTypeFilter, nftables.ChainHookForward, nftables.ChainPriorityFilter),
		tx.Hook("local-out", nftables.ChainTypeFilter, nftables.ChainHookOutput, nftables.ChainPriorityFilter),
	} {
		tx.Rule(c, untranslated, t.frontendIn(t.refused, false), nft.Jump(refuse))
		if t.serviceRange.IsValid() {
			tx.Rule(c, t.Destination().Within(t.serviceRange), nft.Jump(refuse))
		}
	}
}

// addIPVSMark marks all packets for IPVS, so that a routing rule delivers them locally, where IPVS
// takes them. The mark is cleared before a tunnel's outer packet could inherit it.
func (t *table) addIPVSMark() {
	tx := t.tx
	mark := tx.Hook("mark-ipvs", nftables.ChainTypeFilter, nftables.ChainHookPrerouting, new(*nftables.ChainPriorityNATDest+10))
	tx.Rule(mark, t.frontendIn(t.virtual, false), nft.NoDNAT(), nft.IPVSMark.Set())
	if t.ipvsAddress.IsValid() {
		tx.Rule(mark, t.toIPVSAddress(), t.frontendIn(t.virtual, true), nft.NoDNAT(), nft.IPVSMark.Set())
	}
	unmark := tx.Hook("unmark-ipvs", nftables.ChainTypeFilter, nftables.ChainHookPostrouting, nftables.ChainPriorityFilter)
	tx.Rule(unmark, nft.IPVSMark.Match(), nft.IPVSMark.Clear())
}

func (t *table) toIPVSAddress() []expr.Any {
	return t.Destination().Within(netip.PrefixFrom(t.ipvsAddress, t.ipvsAddress.BitLen()))
}
