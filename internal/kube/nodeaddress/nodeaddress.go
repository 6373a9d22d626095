// Package nodeaddress finds the address at which the hosts of a cluster reach a node.
package nodeaddress

import (
	"net/netip"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/xebec-io/xebec/internal/dualstack"
)

// Annotation lists the addresses that a node uses, if a cloud controller writes its status. A cache
// that trims Nodes must keep it.
const Annotation = "alpha.kubernetes.io/provided-node-ip"

// Uninitialized is the taint that keeps pods away until a cloud controller has seen the node.
const Uninitialized = "node.cloudprovider.kubernetes.io/uninitialized"

// All returns a node's IP addresses, the preferred ones first: those of the annotation, or else the
// internal ones and then the external ones. A cloud may call the address that a node uses external,
// and list an internal one that the node's certificate and tunnels do not have.
func All(n *corev1.Node) (list []string) {
	for text := range strings.SplitSeq(n.Annotations[Annotation], ",") {
		if a, err := netip.ParseAddr(text); err == nil && a.Zone() == "" {
			list = append(list, a.String())
		}
	}
	if len(list) > 0 {
		return list
	}
	for _, kind := range []corev1.NodeAddressType{corev1.NodeInternalIP, corev1.NodeExternalIP} {
		for _, a := range n.Status.Addresses {
			if a.Type == kind {
				list = append(list, a.Address)
			}
		}
	}
	return list
}

// First returns the preferred address, or "" if the node has none.
func First(n *corev1.Node) string {
	if all := All(n); len(all) > 0 {
		return all[0]
	}
	return ""
}

// Gateways returns a node's own addresses among its pods: the first of each pod CIDR.
func Gateways(n *corev1.Node) (list []netip.Addr) {
	for _, text := range n.Spec.PodCIDRs {
		if p, err := netip.ParsePrefix(text); err == nil {
			list = append(list, dualstack.Gateway(p))
		}
	}
	return list
}

// BehindNAT reports whether a node has its gateways as its addresses. Only the cluster reaches them.
func BehindNAT(n *corev1.Node) bool {
	gateways := Gateways(n)
	return len(gateways) > 0 && gateways[0].String() == First(n)
}
