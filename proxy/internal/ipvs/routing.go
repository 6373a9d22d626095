package ipvs

import (
	"errors"
	"fmt"
	"net"
	"os"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/xebec-io/xebec/internal/dualstack"
	"github.com/xebec-io/xebec/internal/linux/nft"
)

const (
	// localTable has one route, which delivers everything locally.
	localTable   = 0x5856
	rulePriority = 88
	loopback     = 1 // the index of lo
)

// options make IPVS keep conntrack entries, which masquerading needs, and forget the flows and
// affinities of former endpoints.
var options = []string{"conntrack", "expire_nodest_conn", "expire_quiescent_template"}

func route(families []dualstack.Family) error {
	for _, f := range families {
		if err := addRules(f); err != nil {
			return fmt.Errorf("route %s packets to IPVS: %w", f, err)
		}
	}
	for _, name := range options {
		if err := os.WriteFile("/proc/sys/net/ipv4/vs/"+name, []byte("1"), 0); err != nil {
			return fmt.Errorf("configure IPVS: %w", err)
		}
	}
	return nil
}

func addRules(f dualstack.Family) error {
	for _, r := range rulesFor(f) {
		if err := netlink.RuleAdd(r); err != nil && !errors.Is(err, unix.EEXIST) {
			return err
		}
	}
	return netlink.RouteReplace(localRoute(f))
}

func isRouted(families []dualstack.Family) bool {
	return !slices.ContainsFunc(families, func(f dualstack.Family) bool {
		routes, _ := netlink.RouteListFiltered(socketFamily(f), &netlink.Route{Table: localTable}, netlink.RT_FILTER_TABLE)
		return len(routes) == 0 || countRules(f) < len(rulesFor(f))
	})
}

func hasRules(f dualstack.Family) bool { return countRules(f) > 0 }

// countRules returns 0 on a kernel without policy routing for the family.
func countRules(f dualstack.Family) int {
	list, _ := netlink.RuleList(socketFamily(f))
	return len(slices.DeleteFunc(list, func(have netlink.Rule) bool {
		return !slices.ContainsFunc(rulesFor(f), func(r *netlink.Rule) bool {
			return r.Priority == have.Priority && r.Mark == have.Mark && r.Table == have.Table
		})
	}))
}

func unroute(families []dualstack.Family) error {
	for _, f := range families {
		if !hasRules(f) {
			continue
		}
		if err := netlink.RouteDel(localRoute(f)); err != nil && !errors.Is(err, unix.ESRCH) {
			return fmt.Errorf("remove the %s route to IPVS: %w", f, err)
		}
		for _, r := range rulesFor(f) {
			if err := netlink.RuleDel(r); err != nil && !errors.Is(err, unix.ENOENT) {
				return fmt.Errorf("remove the %s routing rule for IPVS: %w", f, err)
			}
		}
	}
	return nil
}

// rulesFor returns the rule that sends marked packets to localTable, after one that exempts what the
// node itself routes: the packets that IPVS sends on, and reverse path checks.
func rulesFor(f dualstack.Family) []*netlink.Rule {
	rule := func(priority, table int, from string) *netlink.Rule {
		r := netlink.NewRule()
		r.Family, r.Priority, r.Table, r.IifName = socketFamily(f), priority, table, from
		r.Mark, r.Mask = uint32(nft.IPVSMark), new(uint32(nft.IPVSMark))
		return r
	}
	return []*netlink.Rule{rule(rulePriority, unix.RT_TABLE_MAIN, "lo"), rule(rulePriority+1, localTable, "")}
}

func localRoute(f dualstack.Family) *netlink.Route {
	everything := &net.IPNet{IP: net.IPv6zero, Mask: net.CIDRMask(0, 128)}
	if f == dualstack.IPv4 {
		everything = &net.IPNet{IP: net.IPv4zero, Mask: net.CIDRMask(0, 32)}
	}
	return &netlink.Route{Dst: everything, LinkIndex: loopback, Table: localTable, Type: unix.RTN_LOCAL, Scope: netlink.SCOPE_HOST}
}

func socketFamily(f dualstack.Family) int {
	if f == dualstack.IPv4 {
		return unix.AF_INET
	}
	return unix.AF_INET6
}
