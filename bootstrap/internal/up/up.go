package up

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"k8s.io/client-go/rest"

	"github.com/xebec-io/xebec/bootstrap/internal/addon"
	"github.com/xebec-io/xebec/bootstrap/internal/certs"
	"github.com/xebec-io/xebec/bootstrap/internal/host"
	"github.com/xebec-io/xebec/bootstrap/internal/phase"
	"github.com/xebec-io/xebec/internal/linux/machine"
	"github.com/xebec-io/xebec/proxy"
)

// Up starts the cluster and returns when it is ready. It writes one line per phase to progress.
func Up(ctx context.Context, c Config, progress io.Writer) error {
	if err := c.Validate(); err != nil {
		return err
	}
	if err := c.proxy().Check(); err != nil { // The nodes have this host's kernel.
		return err
	}
	warnings, err := checkHost(ctx, c)
	for _, w := range warnings {
		fmt.Fprintln(progress, "warning:", w)
	}
	if err != nil {
		return err
	}
	return phase.Run(ctx, progress, c.phases())
}

// phases bring the cluster up, in this order.
func (c Config) phases() []phase.Phase {
	step := func(name string, run func(context.Context, Config) error) phase.Phase {
		return phase.Phase{Name: name, Run: func(ctx context.Context) error { return run(ctx, c) }}
	}
	phases := []phase.Phase{
		step("prepare the directory", prepareDir),
		step("make certificates", makeCertificates),
		step("make the network", makeNetwork),
		step("start the masters", startMasters),
		step("start the API load balancer", startBalancer),
		step("start the nodes", startNodes),
	}
	phases = append(phases, phase.ReachAPIAddress(c.APIAddress, c.pkiDir())...)
	phases = append(phases, addon.Phases(c.disabled(), c.connect, c.cluster(), c.Nodes)...)
	if c.Example {
		phases = append(phases, addon.Phase("start the example", c.example(), c.connect, c.cluster(), c.Nodes))
	}
	return append(phases, step("write the kubeconfig", writeKubeconfig))
}

// example returns the example application, with its Ingress if that can get an address.
func (c Config) example() []addon.Addon {
	if slices.Contains(c.disabled(), addon.Ingress.Name) || slices.Contains(c.disabled(), addon.LoadBalancer.Name) {
		return []addon.Addon{addon.Example}
	}
	return []addon.Addon{addon.Example, addon.ExampleIngress}
}

func (c Config) connect() (*rest.Config, error) {
	_, config, err := phase.Client(c.gateway().api(), c.pkiDir(), certs.Admin)
	return config, err
}

func (c Config) disabled() []string {
	return strings.FieldsFunc(c.Disable, func(r rune) bool { return r == ',' || r == ' ' })
}

func (c Config) cluster() phase.Cluster {
	pods, services := c.ranges()
	return phase.Cluster{
		PodRanges: pods, ServiceRanges: services, Domain: phase.DefaultDomain, Masters: c.apiAddresses(),
		SANs: []string{c.gateway().address.String()}, CertificateLifetime: c.CertificateLifetime,
		APIAddress: c.APIAddress, LoadBalancerAddresses: c.LoadBalancerAddresses, WithoutProxy: c.ProxyMode == proxy.None,
		Hardened: c.Hardened,
	}
}

// cgroup is above the control groups of every node's pods.
func (c Config) cgroup() string { return "/" + c.Name }

// host returns the sandbox as the phases know it.
func (c Config) host(s sandbox) host.Host {
	return &host.Sandbox{
		Program: c.program(), Advertised: c.advertised(s),
		Machine: c.hostGateway().Connect(machine.Config{Name: s.name, Dir: s.dir, Address: s.onBridge(c), IPv6: c.ipv6(s)}),
	}
}
