package nft

import (
	"fmt"
	"net/netip"
	"os"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/vishvananda/netlink"

	"github.com/xebec-io/xebec/internal/linux/nft"
	"github.com/xebec-io/xebec/proxy/rules"
)

// needsLoopback reports whether a frontend is reached at IPv4's loopback addresses.
func needsLoopback(f rules.Frontend, t rules.Target) bool {
	return t.Kind == rules.HostPort && len(t.Endpoints) > 0 && f.Address.Is4() && (f.Address.IsUnspecified() || f.Address.IsLoopback())
}

// routeLoopback lets packets from 127.0.0.1 be routed to a pod's interface, as CNI's portmap plugin
// does. They are masqueraded only after routing.
func routeLoopback(pod netip.Addr) error {
	routes, err := netlink.RouteGet(pod.AsSlice())
	if err != nil || len(routes) == 0 || routes[0].Gw != nil {
		return nil // The pod is not there, as after a reboot. The next Tidy looks again.
	}
	link, err := netlink.LinkByIndex(routes[0].LinkIndex)
	if err != nil {
		return fmt.Errorf("find the interface of pod %s: %w", pod, err)
	}
	path := "/proc/sys/net/ipv4/conf/" + link.Attrs().Name + "/route_localnet"
	if value, _ := os.ReadFile(path); string(value) == "1\n" {
		return nil // A write would flush the route cache.
	}
	if err := os.WriteFile(path, []byte("1"), 0); err != nil {
		return fmt.Errorf("enable host ports on 127.0.0.1: %w", err)
	}
	return nil
}

// addLoopbackGuard drops what route_localnet would let in: packets from other interfaces with a
// loopback address, by which a pod could reach the node's private servers (CVE-2020-8558). It runs
// before NAT, so the replies from host ports pass.
func (t *table) addLoopbackGuard() {
	guard := t.tx.Hook("guard-loopback", nftables.ChainTypeFilter, nftables.ChainHookPrerouting, nftables.ChainPriorityRaw)
	drop := nft.Verdict(expr.VerdictDrop)
	t.tx.Rule(guard, nft.From("lo"), nft.Verdict(expr.VerdictAccept))
	t.tx.Rule(guard, t.Destination().Within(t.loopback), drop)
	t.tx.Rule(guard, t.Source().Within(t.loopback), drop)
}
