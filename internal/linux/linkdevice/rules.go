package linkdevice

import (
	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/xebec-io/xebec/internal/dualstack"
	"github.com/xebec-io/xebec/internal/linux/nft"
)

const echoRequest, echoRequestV6 = 8, 128

// writeRules replaces the table in one transaction, unless it is as wanted.
func (d *Device) writeRules(pods dualstack.Ranges) error {
	if d.ruled != nil && *d.ruled == pods && d.table.Intact() {
		return nil
	}
	d.ruled = nil
	if err := d.table.Replace(func(t *nft.Transaction) { addRules(t, pods) }); err != nil {
		return err
	}
	d.ruled = &pods
	return nil
}

// addRules adds these chains:
//
//	chain forward      lower the MSS; from the tunnel: accept replies, and what goes straight to a pod
//	chain input        from the tunnel: accept replies and probes
//	chain postrouting  into the tunnel: keep a pod's source address, masquerade all others
func addRules(t *nft.Transaction, pods dualstack.Ranges) {
	from, to := nft.From(Name), nft.To(Name)
	accept, drop := nft.Verdict(expr.VerdictAccept), nft.Verdict(expr.VerdictDrop)
	forward := t.Hook("forward", nftables.ChainTypeFilter, nftables.ChainHookForward, nftables.ChainPriorityMangle)
	input := t.Hook("input", nftables.ChainTypeFilter, nftables.ChainHookInput, nftables.ChainPriorityFilter)
	// Only the first chain that translates the source is run. This one goes before those of the proxy
	// and the pod network, which masquerade all that leaves the cluster's own pod range.
	postrouting := t.Hook("postrouting", nftables.ChainTypeNAT, nftables.ChainHookPostrouting, new(*nftables.ChainPriorityNATSource-2))

	t.Rule(forward, to, nft.ClampMSS())
	t.Rule(forward, from, nft.ClampMSS())
	t.Rule(forward, from, nft.Established(), accept)
	for _, p := range pods.All() {
		f := nft.IPv4
		if p.Addr().Is6() {
			f = nft.IPv6
		}
		t.Rule(forward, from, f.Match(), f.Destination().Within(p), nft.NoDNAT(), accept)
		t.Rule(postrouting, to, f.Match(), f.Source().Within(p), []expr.Any{
			f.Source().Load(unix.NFT_REG_1), &expr.NAT{Type: expr.NATTypeSourceNAT, Family: uint32(f.Protocol), RegAddrMin: unix.NFT_REG_1},
		})
	}
	t.Rule(forward, from, drop)
	t.Rule(postrouting, to, []expr.Any{&expr.Masq{}})

	t.Rule(input, from, nft.Established(), accept)
	t.Rule(input, from, nft.Protocol(unix.IPPROTO_ICMP), nft.ICMPTypes(echoRequest, echoRequest), accept)
	t.Rule(input, from, nft.Protocol(unix.IPPROTO_ICMPV6), nft.ICMPTypes(echoRequestV6, echoRequestV6), accept)
	t.Rule(input, from, drop)
}
