package nft

import (
	"fmt"
	"time"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/xebec-io/xebec/internal/linux/nft"
	"github.com/xebec-io/xebec/proxy/rules"
)

// choice identifies a load-balancing chain. All frontends with the same choice share one chain,
// which stays until the table is replaced.
type choice struct {
	count      int // number of endpoints
	anyAddress bool
	clusterIP  bool
	hostPort   bool
	internal   bool // for a target's internal endpoints
	masquerade bool
	drop       bool
	affinity   time.Duration
}

func choiceOf(f rules.Frontend, t rules.Target) choice {
	c := choice{count: len(t.Endpoints), anyAddress: f.Address.IsUnspecified(), hostPort: t.Kind == rules.HostPort}
	if c.count == 0 {
		c.drop = t.Drop
		return c
	}
	c.clusterIP, c.masquerade, c.affinity = t.Kind == rules.ClusterIP && !c.anyAddress, t.Masquerade, t.Affinity
	return c
}

func internalChoiceOf(f rules.Frontend, t rules.Target) choice {
	return choice{count: len(t.Internal), anyAddress: f.Address.IsUnspecified(), internal: true, affinity: t.Affinity}
}

// firstIndex keeps a frontend's internal endpoints apart from the others in the map "endpoints".
func (c choice) firstIndex() uint32 {
	if c.internal {
		return 1 << 24
	}
	return 0
}

func (c choice) chain() string {
	name := "pick"
	for _, part := range []struct {
		set  bool
		text string
	}{
		{c.anyAddress, "any"}, {c.clusterIP, "cluster"}, {c.hostPort, "host"}, {c.internal, "internal"}, {c.masquerade, "masquerade"},
		{c.drop, "drop"}, {c.affinity > 0, "sticky-" + c.affinity.String()},
	} {
		if part.set {
			name += "-" + part.text
		}
	}
	return fmt.Sprintf("%s-%d", name, c.count)
}

// chainFor returns the name of a choice's chain, which it adds if it is new.
func (t *table) chainFor(c choice) string {
	if t.chains[c] == "" {
		t.chains[c] = c.chain()
		t.addChoice(t.chain(c.chain()), c)
	}
	return t.chains[c]
}

func (t *table) addChoice(chain *nftables.Chain, c choice) {
	rule := func(parts ...[]expr.Any) { t.tx.Rule(chain, parts...) }
	skip, accept, drop := nft.Verdict(expr.VerdictReturn), nft.Verdict(expr.VerdictAccept), nft.Verdict(expr.VerdictDrop)

	onLoopback := c.hostPort && t.Family == nft.IPv4
	if c.hostPort && !c.anyAddress {
		rule(nft.DestinationIsLocal(false), skip)
	}
	if c.anyAddress && !onLoopback {
		rule(t.Destination().Within(t.loopback), skip) // Packets from there cannot leave the host.
	}
	if c.drop {
		rule(drop)
		return
	}
	if c.count == 0 {
		rule(accept) // The set "refused" has the frontend.
		return
	}

	// Replies must return through this node, and to an address that the endpoint can reach.
	masquerade := nft.MasqueradeMark.Set()
	switch {
	case c.masquerade:
		rule(masquerade)
	case c.internal:
		rule(nft.SourceIsLocal(true), masquerade)
	case onLoopback:
		rule(t.Source().Within(t.loopback), masquerade)
	case c.clusterIP && t.podRange.IsValid():
		rule(t.Source().Outside(t.podRange), nft.SourceIsLocal(false), masquerade)
	}

	if t.ipvs && !c.internal && !c.hostPort {
		if !c.anyAddress {
			rule(accept)
			return
		}
		if t.ipvsAddress.IsValid() {
			rule(t.toIPVSAddress(), accept)
		}
	}

	data := t.dataRegister()
	pick := append(t.loadFrontend(keyRegister, c.anyAddress),
		&expr.Numgen{Register: keyRegister + t.words() + 2, Type: unix.NFT_NG_RANDOM, Modulus: uint32(c.count), Offset: c.firstIndex()})
	forward := []expr.Any{&expr.NAT{Type: expr.NATTypeDestNAT, Family: uint32(t.Protocol), RegAddrMin: data, RegProtoMin: data + t.words(), Specified: true}}
	if c.affinity > 0 {
		known, unknown := t.stickyRules(c, pick)
		rule(known, forward)
		rule(unknown, forward) // If the map is full, the next rule serves the client.
	}
	rule(pick, lookUp(t.endpoints, data), forward)
	// A transaction between the two lookups may have removed the endpoint. The client will retry.
	rule(drop)
}
