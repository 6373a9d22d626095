package bootstrap

import (
	"context"
	"fmt"
	"net/netip"
	"net/url"
	"os"
	"path/filepath"

	"golang.org/x/net/http/httpproxy"

	"github.com/xebec-io/xebec/internal/machine"
)

func (c Config) bridgeName() string { return c.Name + "0" }

func (c Config) gatewayDir() string { return filepath.Join(c.Dir, "gateway") }

func (c Config) bridge() machine.Bridge {
	return machine.Bridge{Name: c.bridgeName(), Address: c.gateway().onBridge(c), Contained: []netip.Prefix{PodRange, ServiceRange}}
}

// hostGateway is this host's side of the cluster's network.
func (c Config) hostGateway() machine.Gateway {
	return machine.Gateway{
		Name: "xb-" + c.Name, Dir: c.gatewayDir(), Bridge: c.bridge(), Egress: c.Egress,
		Environ: os.Environ(), NoProxy: []string{".svc", "." + clusterDomain},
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
