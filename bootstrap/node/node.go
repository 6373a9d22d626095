// Package node is what runs on a node: a container runtime, the kubelet, the proxy of Services, the network between pods, and a balancer
// over the masters by which all of them reach the API.
package node

import (
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"path"
	"path/filepath"
	"strconv"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"golang.org/x/sync/errgroup"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/xebec-io/xebec/client"
	"github.com/xebec-io/xebec/client/balancer"
	"github.com/xebec-io/xebec/internal/bundle"
	"github.com/xebec-io/xebec/internal/containerd"
	"github.com/xebec-io/xebec/internal/ociimage"
	"github.com/xebec-io/xebec/internal/pki"
	"github.com/xebec-io/xebec/internal/release"
	"github.com/xebec-io/xebec/kubelet"
	"github.com/xebec-io/xebec/network"
	"github.com/xebec-io/xebec/proxy"
	"github.com/xebec-io/xebec/proxy/nft"
)

// Config is what a node needs to know.
type Config struct {
	Name    string
	DataDir string // absolute
	// CertDir has ca.crt, kubelet and proxy (.crt and .key each).
	CertDir string
	Address netip.Addr
	Masters []string // host:port of some masters; the others are learned from them
	// HealthCheck asks a master whether it serves.
	HealthCheck func(ctx context.Context, master string) error

	PodRange, ServiceRange netip.Prefix
	ClusterDNS             []netip.Addr
	ClusterDomain          string

	CgroupParent string // the pods' control groups are in CgroupParent/Name

	Runtime string // folder with the runtime's programs; empty: those in this binary

	Logger *slog.Logger
}

const (
	apiAddress  = "127.0.0.1:6443" // of the balancer
	kubeletPort = 10250
)

// Run is a node until ctx ends. Its containers go on running, and the next Run finds them.
func Run(ctx context.Context, c Config) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	group, ctx := errgroup.WithContext(ctx)
	err := c.start(ctx, group)
	if err != nil {
		cancel()
	}
	return errors.Join(err, group.Wait())
}

// start gives the group all parts of the node, each when what it needs is there.
func (c Config) start(ctx context.Context, group *errgroup.Group) error {
	metrics := prometheus.NewRegistry()
	metrics.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))

	listener, err := net.Listen("tcp", apiAddress)
	if err != nil {
		return err
	}
	masters := balancer.New(balancer.Config{Listener: listener, Backends: c.Masters, Check: c.HealthCheck, Logger: c.Logger})
	group.Go(func() error { return masters.Run(ctx) })

	asProxy, err := c.client("proxy")
	if err != nil {
		return err
	}
	asNode, err := c.client("kubelet")
	if err != nil {
		return err
	}
	group.Go(func() error { return client.FollowMasters(ctx, asProxy, masters.Set) })
	group.Go(func() error {
		return network.Run(ctx, network.Config{
			Client: asProxy, NodeName: c.Name, Address: c.Address, PodRange: c.PodRange, ServiceRange: c.ServiceRange, Logger: c.Logger,
		})
	})
	group.Go(func() error {
		kernel, err := nft.Open(c.ServiceRange)
		if err != nil {
			return err
		}
		err = proxy.Run(ctx, proxy.Config{Client: asProxy, AsNode: asNode, NodeName: c.Name, Backend: kernel, Logger: c.Logger, Registerer: metrics})
		return errors.Join(err, kernel.Close())
	})

	runtime, err := c.startRuntime(ctx, group)
	if err != nil {
		return err
	}
	k, err := c.newKubelet(asNode, runtime, metrics)
	if err != nil {
		return err
	}
	group.Go(func() error { return k.Run(ctx) })
	return nil
}

// startRuntime starts containerd and brings in the images that every node has: this program, and what holds a pod's namespaces.
func (c Config) startRuntime(ctx context.Context, group *errgroup.Group) (*containerd.Runtime, error) {
	programs, err := bundle.Find(c.Runtime, c.DataDir)
	if err != nil {
		return nil, err
	}
	runtime, err := containerd.New(containerd.Config{
		Programs: programs, Dir: filepath.Join(c.DataDir, "containerd"), SandboxImage: release.PauseImage(), Logger: c.Logger,
	})
	if err != nil {
		return nil, err
	}
	group.Go(func() error { return runtime.Run(ctx) })
	if err := runtime.Wait(ctx); err != nil {
		return nil, err
	}
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	return runtime, ociimage.Install(ctx, runtime.Socket(),
		ociimage.Image{Names: []string{release.Image()}, Program: self, Path: "/xebec"},
		ociimage.Image{Names: []string{release.PauseImage()}, Program: filepath.Join(programs, "pause"), Path: "/pause"})
}

func (c Config) newKubelet(api kubernetes.Interface, runtime *containerd.Runtime, metrics *prometheus.Registry) (*kubelet.Kubelet, error) {
	own, err := pki.ReadTLS(c.CertDir, "kubelet")
	if err != nil {
		return nil, err
	}
	pool, err := pki.ReadPool(filepath.Join(c.CertDir, "ca.crt"))
	if err != nil {
		return nil, err
	}
	listener, err := net.Listen("tcp", ":"+strconv.Itoa(kubeletPort))
	if err != nil {
		return nil, err
	}
	return kubelet.New(kubelet.Config{
		Client: api, NodeName: c.Name, RuntimeEndpoint: runtime.Socket(), RootDir: filepath.Join(c.DataDir, "kubelet"),
		Addresses: []netip.Addr{c.Address},
		ConfigureNetwork: func(_ context.Context, pods []netip.Prefix) error {
			return network.WriteCNI(runtime.CNIConfDir, filepath.Join(c.DataDir, "addresses"), pods)
		},
		ClusterDNS: c.ClusterDNS, ClusterDomain: c.ClusterDomain, CgroupParent: path.Join(c.CgroupParent, c.Name),
		Listener: listener,
		TLS:      &tls.Config{Certificates: []tls.Certificate{own}, ClientCAs: pool, MinVersion: tls.VersionTLS12},
		Version:  release.Kubernetes + "+xebec", Logger: c.Logger, Registerer: metrics,
	})
}

// client reaches the API through the balancer, as the holder of a certificate.
func (c Config) client(name string) (*kubernetes.Clientset, error) {
	return kubernetes.NewForConfig(&rest.Config{
		Host: "https://" + apiAddress,
		TLSClientConfig: rest.TLSClientConfig{
			CAFile: filepath.Join(c.CertDir, "ca.crt"), CertFile: filepath.Join(c.CertDir, name+".crt"), KeyFile: filepath.Join(c.CertDir, name+".key"),
		},
		QPS: 50, Burst: 100,
		ContentConfig: rest.ContentConfig{
			AcceptContentTypes: "application/vnd.kubernetes.protobuf,application/json", ContentType: "application/vnd.kubernetes.protobuf",
		},
	})
}
