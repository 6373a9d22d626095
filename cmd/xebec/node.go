//go:build linux && !client

package main

import (
	"errors"
	"fmt"
	"net/netip"
	"path/filepath"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/xebec-io/xebec/bootstrap/node"
	"github.com/xebec-io/xebec/internal/dualstack"
	"github.com/xebec-io/xebec/network"
	"github.com/xebec-io/xebec/proxy"
)

const (
	networkUsage    = "how pods reach those of other hosts: auto (direct routes on one link, else VXLAN), vxlan, wireguard, or none for your own CNI plugin"
	networkMTUUsage = "MTU of the network between the hosts (default: that of this host's interface)"
)

// addProxyFlags defines the flags of the Service proxy. A master only hands them to hosts that join.
func addProxyFlags(f *pflag.FlagSet, mode *proxy.Mode, scheduler *string) {
	f.StringVar((*string)(mode), "proxy-mode", "", "what forwards the traffic of Services: nftables, ipvs, or none for your own proxy (default nftables)")
	f.StringVar(scheduler, "ipvs-scheduler", "", "how --proxy-mode ipvs chooses an endpoint, such as rr, lc, sh or mh (default rr)")
}

func nodeCommand() *cobra.Command {
	var (
		cfg                          node.Config
		address, pods, services, dns string
		external                     string
		hardened                     bool
	)
	var logCopy logCopyFlag
	c := &cobra.Command{
		Use:     "node",
		Short:   "Run a node: container runtime, kubelet, proxy and network",
		Example: "  xebec node --name node-1 --node-ip 192.0.2.21 --masters 192.0.2.11:6443 --standard-paths",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := errors.Join(
				parseAddresses("--node-ip", address, &cfg.Address, &cfg.SecondaryAddress),
				parseRanges("--cluster-cidr", pods, &cfg.PodRange, &cfg.SecondaryPodRange),
				parseRanges("--service-cluster-ip-range", services, &cfg.ServiceRange, &cfg.SecondaryServiceRange),
			); err != nil {
				return err
			}
			if external != "" {
				var pair dualstack.Addresses
				if err := parseAddresses("--external-address", external, &pair[0], &pair[1]); err != nil {
					return err
				}
				cfg.ExternalAddresses = pair.All()
			}
			resolver, err := netip.ParseAddr(dns)
			if err != nil {
				return fmt.Errorf("--cluster-dns: %w", err)
			}
			cfg.ClusterDNS = []netip.Addr{resolver}
			if cfg.DataDir, err = filepath.Abs(cfg.DataDir); err != nil {
				return err
			}
			if cfg.CertDir == "" {
				cfg.CertDir = filepath.Join(cfg.DataDir, "pki")
			}
			if !cmd.Flags().Changed("seccomp-default") {
				cfg.Policy.SeccompDefault = hardened
			}
			var checkOnly bool
			if cfg.Warnings, checkOnly = settingsOf(cmd); checkOnly {
				return cfg.Check()
			}
			cfg.Logger = logCopy.newLogger(cfg.Name, "node")
			return logCopy.end(node.Run(cmd.Context(), cfg))
		},
	}
	f := c.Flags()
	f.SortFlags = false
	f.StringVar(&cfg.Name, "name", "", "name of this node, unique in the cluster")
	f.StringVar(&cfg.DataDir, "data-dir", "/var/lib/xebec/node", "directory for this node's images, keys and state")
	f.StringVar(&cfg.CertDir, "cert-dir", "", "directory with the certificates and keys (default DATA-DIR/pki)")
	f.StringVar(&address, "node-ip", "", "IP address at which other hosts reach this node"+pairUsage)
	f.StringVar(&external, "external-address", "", "public IP address that leads to this node, which LoadBalancer Services and Ingresses then show"+pairUsage)
	f.BoolVar(&cfg.BehindNAT, "behind-nat", false, "other hosts cannot connect to this node, so it opens tunnels to them; join detects a NAT")
	f.StringVar(&cfg.CloudProvider, "cloud-provider", "", "set to external if a cloud controller manager initializes this node")
	f.StringVar(&cfg.ProviderID, "provider-id", "", "name of this machine in its cloud, in the form that the cloud's controllers expect")
	f.StringSliceVar(&cfg.Masters, "masters", nil, "API addresses of one or more masters, as HOST:PORT; the node discovers the others")
	f.StringVar(&cfg.BalancerAddress, "balancer-address", "127.0.0.1:6443", "address on which the node's API load balancer listens")
	f.StringVar(&pods, "cluster-cidr", "10.244.0.0/16", "address range of the whole cluster's pods"+pairUsage)
	f.StringVar(&services, "service-cluster-ip-range", "10.96.0.0/16", "address range of Services"+pairUsage)
	f.StringVar(&dns, "cluster-dns", "10.96.0.10", "IP address of the cluster's DNS Service")
	f.StringVar(&cfg.ClusterDomain, "cluster-domain", "cluster.local", "DNS domain of Services")
	f.StringVar((*string)(&cfg.Network), "network", string(network.Auto), networkUsage)
	f.IntVar(&cfg.NetworkMTU, "network-mtu", 0, networkMTUUsage)
	addProxyFlags(f, &cfg.ProxyMode, &cfg.IPVSScheduler)
	f.StringVar(&cfg.CgroupParent, "cgroup-parent", "/xebec", "parent cgroup of the pods' cgroups; on a host with systemd, the default stands for xebec.slice")
	f.StringVar(&cfg.Runtime, "runtime-dir", "", "directory with containerd, runc and the CNI plugins (default: those built into this program)")
	f.BoolVar(&cfg.ManageFirewall, "manage-firewall", false, "keep pod traffic, the kubelet's port and node ports accepted in iptables, ufw and firewalld")
	f.StringVar(&cfg.RuntimeEndpoint, "container-runtime-endpoint", "", "CRI socket of an existing container runtime to use instead of the built-in containerd")
	f.StringVar(&cfg.ContainerdConfigDir, "containerd-config-dir", "/etc/xebec/containerd.d", "directory with *.toml files that override the configuration of the built-in containerd")
	f.StringSliceVar(&cfg.RegistryMirrors, "registry-mirror", nil, "mirror to try before a registry, as REGISTRY=URL, such as docker.io=https://mirror.example")
	f.StringSliceVar(&cfg.RegistryCAs, "registry-ca", nil, "CA certificate to trust for a registry or mirror, as HOST[:PORT]=FILE")
	f.StringSliceVar(&cfg.InsecureRegistries, "insecure-registry", nil, "registry to reach over plain HTTP, as HOST[:PORT]")
	f.StringVar(&cfg.StaticPodPath, "pod-manifest-path", "", "directory of pod manifests that this node runs as static pods, even without a master")
	f.IntVar(&cfg.MaxParallelImagePulls, "max-parallel-image-pulls", 5, "maximum number of images that the node pulls at the same time")
	f.StringVar(&cfg.CredentialProviderConfig, "image-credential-provider-config", "", "CredentialProviderConfig file that names the plugins that provide registry credentials")
	f.StringVar(&cfg.CredentialProviderBinDir, "image-credential-provider-bin-dir", "", "directory with the programs of the image credential provider plugins")
	f.BoolVar(&cfg.StandardPaths, "standard-paths", false, "use /var/lib/kubelet, /var/log/pods, /var/log/containers, /etc/cni/net.d, /opt/cni/bin and /var/run/netns")
	f.StringVar(&cfg.RootDir, "root-dir", "", "directory for pods' volumes (default /var/lib/kubelet with --standard-paths, else DATA-DIR/kubelet)")
	f.StringVar(&cfg.PodLogsDir, "pod-logs-dir", "", "directory for container logs (default /var/log/pods with --standard-paths, else DATA-DIR/kubelet/logs)")
	f.StringVar(&cfg.ResolvConf, "resolv-conf", "", "resolver file for pods and cluster DNS (default: the host's, or systemd-resolved's upstream servers)")
	f.StringSliceVar(&cfg.Labels, "node-labels", nil, "labels of this node, as KEY=VALUE")
	f.StringSliceVar(&cfg.Taints, "node-taints", nil, "taints that this node gets when it first registers, as KEY[=VALUE]:EFFECT")
	f.StringSliceVar(&cfg.SystemReserved, "system-reserved", nil, "resources that pods cannot use, such as cpu=500m,memory=1Gi,pid=1000")
	f.IntVar(&cfg.MaxPods, "max-pods", 110, "maximum number of pods on this node")
	f.StringSliceVar(&cfg.Policy.EvictionHard, "eviction-hard", nil, "thresholds below which pods are evicted, such as memory.available<500Mi,nodefs.available<10% (default: 100Mi of memory, 5% of a disk but at most 2Gi, 10% of process IDs)")
	f.IntVar(&cfg.Policy.ImageGCHighPercent, "image-gc-high-threshold", 85, "disk usage in percent above which unused images are removed; with 100, only under disk pressure")
	f.IntVar(&cfg.Policy.ImageGCLowPercent, "image-gc-low-threshold", 80, "disk usage in percent at which the removal of unused images stops")
	f.Int64Var(&cfg.Policy.PodMaxPIDs, "pod-max-pids", 0, "maximum number of processes and threads in each pod (default: no limit)")
	f.StringVar(&cfg.Policy.CPUManagerPolicy, "cpu-manager-policy", "none", "set to static to give exclusive CPUs to the containers of Guaranteed pods that request whole CPUs; needs --reserved-cpus")
	f.StringVar(&cfg.Policy.ReservedCPUs, "reserved-cpus", "", "CPUs that are never exclusive, such as 0-1,4; their number replaces the cpu of --system-reserved")
	f.BoolVar(&cfg.Policy.LimitedSwap, "limited-swap", false, "let only Burstable pods swap, in proportion to their memory requests; needs cgroup v2")
	f.StringSliceVar(&cfg.Policy.AllowedUnsafeSysctls, "allowed-unsafe-sysctls", nil, "sysctls that pods may set besides the safe ones, such as net.core.somaxconn or kernel.msg*")
	f.BoolVar(&cfg.Policy.SeccompDefault, "seccomp-default", false, "run containers that name no seccomp profile with RuntimeDefault (default: only with --profile hardened)")
	addProfileFlag(f, &hardened)
	f.BoolVar(&cfg.Sandboxed, "sandboxed", false, "mount the data directory at the standard paths, in a sandbox of xebec up")
	f.Lookup("sandboxed").Hidden = true
	logCopy.add(f)
	required(c, "name", "node-ip", "masters")
	return c
}
