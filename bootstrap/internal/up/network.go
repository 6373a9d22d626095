package up

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/bits"
	"net/netip"
	"net/url"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/net/http/httpproxy"

	"github.com/xebec-io/xebec/bootstrap/internal/phase"
	"github.com/xebec-io/xebec/controllers/nodeipam"
	"github.com/xebec-io/xebec/internal/dualstack"
	"github.com/xebec-io/xebec/internal/linux/machine"
)

func (c Config) bridgeName() string { return c.Name + "0" }

func (c Config) gatewayDir() string { return filepath.Join(c.Dir, "gateway") }

func (c Config) bridge() machine.Bridge {
	pods, services := c.ranges()
	return machine.Bridge{
		Name: c.bridgeName(), Address: c.gateway().onBridge(c), IPv6: c.ipv6(c.gateway()), Contained: append(pods.All(), services.All()...),
	}
}

// families returns the cluster's IP families, the primary one first.
func (c Config) families() []dualstack.Family {
	if families, _ := dualstack.ParseFamilies(c.IPFamilies); len(families) > 0 { // Validate reports an error.
		return families
	}
	return slices.MaxFunc([][]dualstack.Family{c.PodRanges.Families(), c.ServiceRanges.Families(), {dualstack.IPv4}},
		func(a, b []dualstack.Family) int { return len(a) - len(b) })
}

func (c Config) ranges() (pods, services dualstack.Ranges) {
	for i, f := range c.families() {
		pods[i] = cmp.Or(c.PodRanges.Of(f), dualstack.Ranges{*phase.UpPodRange, phase.IPv6PodRange}.Of(f))
		services[i] = cmp.Or(c.ServiceRanges.Of(f), phase.DefaultServiceRanges().Of(f))
	}
	return pods, services
}

// checkRanges rejects ranges that the cluster could not use, before they are recorded for good.
func (c Config) checkRanges() error {
	pods, services := c.ranges()
	for _, given := range slices.Concat(c.PodRanges.All(), c.ServiceRanges.All()) {
		if !pods.Covers(given) && !services.Covers(given) {
			return fmt.Errorf("the range %s is not of the cluster's IP families, %s: change --ip-families", given, dualstack.FormatFamilies(c.families()))
		}
	}
	for i, p := range pods.All() {
		nodeBits := 24
		if p.Addr().Is6() {
			nodeBits = 64
		}
		switch most := nodeBits - bits.Len(uint(c.Nodes-1)); {
		case c.Subnet.Overlaps(p) || c.Subnet.Overlaps(services[i]):
			return fmt.Errorf("the subnet %s overlaps the ranges of pods (%s) and services (%s)", c.Subnet, p, services[i])
		case p.Overlaps(services[i]):
			return fmt.Errorf("--cluster-cidr %s overlaps --service-cluster-ip-range %s", p, services[i])
		case p.Bits() > most:
			return fmt.Errorf("--cluster-cidr %s is too small for --nodes %d: use /%d or wider", p, c.Nodes, most)
		}
		if err := errors.Join(nodeipam.Pool{Range: p}.Validate(), phase.CheckServiceRange(services[i])); err != nil {
			return err
		}
	}
	return nil
}

// ipv6 returns a machine's IPv6 address on the bridge, or zero in a cluster without IPv6. It spells
// the IPv4 address: 10.213.0.101 has fd00:10:213:0::101.
func (c Config) ipv6(h sandbox) netip.Prefix {
	if !slices.Contains(c.families(), dualstack.IPv6) {
		return netip.Prefix{}
	}
	a := h.ipv4.As4()
	return netip.MustParsePrefix(fmt.Sprintf("fd00:%d:%d:%d::%d/64", a[0], a[1], a[2], a[3]))
}

// advertised returns a machine's addresses in the cluster's families.
func (c Config) advertised(h sandbox) (addresses dualstack.Addresses) {
	for i, f := range c.families() {
		addresses[i] = dualstack.Addresses{h.ipv4, c.ipv6(h).Addr()}.Of(f)
	}
	return addresses
}

// hostGateway is this host's side of the cluster's network.
func (c Config) hostGateway() machine.Gateway {
	return machine.Gateway{
		Name: "xb-" + c.Name, Dir: c.gatewayDir(), Bridge: c.bridge(), Egress: c.Egress,
		Environ: os.Environ(), NoProxy: []string{".svc", "." + phase.DefaultDomain},
	}
}

func makeNetwork(ctx context.Context, c Config) error {
	if err := machine.LoadBridgeNetfilter(ctx); err != nil {
		return err
	}
	if err := c.hostGateway().Start(ctx, c.program(), "gateway"); err != nil {
		return fmt.Errorf("%w (its log: %s)", err, filepath.Join(c.gatewayDir(), machine.LogFile))
	}
	return nil
}

// proxyWarnings warns the user if kubectl would send its requests to a proxy.
func (c Config) proxyWarnings() []string {
	proxy, err := httpproxy.FromEnvironment().ProxyFunc()(&url.URL{Scheme: "https", Host: c.gateway().api()})
	if proxy == nil || err != nil {
		return nil
	}
	return []string{fmt.Sprintf("[proxy] kubectl would send its requests to the proxy %s: add %s to NO_PROXY", proxy.Host, c.Subnet.Masked())}
}
