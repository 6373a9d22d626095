//go:build linux && !client

package phase

import (
	"fmt"
	"net/netip"

	"github.com/xebec-io/xebec/internal/dualstack"
)

// UpPodRange and IPv4ServiceRange are default ranges. They are pointers because programs may assign to
// the variables that package bootstrap exports for them.
var UpPodRange, IPv4ServiceRange = new(netip.MustParsePrefix("10.244.0.0/16")), new(netip.MustParsePrefix("10.96.0.0/16"))

// DefaultDomain is the cluster's DNS domain unless the user chooses another.
const DefaultDomain = "cluster.local"

// IPv6PodRange is the default for IPv6.
var IPv6PodRange = netip.MustParsePrefix("fd00:10:244::/48")

// DefaultServiceRanges returns one range of each family.
func DefaultServiceRanges() dualstack.Ranges {
	return dualstack.Ranges{*IPv4ServiceRange, netip.MustParsePrefix("fd00:10:96::/112")}
}

// CheckServiceRange rejects a range that is too small.
func CheckServiceRange(p netip.Prefix) error {
	const leastServiceBits = 5
	if most := p.Addr().BitLen() - leastServiceBits; p.Bits() > most {
		return fmt.Errorf("--service-cluster-ip-range %s: use a range of /%d or wider", p, most)
	}
	return nil
}
