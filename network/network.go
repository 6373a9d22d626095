//go:build linux && !client

package network

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"time"

	"k8s.io/client-go/kubernetes"

	"github.com/xebec-io/xebec/internal/component"
	"github.com/xebec-io/xebec/internal/dualstack"
)

// checkInterval is how often routes and rules that another program removed are restored.
const checkInterval = 2 * time.Second

// Config is what a node's network needs.
type Config struct {
	Client kubernetes.Interface
	// Self may write this host's own objects: the Node, or the Lease of a host that is no node. With
	// nil the host announces nothing, so other hosts reach it only by direct routes.
	Self     kubernetes.Interface
	NodeName string
	Address  netip.Addr // the node's IP

	PodRange     netip.Prefix // the cluster CIDR, which contains every node's pod CIDR
	ServiceRange netip.Prefix

	// These are of the other IP family, in a dual-stack cluster. Without SecondaryAddress, the pod
	// traffic of that family takes a tunnel.
	SecondaryAddress                         netip.Addr
	SecondaryPodRange, SecondaryServiceRange netip.Prefix

	// BehindNAT says that no host can open a connection to this node. Its Node object must then have
	// the first address of each pod CIDR as its internal address.
	BehindNAT bool

	Mode     Mode
	MTU      int    // of the network between the hosts; 0: that of the interface with Address
	StateDir string // for KeyFile

	Logger *slog.Logger
}

// KeyFile is the name of the private WireGuard key in Config.StateDir.
const KeyFile = "wireguard.key"

func (c Config) addresses() dualstack.Addresses {
	return dualstack.Addresses{c.Address, c.SecondaryAddress}
}
func (c Config) podRanges() dualstack.Ranges {
	return dualstack.Ranges{c.PodRange, c.SecondaryPodRange}
}

func (c Config) serviceRanges() dualstack.Ranges {
	return dualstack.Ranges{c.ServiceRange, c.SecondaryServiceRange}
}

// Run keeps the node's routes in sync with the Node objects until ctx is done. The routes stay in
// place afterwards, so that pod traffic continues while this process restarts.
func Run(ctx context.Context, c Config) error {
	if !c.Address.IsValid() || !c.PodRange.IsValid() || !c.ServiceRange.IsValid() {
		return errors.New("network: a node needs an address, a pod range and a Service range")
	}
	return run(ctx, c, true)
}

// Route is like Run for a host that runs no pods but must reach them, such as a master that calls
// webhooks. It requires Client and PodRange. For tunnels it also needs Self, NodeName, Address and
// StateDir. It uses the mode of each node.
func Route(ctx context.Context, c Config) error { return run(ctx, c, false) }

func run(ctx context.Context, c Config, isNode bool) (err error) {
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	if err := c.Validate(); err != nil {
		return err
	}
	r, err := newRouter(c, isNode)
	if err != nil {
		return fmt.Errorf("network: %w", err)
	}
	defer func() { err = errors.Join(err, r.close()) }()

	group, ctx := component.WithContext(ctx)
	hosts, err := watchHosts(ctx, c, group)
	if err != nil {
		return fmt.Errorf("network: %w", err)
	}
	if c.Self != nil {
		group.Go(func() error { return r.announce(ctx, hosts) })
		if isNode {
			group.Go(func() error { return r.probe(ctx, hosts) })
		}
	}
	group.Go(func() error { return r.reconcile(ctx, hosts) })
	return group.Wait()
}

// reconcile syncs the kernel's state on every change of a host and periodically. It returns if the
// node-local part fails, because the node cannot run pods in that case.
func (r *router) reconcile(ctx context.Context, hosts *hostWatch) error {
	check := time.NewTicker(checkInterval)
	defer check.Stop()
	reported := ""
	for {
		if err := watched(ctx, r.prepare); err != nil {
			return fmt.Errorf("network: %w", err)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-hosts.changed:
		case <-check.C:
		}
		if !hosts.synced() {
			continue // A partial list would remove routes that are in use.
		}
		err := watched(ctx, func() error { return r.sync(hosts.list(time.Now())) })
		if err != nil && err.Error() != reported {
			r.Logger.Error("routes to other nodes' pods failed; retrying", "err", err)
		}
		reported = fmt.Sprint(err)
	}
}

// watched calls f, and reports the component as stuck if the kernel does not respond to it.
func watched(ctx context.Context, f func() error) error {
	defer component.Busy(ctx, 5*time.Minute)()
	return f()
}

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
