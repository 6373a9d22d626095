package master

import (
	"errors"
	"fmt"
	"maps"
	"net/netip"

	"github.com/xebec-io/xebec/controllers/nodeipam"
	"github.com/xebec-io/xebec/internal/dualstack"
	"github.com/xebec-io/xebec/network"
)

func (c Config) podRanges() dualstack.Ranges {
	return dualstack.Ranges{c.PodRange, c.SecondaryPodRange}
}

func (c Config) serviceRanges() dualstack.Ranges {
	return dualstack.Ranges{c.ServiceRange, c.SecondaryServiceRange}
}

// nodeCIDRBits returns the prefix lengths that are set.
func (c Config) nodeCIDRBits() map[dualstack.Family]int {
	bits := map[dualstack.Family]int{dualstack.IPv4: c.NodeCIDRBitsIPv4, dualstack.IPv6: c.NodeCIDRBitsIPv6}
	maps.DeleteFunc(bits, func(_ dualstack.Family, n int) bool { return n == 0 })
	return bits
}

func (c Config) nodePool(pods netip.Prefix) nodeipam.Pool {
	return nodeipam.Pool{Range: pods, Bits: c.nodeCIDRBits()[dualstack.FamilyOf(pods.Addr())]}
}

func (c Config) networkConfig() network.Config {
	return network.Config{
		NodeName: c.Name, Address: c.Address, PodRange: c.PodRange, ServiceRange: c.ServiceRange,
		SecondaryAddress: c.SecondaryAddress, SecondaryPodRange: c.SecondaryPodRange, SecondaryServiceRange: c.SecondaryServiceRange,
		Mode: c.Network, MTU: c.NetworkMTU, StateDir: c.CertDir, Logger: c.Logger,
	}
}

// checkNetwork rejects ranges that do not fit together. A master that neither allocates pod CIDRs
// nor routes to them does not use the pod ranges, so only its Services must have its address's family.
func (c Config) checkNetwork() error {
	if c.WithoutControllers && !c.RoutePods {
		c.PodRange, c.SecondaryPodRange = netip.Prefix{}, netip.Prefix{}
	}
	errs := []error{c.networkConfig().Validate()}
	for _, pods := range c.podRanges().All() {
		errs = append(errs, c.nodePool(pods).Validate())
	}
	if err := errors.Join(errs...); err != nil {
		return err
	}
	if c.ServiceRange.IsValid() && c.Address.IsValid() && c.ServiceRange.Addr().Is4() != c.Address.Is4() {
		return fmt.Errorf("--advertise-address %s and the first --service-cluster-ip-range, %s, must have the same IP family", c.Address, c.ServiceRange)
	}
	return nil
}
