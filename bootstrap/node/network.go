package node

import (
	"context"
	"net/netip"
	"path/filepath"

	"github.com/xebec-io/xebec/network"
)

func (n *node) networkConfig() network.Config {
	return network.Config{
		Client: n.asProxy, Self: n.asNode, NodeName: n.Name, Address: n.Address, PodRange: n.PodRange, ServiceRange: n.ServiceRange,
		SecondaryAddress: n.SecondaryAddress, SecondaryPodRange: n.SecondaryPodRange, SecondaryServiceRange: n.SecondaryServiceRange,
		Mode: n.Network, MTU: n.NetworkMTU, StateDir: n.DataDir, Logger: n.Logger,
	}
}

func (n *node) runNetwork(ctx context.Context) error { return network.Run(ctx, n.networkConfig()) }

func (n *node) configureNetwork(_ context.Context, pods []netip.Prefix) error {
	return n.networkConfig().WriteCNI(n.paths.cniConf, filepath.Join(n.DataDir, "addresses"), pods)
}
