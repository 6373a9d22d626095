package node

import (
	"context"
	"net"
	"net/http"
	"path"
	"path/filepath"
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/xebec-io/xebec/addons/volumes"
	"github.com/xebec-io/xebec/bootstrap/internal/diskwatch"
	"github.com/xebec-io/xebec/bootstrap/internal/host"
	"github.com/xebec-io/xebec/bootstrap/internal/upgrade/agent"
	"github.com/xebec-io/xebec/internal/apis/rotation"
	"github.com/xebec-io/xebec/internal/component"
	"github.com/xebec-io/xebec/internal/diskspace"
	"github.com/xebec-io/xebec/internal/oci/ociimage"
	"github.com/xebec-io/xebec/internal/release"
	"github.com/xebec-io/xebec/internal/wait"
	"github.com/xebec-io/xebec/internal/wellknown/identity"
	"github.com/xebec-io/xebec/kubelet"
	"github.com/xebec-io/xebec/network"
	"github.com/xebec-io/xebec/proxy"
)

// components lists the node's components in start order.
func (n *node) components() []component.Component {
	table := host.SettingsComponent(n.Warnings, n.Logger)
	if n.ManageFirewall {
		table = append(table, component.Component{Name: "firewall", Advisory: true, Run: n.manageFirewall})
	}
	if n.host != nil {
		table = append(table, n.host.AddressComponent(), component.Component{Name: "master-search", Advisory: true, Run: n.searchMasters})
	}
	return append(table, []component.Component{
		{Name: "balancer", Critical: true, Run: n.masters.Run},
		diskwatch.Component(n.Logger, n.metrics, n.DataDir, n.paths.root, n.paths.logs),
		{Name: "disk-reserve", Advisory: true, Run: n.keepReserve},
		{Name: "certificates", Advisory: true, Run: n.keeper.Run},
		{Name: "master-discovery", Advisory: true, Run: n.followMasters},
		{Name: "epoch-file", Advisory: true, Run: n.saveEpoch},
		{Name: "refusals", Advisory: true, Run: n.reportRefusals},
		{Name: "network", Run: n.runNetwork},
		{Name: "network-policy", Run: n.policies.Run},
		{Name: "link-guard", Run: n.linkGuard.Run},
		{Name: "proxy", Run: n.runProxy},
		{Name: "announcer", Advisory: true, Run: n.runAnnouncer},
		{Name: "runtime", Run: n.runRuntime, Ready: n.prepareRuntime},
		{Name: "kubelet", Run: n.runKubelet},
	}...)
}

// keepReserve makes room on a full disk, where the runtime could not even stop a container. It leaves
// half of the reserve for later starts of the node.
func (n *node) keepReserve(ctx context.Context) error {
	reserve := diskspace.OpenReserve(n.DataDir)
	for ok := true; ok; ok = wait.For(ctx, 5*time.Second) {
		if reserve.Refill(); !reserve.Low() {
			reserve.MakeRoom()
		}
	}
	return nil
}

func (n *node) runProxy(ctx context.Context) error {
	if !n.linkGuard.Wait(ctx) { // A Service may have endpoints in other clusters.
		return nil
	}
	metrics := component.NewRegisterer(n.metrics)
	defer metrics.Release()
	return proxy.Run(ctx, proxy.Config{
		Client: n.asProxy, AsNode: n.asNode, NodeName: n.Name, Mode: n.ProxyMode, Scheduler: n.IPVSScheduler,
		ServiceRanges: n.serviceRanges(), PodRanges: n.podRanges(), Addresses: n.addresses(),
		HealthAddress: ":" + strconv.Itoa(proxy.HealthPort), StatusAddress: "127.0.0.1:" + strconv.Itoa(proxy.StatusPort),
		Logger: n.Logger, Registerer: metrics,
	})
}

func (n *node) runRuntime(ctx context.Context) error {
	if n.runtime == nil {
		<-ctx.Done() // An external runtime has its own supervisor, and the kubelet reports its health.
		return nil
	}
	return n.runtime.Run(ctx)
}

func (n *node) runtimeSocket() string {
	if n.runtime == nil {
		return n.paths.socket
	}
	return n.runtime.Socket()
}

// prepareRuntime waits for the runtime and imports the images that every node has: this program, and
// the pause image.
func (n *node) prepareRuntime(ctx context.Context) error {
	if n.runtime == nil {
		name, systemd, err := inspectExternal(ctx, n.paths.socket)
		if err != nil {
			return err
		}
		if systemd {
			n.slice = podSlice
		}
		if name != "containerd" {
			n.Logger.Warn("images can be imported into containerd only; load this image for the add-ons yourself", "runtime", name, "image", release.Image())
			return nil
		}
	} else if err := n.runtime.Wait(ctx); err != nil {
		return err
	}
	const self = "/proc/self/exe" // An upgrade may have replaced the file.
	return ociimage.Install(ctx, n.runtimeSocket(),
		ociimage.Image{Names: []string{release.Image()}, Program: self, Path: "/xebec", Logger: n.Logger},
		ociimage.Image{Names: []string{release.PauseImage()}, Program: filepath.Join(n.programs, "pause"), Path: "/pause"})
}

func (n *node) runKubelet(ctx context.Context) error {
	listener, err := net.Listen("tcp", ":"+strconv.Itoa(kubeletPort))
	if err != nil {
		return err
	}
	defer listener.Close()
	metrics := component.NewRegisterer(n.metrics)
	defer metrics.Release()
	k, err := kubelet.New(kubelet.Config{
		Client: n.asNode, NodeName: n.Name, RuntimeEndpoint: n.runtimeSocket(),
		RootDir: n.paths.root, LogDir: n.paths.logs, LogLinkDir: n.paths.logLinks, ResolvConf: n.ResolvConf,
		Labels: n.object.labels, Taints: n.object.taints, Reserved: n.object.reserved, MaxPods: n.MaxPods,
		HostStopping: hostStopping,
		Addresses:    n.addresses().All(), ExternalAddresses: n.ExternalAddresses,
		ProviderID: n.ProviderID, CloudController: n.CloudProvider == externalCloud, BehindNAT: n.BehindNAT,
		ConfigureNetwork: n.configureNetwork, ExternalCNI: n.Network == network.None, AdmitToNetwork: n.policies.Admit,
		ClusterDNS: n.ClusterDNS, ClusterDomain: n.ClusterDomain,
		CgroupParent: path.Join(n.CgroupParent, n.Name), CgroupSlice: n.slice, Policy: n.Policy,
		StaticPodPath: n.StaticPodPath, MaxParallelImagePulls: n.MaxParallelImagePulls,
		CredentialProviderConfig: n.CredentialProviderConfig, CredentialProviderBinDir: n.CredentialProviderBinDir,
		Listener: listener, TLS: n.kubeletTLS(),
		Routes: map[string]http.Handler{
			volumes.NodeRoute:                       volumes.NodeHandler(n.paths.root),
			ociimage.Route:                          ociimage.Handler(n.runtimeSocket()),
			ociimage.CopyRoute:                      ociimage.CopyHandler(n.runtimeSocket()),
			"POST " + rotation.NodeCertificatesPath: http.HandlerFunc(n.serveRenewal),
			"POST " + identity.NodeMastersPath:      http.HandlerFunc(n.serveMasters),
			"GET /metrics":                          promhttp.HandlerFor(n.metrics, promhttp.HandlerOpts{}),
			agent.Route:                             agent.OnlyMasters(agent.Handler(n.Name, n.DataDir)),
		},
		Health:  func() kubelet.Health { return health(n.set.Statuses()) },
		Version: release.Running().KubeletVersion(), Logger: n.Logger, Registerer: metrics,
	})
	if err != nil {
		return err
	}
	return k.Run(ctx)
}
