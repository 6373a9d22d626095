package node

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/netip"
	"os"
	"path"
	"path/filepath"
	"strconv"

	"github.com/xebec-io/xebec/client"
	"github.com/xebec-io/xebec/internal/component"
	"github.com/xebec-io/xebec/internal/ociimage"
	"github.com/xebec-io/xebec/internal/release"
	"github.com/xebec-io/xebec/kubelet"
	"github.com/xebec-io/xebec/network"
	"github.com/xebec-io/xebec/proxy"
	"github.com/xebec-io/xebec/proxy/nft"
)

// components is the table of a node, in the order of their start.
func (n *node) components() []component.Component {
	var table []component.Component
	if n.ManageFirewall {
		table = append(table, component.Component{Name: "firewall", Advisory: true, Run: n.manageFirewall})
	}
	return append(table, []component.Component{
		{Name: "balancer", Critical: true, Run: n.masters.Run},
		{Name: "master-discovery", Advisory: true, Run: n.followMasters},
		{Name: "network", Run: n.runNetwork},
		{Name: "proxy", Run: n.runProxy},
		{Name: "containerd", Run: n.runtime.Run, Ready: n.prepareRuntime},
		{Name: "kubelet", Run: n.runKubelet},
	}...)
}

func (n *node) followMasters(ctx context.Context) error {
	return client.FollowMasters(ctx, n.asProxy, n.masters.Set)
}

func (n *node) runNetwork(ctx context.Context) error {
	return network.Run(ctx, network.Config{
		Client: n.asProxy, NodeName: n.Name, Address: n.Address, PodRange: n.PodRange, ServiceRange: n.ServiceRange, Logger: n.Logger,
	})
}

func (n *node) runProxy(ctx context.Context) (err error) {
	kernel, err := nft.Open(n.ServiceRange)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, kernel.Close()) }()
	metrics := component.NewRegisterer(n.metrics)
	defer metrics.Release()
	return proxy.Run(ctx, proxy.Config{Client: n.asProxy, AsNode: n.asNode, NodeName: n.Name, Backend: kernel, Logger: n.Logger, Registerer: metrics})
}

// prepareRuntime waits for containerd and imports the images that every node has: this program, and
// the pause image.
func (n *node) prepareRuntime(ctx context.Context) error {
	if err := n.runtime.Wait(ctx); err != nil {
		return err
	}
	self, err := os.Executable()
	if err != nil {
		return err
	}
	return ociimage.Install(ctx, n.runtime.Socket(),
		ociimage.Image{Names: []string{release.Image()}, Program: self, Path: "/xebec", Logger: n.Logger},
		ociimage.Image{Names: []string{release.PauseImage()}, Program: filepath.Join(n.runtime.Programs, "pause"), Path: "/pause"})
}

func (n *node) runKubelet(ctx context.Context) error {
	config, err := n.kubeletTLS()
	if err != nil {
		return err
	}
	listener, err := net.Listen("tcp", ":"+strconv.Itoa(kubeletPort))
	if err != nil {
		return err
	}
	defer listener.Close()
	metrics := component.NewRegisterer(n.metrics)
	defer metrics.Release()
	k, err := kubelet.New(kubelet.Config{
		Client: n.asNode, NodeName: n.Name, RuntimeEndpoint: n.runtime.Socket(), RootDir: filepath.Join(n.DataDir, "kubelet"),
		Addresses: []netip.Addr{n.Address},
		ConfigureNetwork: func(_ context.Context, pods []netip.Prefix) error {
			return network.WriteCNI(n.runtime.CNIConfDir, filepath.Join(n.DataDir, "addresses"), pods)
		},
		ClusterDNS: n.ClusterDNS, ClusterDomain: n.ClusterDomain, CgroupParent: path.Join(n.CgroupParent, n.Name),
		Listener: listener, TLS: config,
		Routes:  map[string]http.Handler{ociimage.Route: ociimage.Handler(n.runtime.Socket())},
		Health:  func() kubelet.Health { return health(n.set.Statuses()) },
		Version: release.Kubernetes + "+xebec", Logger: n.Logger, Registerer: metrics,
	})
	if err != nil {
		return err
	}
	return k.Run(ctx)
}
