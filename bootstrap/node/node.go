// Package node runs a node: a container runtime, the kubelet, the Service proxy, the pod network,
// and a load balancer through which all of them reach the masters.
//
// The table in components.go lists them. A component that fails is restarted, and the node's
// conditions say so. Containers, routes and rules stay in place meanwhile.
package node

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"path/filepath"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"k8s.io/client-go/kubernetes"

	"github.com/xebec-io/xebec/client/balancer"
	"github.com/xebec-io/xebec/internal/bundle"
	"github.com/xebec-io/xebec/internal/component"
	"github.com/xebec-io/xebec/internal/containerd"
	"github.com/xebec-io/xebec/internal/release"
)

// Config is what a node needs to know.
type Config struct {
	Name    string
	DataDir string // absolute
	// CertDir has ca.crt, kubelet and proxy (.crt and .key each).
	CertDir string
	Address netip.Addr
	Masters []string // host:port of some masters; the others are learned from them
	// BalancerAddress is where the API load balancer listens. Empty: 127.0.0.1:6443.
	BalancerAddress string
	// HealthCheck asks a master whether it serves.
	HealthCheck func(ctx context.Context, master string) error

	PodRange, ServiceRange netip.Prefix
	ClusterDNS             []netip.Addr
	ClusterDomain          string

	CgroupParent string // the pods' control groups are in CgroupParent/Name

	Runtime string // folder with the runtime's programs; empty: those in this binary

	// ManageFirewall keeps pod traffic, the kubelet's port and node ports accepted in the host's firewall.
	ManageFirewall bool

	Logger *slog.Logger
}

const kubeletPort = 10250

// node is the running process.
type node struct {
	Config
	metrics         *prometheus.Registry
	set             *component.Set
	masters         *balancer.Balancer
	runtime         *containerd.Runtime
	asNode, asProxy *kubernetes.Clientset
}

// Run runs a node until ctx ends. Its containers keep running, and the next Run takes them over.
func Run(ctx context.Context, c Config) error {
	c.BalancerAddress = cmp.Or(c.BalancerAddress, "127.0.0.1:6443")
	n := &node{Config: c, metrics: prometheus.NewRegistry()}
	n.metrics.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	n.set = component.NewSet(c.Logger, n.metrics)

	programs, err := bundle.Find(c.Runtime, c.DataDir)
	if err != nil {
		return err
	}
	n.runtime, err = containerd.New(containerd.Config{
		Programs: programs, Dir: filepath.Join(c.DataDir, "containerd"), SandboxImage: release.PauseImage(), Logger: c.Logger,
	})
	if err != nil {
		return err
	}
	if n.asProxy, err = c.client("proxy"); err != nil {
		return err
	}
	if n.asNode, err = c.client("kubelet"); err != nil {
		return err
	}
	listener, err := net.Listen("tcp", c.BalancerAddress)
	if err != nil {
		return fmt.Errorf("API load balancer: %w (on a master's host, choose another port with --balancer-address)", err)
	}
	n.masters = balancer.New(balancer.Config{Listener: listener, Backends: c.Masters, Check: c.HealthCheck, Logger: c.Logger})
	return n.set.Run(ctx, append(n.components(), component.Notifier(n.alive)))
}
