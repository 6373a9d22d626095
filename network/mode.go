package network

import (
	"fmt"
	"slices"

	"github.com/xebec-io/xebec/internal/dualstack"
)

// Mode says how a node's pod traffic travels to other hosts. Two hosts with different modes use the
// one that is later in this list, so the mode of a cluster can be changed one node at a time.
type Mode string

// The modes. The empty string means Auto.
const (
	// Auto uses a direct route to a host on the same link, and VXLAN to all others. A node whose
	// direct routes all fail changes to VXLAN.
	Auto Mode = "auto"
	// VXLAN uses a tunnel also on the same link, for networks that drop foreign source addresses.
	VXLAN Mode = "vxlan"
	// WireGuard uses an encrypted tunnel, and never falls back to plain text.
	WireGuard Mode = "wireguard"
	// None leaves pods to a CNI plugin of the user's.
	None Mode = "none"
)

// The UDP ports of the tunnels.
const (
	VXLANPort     = 8472
	WireGuardPort = 51820
)

// leastMTU is what a link must carry for each family.
var leastMTU = map[dualstack.Family]int{dualstack.IPv4: 576, dualstack.IPv6: 1280}

// Validate returns an error if the mode or the MTU is not valid, or if the IP families of the
// settings that are given do not match.
func (c Config) Validate() error {
	if !slices.Contains([]Mode{"", Auto, VXLAN, WireGuard, None}, c.Mode) {
		return fmt.Errorf("--network %q: use auto, vxlan, wireguard or none", c.Mode)
	}
	least := leastMTU[dualstack.IPv4]
	if c.podRanges().Of(dualstack.IPv6).IsValid() {
		least = leastMTU[dualstack.IPv6]
	}
	if least += overWireGuard.overhead(c.Address); c.MTU != 0 && (c.MTU < least || c.MTU > 65535) {
		return fmt.Errorf("--network-mtu %d: use %d to 65535, or 0 for the MTU of the node's interface", c.MTU, least)
	}
	pods, services := c.podRanges(), c.serviceRanges()
	switch {
	case !c.PodRange.IsValid():
	case c.ServiceRange.IsValid() && !slices.Equal(pods.Families(), services.Families()):
		return fmt.Errorf("--cluster-cidr %s and --service-cluster-ip-range %s must have the same IP families in the same order", pods, services)
	case c.Address.IsValid() && c.Address.Is4() != c.PodRange.Addr().Is4():
		return fmt.Errorf("the host's address %s is not of the cluster's primary IP family, that of %s: put an %s address first",
			c.Address, c.PodRange, pods.Families()[0])
	case c.SecondaryAddress.IsValid() && !c.SecondaryPodRange.IsValid():
		return fmt.Errorf("the host has the two addresses %s, but the cluster has only the pod range %s: leave the second out", c.addresses(), pods)
	}
	return nil
}
