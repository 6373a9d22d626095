//go:build linux && !client

package network

import (
	"net/netip"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/xebec-io/xebec/internal/dualstack"
	"github.com/xebec-io/xebec/internal/linux/nft"
)

const (
	tableName = "xebec-network"
	peerSet   = "peers"
)

// ruleConfig is all that the rules depend on. With the zero value there is no table.
type ruleConfig struct {
	pods       netip.Prefix // the cluster's range; not valid on a host without pods
	tunnels    bool
	vxlanPeers []netip.Addr // without duplicates
}

// ruleSet is the network's nftables table for one IP family.
type ruleSet struct {
	family  dualstack.Family
	header  nft.Family
	watch   *nft.Table
	wanted  ruleConfig
	written bool
}

func openRuleSet(f dualstack.Family) (s *ruleSet, err error) {
	s = &ruleSet{family: f, header: nft.IPv4}
	if f == dualstack.IPv6 {
		s.header = nft.IPv6
	}
	s.watch, err = nft.Open(s.tableFamily(), tableName)
	return s, err
}

func (s *ruleSet) tableFamily() nftables.TableFamily { return nftables.TableFamily(s.header.Protocol) }

func (s *ruleSet) close() error { return s.watch.Close() }

func (s *ruleSet) exists() bool { return s.watch.Exists() }

func (s *ruleSet) repair() error { return s.write(s.wanted) }

// write replaces the table in one transaction, unless it is as wanted.
func (s *ruleSet) write(c ruleConfig) error {
	if !c.pods.IsValid() && len(c.vxlanPeers) == 0 {
		if s.wanted, s.written = c, false; !s.exists() {
			return nil
		}
		return nft.Remove(s.tableFamily(), tableName)
	}
	same := c.pods == s.wanted.pods && c.tunnels == s.wanted.tunnels && slices.Equal(c.vxlanPeers, s.wanted.vxlanPeers)
	if s.written && same && s.watch.Intact() {
		return nil
	}
	s.wanted, s.written = c, false
	err := s.watch.Replace(func(t *nft.Transaction) {
		if c.pods.IsValid() {
			addPodRules(t, s.header, c)
		}
		if len(c.vxlanPeers) > 0 {
			addVXLANFilter(t, s.header, c)
		}
	})
	s.written = err == nil
	return err
}

func addPodRules(t *nft.Transaction, f nft.Family, c ruleConfig) {
	source, destination, masquerade := f.Source(), f.Destination(), []expr.Any{&expr.Masq{}}
	postrouting := t.Hook("postrouting", nftables.ChainTypeNAT, nftables.ChainHookPostrouting, nftables.ChainPriorityNATSource)
	t.Rule(postrouting, source.Within(c.pods), destination.Outside(c.pods), masquerade)
	if !c.tunnels {
		return
	}
	forward := t.Hook("forward", nftables.ChainTypeFilter, nftables.ChainHookForward, nftables.ChainPriorityMangle)
	for _, tunnel := range []string{vxlanLink, wireGuardLink} {
		// The other node has no route through the tunnel to any other source.
		t.Rule(postrouting, nft.To(tunnel), source.Outside(c.pods), masquerade)
		// Pods have the full MTU, for direct routes. This spares TCP the discovery of the tunnel's.
		t.Rule(forward, nft.To(tunnel), nft.ClampMSS())
		t.Rule(forward, nft.From(tunnel), nft.ClampMSS())
	}
	// The other end may be in another network, and must not use this host as its router into this one.
	outward := slices.Concat(nft.From(wireGuardLink), destination.Outside(c.pods))
	t.Rule(forward, outward, nft.Established(), nft.Verdict(expr.VerdictAccept))
	t.Rule(forward, outward, nft.Not(nft.NoDNAT()), nft.Verdict(expr.VerdictAccept))
	t.Rule(forward, outward, nft.Verdict(expr.VerdictDrop))
}

// addVXLANFilter admits tunnel packets only from the cluster's hosts. VXLAN has no authentication, so
// anybody else could send packets in the name of any pod.
func addVXLANFilter(t *nft.Transaction, f nft.Family, c ruleConfig) {
	var elements []nftables.SetElement
	for _, a := range c.vxlanPeers {
		elements = append(elements, nftables.SetElement{Key: a.AsSlice()})
	}
	set := t.Set(&nftables.Set{Name: peerSet, KeyType: f.Address}, elements)
	input := t.Hook("input", nftables.ChainTypeFilter, nftables.ChainHookInput, nftables.ChainPriorityFilter)
	tunnel := slices.Concat(nft.Protocol(unix.IPPROTO_UDP), nft.Ports(VXLANPort, VXLANPort))
	t.Rule(input, tunnel, f.Source().In(set), nft.Verdict(expr.VerdictAccept))
	t.Rule(input, tunnel, nft.Verdict(expr.VerdictDrop))
	if c.pods.IsValid() {
		// A pod's own packets to another host's tunnel port would be masqueraded, and pass that filter.
		forward := t.Hook("forward", nftables.ChainTypeFilter, nftables.ChainHookForward, nftables.ChainPriorityMangle)
		t.Rule(forward, tunnel, f.Destination().In(set), nft.Verdict(expr.VerdictDrop))
	}
}
