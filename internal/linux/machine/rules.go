package machine

import (
	"encoding/binary"
	"net/netip"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/xebec-io/xebec/internal/linux/linkdevice"
	"github.com/xebec-io/xebec/internal/linux/nft"
)

// rule is a sequence of nftables expressions, or a part of one.
type rule = []expr.Any

// forwardRules returns the rules that filter traffic to and from the bridge. They also limit the
// given uplinks to forwarding to machine bridges.
func (g Gateway) forwardRules(uplinks []string) []rule {
	from, to := nft.From(g.Bridge.Name), nft.To(g.Bridge.Name)
	accept, drop := nft.Verdict(expr.VerdictAccept), nft.Verdict(expr.VerdictDrop)
	rules := []rule{slices.Concat(from, to, accept)}
	if !g.Egress {
		return append(rules, slices.Concat(from, drop), slices.Concat(to, drop))
	}
	rules = append(rules,
		slices.Concat(from, nft.IPv4.Source().Outside(g.Bridge.Address), drop),
		slices.Concat(to, clusterLink(expr.MetaKeyIIFGROUP), accept),
		slices.Concat(to, nft.Not(nft.Established()), drop))
	for _, p := range g.Bridge.Contained {
		if p.Addr().Is4() {
			rules = append(rules, slices.Concat(from, nft.IPv4.Destination().Within(p), drop))
		}
	}
	for _, link := range uplinks {
		rules = append(rules, slices.Concat(
			nft.From(link),
			nft.Not(nft.Group(expr.MetaKeyOIFGROUP, bridgeGroup)), drop))
	}
	return rules
}

// clusterLink matches the tunnels between federated clusters on this host, as far as they come from
// or go to a bridge of machines. WireGuard authenticates them.
func clusterLink(group expr.MetaKey) rule {
	return slices.Concat(nft.Group(group, bridgeGroup),
		nft.Protocol(unix.IPPROTO_UDP), nft.Ports(linkdevice.Port, linkdevice.Port))
}

// redirectDNS redirects DNS queries to the relay's port, so that port 53 stays free for a name
// server on the host.
func (g Gateway) redirectDNS(protocol byte) rule {
	return slices.Concat(
		nft.From(g.Bridge.Name),
		nft.IPv4.Destination().Within(netip.PrefixFrom(g.Bridge.Address.Addr(), 32)),
		nft.Protocol(protocol), nft.Ports(53, 53),
		rule{
			&expr.Immediate{Register: 1, Data: binary.BigEndian.AppendUint16(nil, dnsPort)},
			&expr.NAT{Type: expr.NATTypeDestNAT, Family: unix.NFPROTO_IPV4, RegProtoMin: 1},
		})
}

// writeRules replaces the gateway's table in one transaction, unless it is up to date. Comparing
// rule counts is enough to tell, because the list of uplinks only grows or becomes empty.
func (g Gateway) writeRules(uplinks []string) error {
	type chain struct {
		nftables.Chain
		rules []rule
	}
	t, err := nft.Begin(nftables.TableFamilyIPv4, g.Name)
	if err != nil {
		return err
	}
	table := t.Table
	chains := []chain{{
		nftables.Chain{Name: "forward", Table: table, Type: nftables.ChainTypeFilter, Hooknum: nftables.ChainHookForward, Priority: nftables.ChainPriorityFilter},
		g.forwardRules(uplinks),
	}}
	if g.Egress {
		chains = append(chains, chain{
			nftables.Chain{Name: "prerouting", Table: table, Type: nftables.ChainTypeNAT, Hooknum: nftables.ChainHookPrerouting, Priority: nftables.ChainPriorityNATDest},
			[]rule{g.redirectDNS(unix.IPPROTO_UDP), g.redirectDNS(unix.IPPROTO_TCP)},
		}, chain{
			nftables.Chain{Name: "postrouting", Table: table, Type: nftables.ChainTypeNAT, Hooknum: nftables.ChainHookPostrouting, Priority: nftables.ChainPriorityNATSource},
			[]rule{slices.Concat(clusterLink(expr.MetaKeyOIFGROUP), nft.Verdict(expr.VerdictAccept)), slices.Concat(
				nft.From(g.Bridge.Name),
				nft.Not(nft.To(g.Bridge.Name)), rule{&expr.Masq{}})},
		})
	}
	if !slices.ContainsFunc(chains, func(c chain) bool {
		have, err := t.GetRules(table, &c.Chain)
		return err != nil || len(have) != len(c.rules)
	}) {
		return nil
	}
	t.Reset()
	for _, c := range chains {
		t.AddChain(&c.Chain)
		for _, r := range c.rules {
			t.Rule(&c.Chain, r)
		}
	}
	return t.Commit()
}

func (g Gateway) removeRules() error { return nft.Remove(nftables.TableFamilyIPv4, g.Name) }
