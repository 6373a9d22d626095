package node

import (
	"errors"
	"net/netip"

	"github.com/xebec-io/xebec/bootstrap/internal/certs"
	"github.com/xebec-io/xebec/network"
	"github.com/xebec-io/xebec/proxy"
)

func (c Config) checkNAT() error {
	switch {
	case !c.BehindNAT:
	case c.Network == network.None:
		return errors.New("--behind-nat needs Xebec's own pod network, through which the masters reach the node: it cannot be used with --network none")
	case c.ProxyMode == proxy.IPVS:
		return errors.New("--behind-nat cannot be used with --proxy-mode ipvs: give this node --proxy-mode nftables")
	case c.CloudProvider != "":
		return errors.New("--behind-nat cannot be used with --cloud-provider, because the cloud controller sets the addresses")
	}
	return nil
}

// reachableSpec has the address at which the masters reach the node. Behind a NAT that is the
// gateway of its pods, and until that is known, the address that the certificate has.
func (n *node) reachableSpec() certs.Node {
	spec := n.certificateSpec()
	if !n.BehindNAT {
		return spec
	}
	if gateway := n.gateway.Load(); gateway != nil {
		spec.Address = *gateway
	} else if ips := n.certificates[certs.Kubelet].Current().Leaf.IPAddresses; len(ips) > 0 {
		a, _ := netip.AddrFromSlice(ips[0])
		spec.Address = a.Unmap()
	}
	return spec
}
