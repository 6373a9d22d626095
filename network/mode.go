package network

import (
	"fmt"
	"slices"
)

// Mode says how a node's pod traffic travels to other hosts. Two hosts with different modes use the
// one that is later in this list, so the mode of a cluster can be changed one node at a time.
type Mode string

// The modes. The empty string means Auto.
const (
	// Auto uses a direct route to a host on the same link, and VXLAN to all others.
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

// minMTU leaves room for the largest tunnel header above the 576 bytes that IPv4 requires.
const minMTU = 576 + wireGuardOverhead

// Validate returns an error if the mode or the MTU is not valid.
func (c Config) Validate() error {
	if !slices.Contains([]Mode{"", Auto, VXLAN, WireGuard, None}, c.Mode) {
		return fmt.Errorf("--network %q: use auto, vxlan, wireguard or none", c.Mode)
	}
	if c.MTU != 0 && (c.MTU < minMTU || c.MTU > 65535) {
		return fmt.Errorf("--network-mtu %d: use %d to 65535, or 0 for the MTU of the node's interface", c.MTU, minMTU)
	}
	return nil
}
