package preflight

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/vishvananda/netlink"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/xebec-io/xebec/internal/dualstack"
)

func checkName(_ context.Context, in *inspection) {
	if in.Sandbox != nil {
		return
	}
	switch {
	case len(validation.IsDNS1123Subdomain(in.Name)) > 0 || len(in.Name) > validation.LabelValueMaxLength:
		in.fail("the host name %q is not a DNS name of at most %d lower-case letters, digits, dashes and dots: choose one with --name",
			in.Name, validation.LabelValueMaxLength)
	case in.Name == "localhost" || strings.HasPrefix(in.Name, "localhost."):
		in.fail("the host name %q does not tell this host from others: choose one with --name", in.Name)
	}
	for _, h := range in.otherHosts() {
		if h.Name == in.Name {
			in.fail("the cluster already has a host %q, at %s: if this host replaces it, run `xebec remove %[1]s` on a master; "+
				"otherwise choose another name with --name", h.Name, h.Address)
		}
	}
}

func checkAddress(_ context.Context, in *inspection) {
	if in.Sandbox != nil {
		return
	}
	addresses, err := hostAddresses()
	if err != nil {
		in.fail("%v", err)
		return
	}
	in.checkAssigned(in.Address, addresses)
	if in.SecondaryAddress.IsValid() {
		in.checkAssigned(in.SecondaryAddress, addresses)
	}
	for _, h := range in.otherHosts() {
		if h.Address == in.Address {
			in.fail("the cluster's host %q already has the address %s: choose another with --address, "+
				"or pass --name %[1]s if this is that host", h.Name, h.Address)
		}
	}
}

func (in *inspection) checkAssigned(own netip.Addr, addresses []hostAddress) {
	switch i := slices.IndexFunc(addresses, func(a hostAddress) bool { return a.Addr() == own }); {
	case !own.IsGlobalUnicast():
		in.fail("%s is not an address that other hosts and pods can reach: choose one with --address", own)
	case i < 0:
		in.fail("no interface of this host has the address %s: choose one with --address (%s)", own, describe(candidates(addresses, dualstack.FamilyOf(own))))
	case addresses[i].link.Flags&net.FlagUp == 0:
		in.fail("the interface %s with the address %s is down: run `ip link set %[1]s up`", addresses[i].link.Name, own)
	}
}

// otherHosts leaves out the entry that an earlier join of this host made.
func (c Config) otherHosts() []Host {
	if c.Cluster == nil {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(c.Cluster.Hosts), func(h Host) bool { return h == Host{c.Name, c.Address} })
}

const (
	// From this skew on, the logs of two hosts can no longer be read side by side.
	warnSkew = 2 * time.Second
	// From this skew on, fresh certificates and tokens risk being rejected as not yet valid.
	maxSkew = 30 * time.Second
)

func checkClock(_ context.Context, in *inspection) {
	if in.Cluster == nil {
		return
	}
	const finding = "this host's clock is %s away from the cluster's: synchronize both, for example with `timedatectl set-ntp true`"
	switch skew := in.Cluster.ClockOffset.Abs().Round(time.Second); {
	case skew >= maxSkew:
		in.fail(finding, skew)
	case skew >= warnSkew:
		in.warn(finding, skew)
	}
}

// ErrNoAddress means that the host has no address of an IP family that other hosts could reach.
var ErrNoAddress = errors.New("configure one, or name it with --address")

// DefaultAddress returns the address of a family that other hosts most likely reach this one at: the
// source address of the default route, or else the only address there is.
func DefaultAddress(f dualstack.Family) (netip.Addr, error) {
	addresses, err := hostAddresses()
	if err != nil {
		return netip.Addr{}, err
	}
	routes, err := hostRoutes()
	if err != nil {
		return netip.Addr{}, err
	}
	choices := candidates(addresses, f)
	for _, r := range routes { // the kernel lists the lowest metric first
		if prefixOf(r.Dst).Bits() > 0 || (r.Family == netlink.FAMILY_V6) != (f == dualstack.IPv6) {
			continue
		}
		if source, ok := sourceOf(r, choices); ok {
			return source, nil
		}
	}
	switch len(choices) {
	case 0:
		return netip.Addr{}, fmt.Errorf("this host has no %s address besides loopback: %w", f, ErrNoAddress)
	case 1:
		return choices[0].Addr(), nil
	}
	return netip.Addr{}, fmt.Errorf("this host has several addresses and no default route: choose one with --address (%s)", describe(choices))
}

// sourceOf picks a route's source address as the kernel does: the one that the route names, else
// one in the gateway's subnet, else the first of the interface.
func sourceOf(r netlink.Route, choices []hostAddress) (netip.Addr, bool) {
	if r.Src != nil {
		return addrOf(r.Src), true
	}
	if len(r.MultiPath) > 0 {
		r.LinkIndex, r.Gw = r.MultiPath[0].LinkIndex, r.MultiPath[0].Gw
	}
	onLink := slices.DeleteFunc(slices.Clone(choices), func(a hostAddress) bool { return a.link.Index != r.LinkIndex })
	if len(onLink) == 0 {
		return netip.Addr{}, false
	}
	i := slices.IndexFunc(onLink, func(a hostAddress) bool { return a.Contains(addrOf(r.Gw)) })
	return onLink[max(i, 0)].Addr(), true
}

// candidates are the addresses that can be a host's address in a cluster.
func candidates(addresses []hostAddress, f dualstack.Family) []hostAddress {
	return slices.DeleteFunc(slices.Clone(addresses), func(a hostAddress) bool {
		return dualstack.FamilyOf(a.Addr()) != f || a.transient || !a.Addr().IsGlobalUnicast() || a.link.Flags&net.FlagUp == 0 || ownLink(a.link.Name)
	})
}

func describe(addresses []hostAddress) string {
	if len(addresses) == 0 {
		return "there is none"
	}
	var list []string
	for _, a := range addresses {
		list = append(list, fmt.Sprintf("%s on %s", a.Addr(), a.link.Name))
	}
	return strings.Join(list, ", ")
}
