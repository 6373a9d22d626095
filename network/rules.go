package network

import (
	"net/netip"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/xebec-io/xebec/internal/nftexpr"
	"github.com/xebec-io/xebec/internal/nftwatch"
)

const tableName = "xebec-network"

// ruleConfig is all that the rules depend on. With the zero value there is no table.
type ruleConfig struct {
	pods       netip.Prefix // the cluster's range; not valid on a host without pods
	tunnels    bool
	vxlanPeers []netip.Addr
}

// ruleSet is the nftables table of the network.
type ruleSet struct {
	watch   *nftwatch.Table
	wanted  ruleConfig
	written bool
}

func openRuleSet() (*ruleSet, error) {
	watch, err := nftwatch.Open(nftables.TableFamilyIPv4, tableName)
	return &ruleSet{watch: watch}, err
}

func (s *ruleSet) close() error { return s.watch.Close() }

func (s *ruleSet) exists() bool { return s.watch.Exists() }

func (s *ruleSet) repair() error { return s.write(s.wanted) }

// write replaces the table in one transaction, unless it is as wanted.
func (s *ruleSet) write(c ruleConfig) error {
	if !c.pods.IsValid() && len(c.vxlanPeers) == 0 {
		if s.wanted, s.written = c, false; !s.exists() {
			return nil
		}
		return nftexpr.Remove(nftables.TableFamilyIPv4, tableName)
	}
	if s.written && c.pods == s.wanted.pods && c.tunnels == s.wanted.tunnels && slices.Equal(c.vxlanPeers, s.wanted.vxlanPeers) && s.watch.Intact() {
		return nil
	}
	s.wanted, s.written = c, false
	t, err := nftexpr.Begin(nftables.TableFamilyIPv4, tableName)
	if err != nil {
		return err
	}
	t.DelTable(t.Table)
	t.AddTable(t.Table)
	if c.pods.IsValid() {
		addPodRules(t, c)
	}
	if len(c.vxlanPeers) > 0 {
		addVXLANFilter(t, c)
	}
	if err := t.Commit(); err != nil {
		return err
	}
	s.written = true
	s.watch.Written(t.Rules)
	return nil
}

func addPodRules(t *nftexpr.Transaction, c ruleConfig) {
	source, destination, masquerade := nftexpr.IPv4.Source(), nftexpr.IPv4.Destination(), []expr.Any{&expr.Masq{}}
	postrouting := t.Hook("postrouting", nftables.ChainTypeNAT, nftables.ChainHookPostrouting, nftables.ChainPriorityNATSource)
	t.Rule(postrouting, source.Within(c.pods), destination.Outside(c.pods), masquerade)
	if !c.tunnels {
		return
	}
	forward := t.Hook("forward", nftables.ChainTypeFilter, nftables.ChainHookForward, nftables.ChainPriorityMangle)
	for _, tunnel := range []string{vxlanLink, wireGuardLink} {
		// The other node has no route through the tunnel to any other source.
		t.Rule(postrouting, nftexpr.To(tunnel), source.Outside(c.pods), masquerade)
		// Pods have the full MTU, for direct routes. This spares TCP the discovery of the tunnel's.
		t.Rule(forward, nftexpr.To(tunnel), nftexpr.ClampMSS())
		t.Rule(forward, nftexpr.From(tunnel), nftexpr.ClampMSS())
	}
}

// addVXLANFilter admits tunnel packets only from the cluster's hosts. VXLAN has no authentication, so
// anybody else could send packets in the name of any pod.
func addVXLANFilter(t *nftexpr.Transaction, c ruleConfig) {
	var elements []nftables.SetElement
	for _, a := range c.vxlanPeers {
		elements = append(elements, nftables.SetElement{Key: a.AsSlice()})
	}
	set := t.Set(&nftables.Set{Name: "peers", KeyType: nftables.TypeIPAddr}, elements)
	input := t.Hook("input", nftables.ChainTypeFilter, nftables.ChainHookInput, nftables.ChainPriorityFilter)
	tunnel := slices.Concat(nftexpr.Protocol(unix.IPPROTO_UDP), nftexpr.Ports(VXLANPort, VXLANPort))
	t.Rule(input, tunnel, nftexpr.IPv4.Source().In(set), nftexpr.Verdict(expr.VerdictAccept))
	t.Rule(input, tunnel, nftexpr.Verdict(expr.VerdictDrop))
	if c.pods.IsValid() {
		// A pod's own packets to another host's tunnel port would be masqueraded, and pass that filter.
		forward := t.Hook("forward", nftables.ChainTypeFilter, nftables.ChainHookForward, nftables.ChainPriorityMangle)
		t.Rule(forward, tunnel, nftexpr.IPv4.Destination().In(set), nftexpr.Verdict(expr.VerdictDrop))
	}
}
