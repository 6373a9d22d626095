package node

import (
	"context"
	"net/netip"
	"path/filepath"

	"github.com/xebec-io/xebec/internal/dualstack"
	"github.com/xebec-io/xebec/network"
)

func (n *node) networkConfig() network.Config {
	return network.Config{
		Client: n.asProxy, Self: n.asNode, NodeName: n.Name, Address: n.Address, PodRange: n.PodRange, ServiceRange: n.ServiceRange,
		SecondaryAddress: n.SecondaryAddress, SecondaryPodRange: n.SecondaryPodRange, SecondaryServiceRange: n.SecondaryServiceRange,
		Mode: n.Network, BehindNAT: n.BehindNAT, MTU: n.NetworkMTU, StateDir: n.DataDir, Logger: n.Logger,
	}
}

func (n *node) runNetwork(ctx context.Context) error { return network.Run(ctx, n.networkConfig()) }

// configureNetwork must return before the kubelet starts any pod but a static one.
func (n *node) configureNetwork(ctx context.Context, pods []netip.Prefix) error {
	n.gateway.Store(new(dualstack.Gateway(pods[0])))
	if !n.linkGuard.Wait(ctx) {
		return ctx.Err()
	}
	return n.networkConfig().WriteCNI(n.paths.cniConf, filepath.Join(n.DataDir, "addresses"), pods)
}
