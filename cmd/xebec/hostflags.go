//go:build linux && !client

package main

import (
	"errors"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/xebec-io/xebec/bootstrap"
	"github.com/xebec-io/xebec/internal/apis/access"
	"github.com/xebec-io/xebec/internal/configfile"
	"github.com/xebec-io/xebec/internal/input"
	"github.com/xebec-io/xebec/network"
	"github.com/xebec-io/xebec/proxy"
)

// managedFlags are the flags of `server` and `node` that `init` and `join` choose themselves.
var managedFlags = []string{
	"data-dir", "cert-dir", "advertise-address", "node-ip", "masters", "cluster-dns", "balancer-address", "bind-address",
	"initial-cluster", "initial-cluster-token", "join", "secure-port", "peer-port", "client-port", "route-pods",
	"admin-kubeconfig", "admin-cert-dir", "standard-paths", "sandboxed", "cgroup-parent", "runtime-dir",
	"etcd-servers", "etcd-cafile", "etcd-certfile", "etcd-keyfile",
}

// commonFlags are the flags of `server` and `node` that the help of `init` and `join` shows.
var commonFlags = []string{
	"api-address", "tls-san", "certificate-lifetime", "backup", "backup-keep", "node-labels", "node-taints", "system-reserved", "max-pods", "eviction-hard",
	"registry-mirror", "registry-ca", "insecure-registry", "resolv-conf", "network", "network-mtu", "container-runtime-endpoint",
	"proxy-mode", "ipvs-scheduler", "profile", "behind-nat", "external-address", "cloud-provider", "provider-id",
	"node-cidr-mask-size-ipv4", "node-cidr-mask-size-ipv6",
}

const poolUsage = "address `pool` for LoadBalancer Services: free addresses of the nodes' subnet, as comma-separated CIDRs and ranges FIRST-LAST"

// hostFlags are the flags that `init` and `join` share. Beside their own, they accept those of
// `server` and `node`, and pass them on to the services.
type hostFlags struct {
	config                  bootstrap.HostConfig
	address, pods, services string
	server, node            *pflag.FlagSet
	given                   map[string][]string // values of flags that are passed on
}

func (h *hostFlags) add(f *pflag.FlagSet) {
	c := &h.config
	f.SortFlags = false
	f.StringVar(&c.Name, "name", "", "name of this host in the cluster (default: the host name)")
	f.StringVar(&h.address, "address", "", "IP address at which the other hosts reach this one"+pairUsage+" (default: that of the route to the master, and for init of the default route)")
	f.BoolVar(&c.NoNode, "no-node", false, "make a dedicated master that runs no pods")
	pods, services := bootstrap.DefaultRanges()
	f.StringVar(&c.IPFamilies, "ip-families", "", familiesUsage+" (default: those of the ranges or addresses, else ipv4 if this host has it)")
	f.StringVar(&h.pods, "cluster-cidr", "", "address range of pods"+pairUsage+"; chosen at init (default: from "+pods+")")
	f.StringVar(&h.services, "service-cluster-ip-range", "", "address range of Services"+pairUsage+"; chosen at init (default: from "+services+")")
	f.StringVar(&c.ClusterDomain, "cluster-domain", "", "DNS domain of Services, chosen at init (default cluster.local)")
	f.StringVar(&c.LoadBalancerAddresses, "load-balancer-addresses", "", poolUsage+"; only init sets it")
	f.StringSliceVar(&c.Disable, "disable", nil, "add-ons that init does not install: "+strings.Join(bootstrap.AddonNames(), ", "))
	f.StringSliceVar(&c.IgnorePreflight, "ignore-preflight", nil, "preflight checks whose failures are only warnings, or all")
	f.StringSliceVar(&c.Unset, "unset", nil, "names of flags whose values, saved by an earlier run on this host, are discarded")
	f.StringVar(&c.Dir, "dir", access.DefaultDir, "directory for all state of this host")
	f.StringVar(&c.ConfigFile, "config", configfile.Default, "YAML file with settings; its keys are the names of these flags")

	h.given, h.server, h.node = map[string][]string{}, serverCommand().Flags(), nodeCommand().Flags()
	for _, service := range []*pflag.FlagSet{h.server, h.node} {
		service.VisitAll(func(flag *pflag.Flag) {
			if f.Lookup(flag.Name) == nil && !slices.Contains(managedFlags, flag.Name) {
				f.AddFlag(&pflag.Flag{
					Name: flag.Name, Usage: flag.Usage, DefValue: input.ShownDefault(flag), NoOptDefVal: flag.NoOptDefVal,
					Value: recordedValue{flag, h.given}, Hidden: !slices.Contains(commonFlags, flag.Name),
				})
			}
		})
	}
}

// recordedValue checks a value with the flag of a service, and keeps it as it was typed.
type recordedValue struct {
	flag  *pflag.Flag
	given map[string][]string
}

func (v recordedValue) Set(text string) error {
	for _, path := range pathsIn(v.flag.Name, text) {
		if path != "" && path != "-" && !filepath.IsAbs(path) && !strings.Contains(path, "://") {
			return errors.New("use an absolute path, because the service does not run in this directory")
		}
	}
	v.given[v.flag.Name] = append(v.given[v.flag.Name], text)
	return v.flag.Value.Set(text)
}

// pathFlag matches the names of the flags whose value is a file or directory.
var pathFlag = regexp.MustCompile(`(-(ca|cert|key)?file|-dir|-path|-conf|-config|-certificate|-authority|-client-key|^backup)$`)

func pathsIn(flag, value string) []string {
	if pathFlag.MatchString(flag) {
		return []string{value}
	}
	var paths []string
	for entry := range strings.SplitSeq(value, ",") {
		if _, path, ok := strings.Cut(entry, "="); ok && flag == "registry-ca" {
			paths = append(paths, path)
		}
	}
	return paths
}

func (v recordedValue) String() string { return "" }
func (v recordedValue) Type() string   { return v.flag.Value.Type() }

// complete reads the configuration file and returns the result. Only flags from the command line
// are passed on: the services read the file themselves, so that it can be edited later.
func (h *hostFlags) complete(f *pflag.FlagSet) (bootstrap.HostConfig, error) {
	c := &h.config
	c.ServerFlags, c.NodeFlags = h.givenFor(h.server), h.givenFor(h.node)
	if _, err := configfile.Apply(c.ConfigFile, f, hostKeys()); err != nil {
		return *c, err
	}
	var err error
	if !f.Changed("config") {
		c.ConfigFile = "" // keeps the choice of an earlier run
	} else if c.ConfigFile, err = filepath.Abs(c.ConfigFile); err != nil {
		return *c, err
	}
	err = h.parseAddresses()
	c.APIAddress = *h.server.Lookup("api-address").Value.(addressValue).Addr
	// These fail only for a flag that does not exist.
	c.TLSSANs, _ = h.server.GetStringSlice("tls-san")
	c.CertificateLifetime, _ = h.server.GetDuration("certificate-lifetime")
	c.RuntimeEndpoint, _ = h.node.GetString("container-runtime-endpoint")
	c.NodeCIDRBitsIPv4, _ = h.server.GetInt("node-cidr-mask-size-ipv4")
	c.NodeCIDRBitsIPv6, _ = h.server.GetInt("node-cidr-mask-size-ipv6")
	c.BehindNAT, _ = h.node.GetBool("behind-nat")
	c.MaxPods, _ = h.node.GetInt("max-pods")
	c.ProxyMode = proxy.Mode(h.server.Lookup("proxy-mode").Value.String()) // The server's has what both take.
	if f.Changed("network") {
		c.Network = network.Mode(h.server.Lookup("network").Value.String())
	}
	c.NetworkMTU, _ = h.server.GetInt("network-mtu")
	c.Hardened = bool(*h.server.Lookup("profile").Value.(*profileValue))
	c.Given = slices.Collect(maps.Keys(h.given))
	return *c, err
}

func (h *hostFlags) parseAddresses() (err error) {
	c := &h.config
	if h.address != "" {
		err = parseAddresses("--address", h.address, &c.Address, &c.SecondaryAddress)
	}
	if h.pods != "" && err == nil {
		err = parseRanges("--cluster-cidr", h.pods, &c.PodRange, &c.SecondaryPodRange)
	}
	if h.services != "" && err == nil {
		err = parseRanges("--service-cluster-ip-range", h.services, &c.ServiceRange, &c.SecondaryServiceRange)
	}
	return err
}

func (h *hostFlags) givenFor(service *pflag.FlagSet) map[string][]string {
	given := maps.Clone(h.given)
	maps.DeleteFunc(given, func(name string, _ []string) bool { return service.Lookup(name) == nil })
	return given
}

// hostKeys are the keys of the configuration file of a host that `init` or `join` sets up.
func hostKeys() []string { return flagNames(joinCommand()) }

func flagNames(commands ...*cobra.Command) []string {
	var names []string
	for _, c := range commands {
		c.Flags().VisitAll(func(f *pflag.Flag) {
			// Commands that need --dir do not read the file, and --unset is no setting.
			if f.Name != "config" && f.Name != "dir" && f.Name != "unset" {
				names = append(names, f.Name)
			}
		})
	}
	return names
}
