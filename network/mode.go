package network

import (
	corev1 "k8s.io/api/core/v1"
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

const modeAnnotation = "network.xebec.io/mode"

// ModeOf returns the mode that a node has announced, or "".
func ModeOf(n *corev1.Node) Mode { return Mode(n.Annotations[modeAnnotation]) }
