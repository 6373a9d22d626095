// Package node runs a node: a container runtime, the kubelet, the Service proxy, the pod network,
// and a load balancer through which all of them reach the masters.
//
// The table in components.go lists them. A component that fails is restarted, and the node's
// conditions say so. Containers, routes and rules stay in place meanwhile.
package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"k8s.io/client-go/kubernetes"

	"github.com/xebec-io/xebec/bootstrap/internal/certs"
	"github.com/xebec-io/xebec/bootstrap/internal/epoch"
	"github.com/xebec-io/xebec/bootstrap/internal/host"
	"github.com/xebec-io/xebec/bootstrap/internal/linkguard"
	"github.com/xebec-io/xebec/client/balancer"
	"github.com/xebec-io/xebec/internal/component"
	"github.com/xebec-io/xebec/internal/diskspace"
	"github.com/xebec-io/xebec/internal/dualstack"
	"github.com/xebec-io/xebec/internal/linux/cgroup"
	"github.com/xebec-io/xebec/internal/linux/resolvconf"
	"github.com/xebec-io/xebec/internal/linux/selinux"
	"github.com/xebec-io/xebec/internal/oci/bundle"
	"github.com/xebec-io/xebec/internal/oci/containerd"
	"github.com/xebec-io/xebec/internal/pki"
	"github.com/xebec-io/xebec/internal/release"
	"github.com/xebec-io/xebec/internal/wellknown/hostport"
	"github.com/xebec-io/xebec/kubelet"
	"github.com/xebec-io/xebec/network"
	"github.com/xebec-io/xebec/proxy"
)

// Config configures a node.
type Config struct {
	Name    string
	DataDir string // absolute
	// CertDir has ca.crt, kubelet and proxy (.crt and .key each).
	CertDir string
	Address netip.Addr
	Masters []string // host:port of some masters; the others are learned from them
	// BalancerAddress is where the API load balancer listens. Empty: 127.0.0.1:6443.
	BalancerAddress string
	// HealthCheck, if set, is a further check of a master that is ready.
	HealthCheck func(ctx context.Context, master string) error

	PodRange, ServiceRange netip.Prefix
	ClusterDNS             []netip.Addr
	ClusterDomain          string
	Network                network.Mode
	NetworkMTU             int // between the hosts; 0: that of the interface with Address

	// The secondary ranges are those of the other IP family in a dual-stack cluster, and zero
	// otherwise. SecondaryAddress is the host's address in the family that Address does not have, or
	// zero. A host needs an address only in the primary family.
	SecondaryPodRange, SecondaryServiceRange netip.Prefix
	SecondaryAddress                         netip.Addr

	// ExternalAddresses lead to the node from outside, such as through a cloud's one-to-one NAT.
	ExternalAddresses []netip.Addr
	ProviderID        string // names the machine in its cloud; may be empty
	CloudProvider     string // "external" if a cloud controller initializes the node, else empty

	// BehindNAT makes the node reachable through tunnels that it opens itself.
	BehindNAT bool

	ProxyMode     proxy.Mode
	IPVSScheduler string // empty: rr

	// CgroupParent has the pods' cgroups, in CgroupParent/Name. If it is /xebec and the host runs
	// systemd, or if an external runtime uses the systemd driver, they are in xebec.slice instead.
	CgroupParent string

	Runtime string // folder with the runtime's programs; empty: those in this binary

	// ManageFirewall keeps pod traffic, the kubelet's port and node ports accepted in the host's firewall.
	ManageFirewall bool

	// RuntimeEndpoint is the CRI socket of an existing runtime. Empty: the node runs its own containerd.
	RuntimeEndpoint string
	// ContainerdConfigDir has drop-in files for the node's own containerd. It may be empty or missing.
	ContainerdConfigDir string
	// RegistryMirrors (REGISTRY=URL), RegistryCAs (REGISTRY=FILE) and InsecureRegistries (plain HTTP)
	// configure the node's own containerd.
	RegistryMirrors, RegistryCAs, InsecureRegistries []string

	StaticPodPath string // absolute directory of static pod manifests; empty: none

	MaxParallelImagePulls int // 0: 5
	// CredentialProviderConfig configures the image credential plugins in CredentialProviderBinDir.
	CredentialProviderConfig, CredentialProviderBinDir string

	// StandardPaths puts pods, logs, CNI files and network namespaces where third-party software expects them.
	StandardPaths bool
	// Sandboxed marks a node of `xebec up`, which mounts its data at the standard paths.
	Sandboxed           bool
	RootDir, PodLogsDir string // absolute; override the places of pods and of their logs
	ResolvConf          string // the resolver file for pods; empty: that with the host's real name servers

	Labels         []string // KEY=VALUE
	Taints         []string // KEY[=VALUE]:EFFECT, applied when the node first registers
	SystemReserved []string // RESOURCE=QUANTITY, which pods cannot use
	MaxPods        int      // 0: 110
	Policy         kubelet.ResourcePolicy

	// DeleteVolumes makes Purge delete the persistent volumes on the node's disk too.
	DeleteVolumes bool

	// Warnings about the settings are logged, and shown as a problem of the component "settings".
	Warnings []string

	Logger *slog.Logger
}

const (
	kubeletPort = hostport.Kubelet

	defaultCgroupParent = "/xebec"
	podSlice            = "/xebec.slice"
)

// node is the running process.
type node struct {
	Config
	metrics         *prometheus.Registry
	set             *component.Set
	masters         *balancer.Balancer
	mastersMu       sync.Mutex          // orders the changes of its list and of mastersFile
	runtime         *containerd.Runtime // nil with an external runtime
	programs        string
	paths           layout
	object          registration
	slice           string // of all pods; empty with the cgroupfs driver
	asNode, asProxy *kubernetes.Clientset
	policies        *network.Policies
	linkGuard       *linkguard.Guard

	host *host.Local // nil unless `xebec init` or `xebec join` has set this node up

	gateway atomic.Pointer[netip.Addr] // of its pods, in the primary family; nil until it is known

	guard   *epoch.Guard
	refusal atomic.Pointer[epoch.Refusal] // the last one that is not reported yet

	cas          *pki.Bundle
	renewal      renewal
	certificates map[string]*pki.Reloader // by name
	keeper       *certs.Keeper
}

// Run runs a node until ctx ends. Its containers keep running, and the next Run takes them over.
func Run(ctx context.Context, c Config) error {
	c.BalancerAddress = cmp.Or(c.BalancerAddress, "127.0.0.1:6443")
	h := host.OwnerOf(c.CertDir, host.Node)
	if h != nil {
		if err := h.Settle(ctx, &c.Address, &c.SecondaryAddress, c.Logger); err != nil {
			return err
		}
		if h.Record.Moved() {
			c.Masters = h.Record.Masters
		}
	}
	n := &node{Config: c, host: h, metrics: prometheus.NewRegistry()}
	n.metrics.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	n.set = component.NewSet(c.Logger, n.metrics)

	diskspace.OpenReserve(c.DataDir).MakeRoom()
	err := n.prepare()
	if err != nil {
		return err
	}
	// containerd and its shims inherit the score. No container can get a lower one than they have.
	if err := os.WriteFile("/proc/self/oom_score_adj", []byte("-999"), 0); err != nil {
		c.Logger.Info("the node, its runtime and Guaranteed pods are not protected from the OOM killer; that needs CAP_SYS_RESOURCE", "err", err)
	}
	if err := n.openCertificates(ctx); err != nil {
		return fmt.Errorf("certificates: %w", err)
	}
	if n.asProxy, err = n.client(c.BalancerAddress, certs.Proxy); err != nil {
		return err
	}
	if n.asNode, err = n.client(c.BalancerAddress, certs.Kubelet); err != nil {
		return err
	}
	n.policies = network.NewPolicies(n.networkConfig())
	n.linkGuard = linkguard.New(n.asProxy, n.podRanges().Families(), c.Logger)
	listener, err := net.Listen("tcp", c.BalancerAddress)
	if err != nil {
		return fmt.Errorf("API load balancer: %w (on a master's host, choose another port with --balancer-address)", err)
	}
	n.guard = epoch.OpenGuard(c.DataDir, epoch.NewProber(n.cas))
	n.masters = balancer.New(balancer.Config{Listener: listener, Backends: c.knownMasters(), Check: n.checkMaster, Admit: n.guard.Admit, Logger: c.Logger})
	return n.set.Run(ctx, append(n.components(), component.Notifier(n.alive)))
}

// Check returns the error that Run would find in the settings and in the files that they name. It
// changes nothing, except that it may load a kernel module.
func (c Config) Check() error {
	if err := (&node{Config: c}).readSettings(); err != nil {
		return err
	}
	if c.RuntimeEndpoint == "" {
		runtime, err := containerd.New(containerd.Config{Dir: filepath.Join(c.DataDir, "containerd"), Registries: c.registries(), DropInDir: c.ContainerdConfigDir})
		if err == nil {
			err = runtime.CheckDropIns()
		}
		if err != nil {
			return err
		}
	}
	return kubelet.CheckCredentialProviders(c.CredentialProviderConfig, c.CredentialProviderBinDir)
}

func (c Config) registries() containerd.Registries {
	return containerd.Registries{Mirrors: c.RegistryMirrors, CAs: c.RegistryCAs, Insecure: c.InsecureRegistries}
}

func (n *node) readSettings() (err error) {
	if n.object, err = n.registration(); err != nil {
		return err
	}
	if err := errors.Join(n.checkCloud(), n.checkNAT(), n.Policy.Validate(), n.networkConfig().Validate()); err != nil {
		return err
	}
	if err := (proxy.Config{Mode: n.ProxyMode, Scheduler: n.IPVSScheduler}).Check(); err != nil {
		return err
	}
	if n.Sandboxed {
		// The disk is the user's and may be full of other things. Disk pressure still frees images.
		n.Policy.ImageGCHighPercent = 100
	}
	n.paths = n.layout()
	switch {
	case n.MaxPods < 0:
		return errors.New("--max-pods must not be negative")
	case n.StaticPodPath != "" && !filepath.IsAbs(n.StaticPodPath):
		return errors.New("--pod-manifest-path must be an absolute path")
	case n.MaxParallelImagePulls < 0:
		return errors.New("--max-parallel-image-pulls must not be negative")
	case n.CredentialProviderConfig != "" && !filepath.IsAbs(n.CredentialProviderBinDir):
		return errors.New("--image-credential-provider-config needs --image-credential-provider-bin-dir with an absolute path")
	case !filepath.IsAbs(n.paths.root) || !filepath.IsAbs(n.paths.logs):
		return errors.New("--root-dir and --pod-logs-dir must be absolute paths")
	case n.paths.socket != "" && !filepath.IsAbs(n.paths.socket):
		return errors.New("--container-runtime-endpoint must be a socket, such as unix:///run/containerd/containerd.sock")
	case n.paths.socket != "" && !n.registries().Empty():
		return errors.New("the registry settings apply to the built-in runtime only; with --container-runtime-endpoint, configure that runtime")
	}
	if _, err := os.Stat(n.ResolvConf); n.ResolvConf != "" && err != nil {
		return fmt.Errorf("--resolv-conf: %w", err)
	}
	return nil
}

// confinesWithSELinux is false in a sandbox, which runs in the domain of a user's shell.
func (n *node) confinesWithSELinux() bool {
	if n.Sandboxed || !selinux.Enabled() {
		return false
	}
	err := selinux.CheckContainers()
	if err != nil {
		n.Logger.Warn("SELinux does not confine containers", "err", err)
	}
	return err == nil
}

// prepare checks the settings, and then creates the node's directories.
func (n *node) prepare() (err error) {
	if err := n.readSettings(); err != nil {
		return err
	}
	file := cmp.Or(n.ResolvConf, resolvconf.Find())
	if servers, _ := resolvconf.Servers(file); len(servers) == 0 {
		n.Logger.Warn("pods have no upstream name server, so names outside the cluster do not resolve; set --resolv-conf", "file", file)
	}
	if n.programs, err = bundle.Find(n.Runtime, n.DataDir); err != nil {
		return err
	}
	if n.paths.socket == "" {
		if n.CgroupParent == defaultCgroupParent && cgroup.SystemdRuns() {
			n.slice = podSlice
		}
		n.runtime, err = containerd.New(containerd.Config{
			SystemdCgroup: n.slice != "", SELinux: n.confinesWithSELinux(),
			Programs: n.programs, Dir: filepath.Join(n.DataDir, "containerd"), SandboxImage: release.PauseImage(),
			CNIConfDir: n.paths.cniConf, CNIBinDir: n.paths.cniBin, Registries: n.registries(), Logger: n.Logger,
			Handlers: containerd.FindHandlers(containerd.HandlerDirs(), "/sys", n.Logger), DropInDir: n.ContainerdConfigDir, StandardNetNS: n.paths.netns != "",
		})
		if err != nil {
			return err
		}
		n.runtime.PreferCrun()
	}
	if n.Sandboxed {
		if err := mountStandardPaths(n.DataDir); err != nil {
			return err
		}
	}
	if err := errors.Join(n.paths.install(n.DataDir, n.programs), recordSysctls(n.DataDir, n.networkConfig().Sysctls())); err != nil {
		return err
	}
	if !n.Sandboxed { // A sandbox leaves the machine's settings alone.
		n.tuneKernel()
	}
	return n.paths.shareRoot(n.DataDir)
}

func (c Config) addresses() dualstack.Addresses {
	return dualstack.Addresses{c.Address, c.SecondaryAddress}
}
func (c Config) podRanges() dualstack.Ranges {
	return dualstack.Ranges{c.PodRange, c.SecondaryPodRange}
}

func (c Config) serviceRanges() dualstack.Ranges {
	return dualstack.Ranges{c.ServiceRange, c.SecondaryServiceRange}
}
