//go:build linux && !client

package main

import (
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/xebec-io/xebec/bootstrap"
	"github.com/xebec-io/xebec/internal/linux/sudo"
)

func upCommand() *cobra.Command {
	cfg := bootstrap.Defaults()
	cfg.Kubeconfig = sudo.Kubeconfig()
	subnet := cfg.Subnet.String()
	var (
		isolated   bool
		registries bootstrap.Registries
	)
	c := &cobra.Command{
		Use:   "up",
		Short: "Start a cluster on this machine, ready to use",
		Long: `Start a cluster on this machine. Every master and node runs in network, mount and process namespaces of its own, joined by a
bridge. They reach the outside through this machine, with its DNS and proxy settings. The cluster is added to your kubeconfig as a
context with the same name.

If --dir holds a cluster already, for example after a reboot, it is started with its data and with the settings it was created with.`,
		Example: "  sudo xebec up\n  sudo xebec up --masters 1 --nodes 1 --isolated\n  sudo xebec up --name second --dir /var/lib/second --subnet 10.213.1.0/24",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			prefix, err := netip.ParsePrefix(subnet)
			if err != nil {
				return fmt.Errorf("--subnet: %w", err)
			}
			cfg.Subnet = prefix.Masked()
			for i := range cfg.PodRanges {
				cfg.PodRanges[i], cfg.ServiceRanges[i] = cfg.PodRanges[i].Masked(), cfg.ServiceRanges[i].Masked()
			}
			if cfg.Dir, err = filepath.Abs(cfg.Dir); err != nil {
				return err
			}
			cfg.Egress = !isolated
			if len(registries.Mirrors)+len(registries.CAs)+len(registries.Insecure) > 0 {
				cfg.Registries = &registries
			}
			cfg = withStoredSettings(cfg, cmd.Flags().Changed)
			if err := bootstrap.Up(cmd.Context(), cfg, os.Stdout); err != nil {
				return err
			}
			fmt.Print(bootstrap.Welcome(cfg))
			return nil
		},
	}
	f := c.Flags()
	f.SortFlags = false
	f.StringVar(&cfg.Name, "name", cfg.Name, "name of the cluster; a second one on this machine needs its own --name, --dir and --subnet")
	f.IntVar(&cfg.Masters, "masters", cfg.Masters, "number of masters: 1, 3, 5 or 7")
	f.IntVar(&cfg.Nodes, "nodes", cfg.Nodes, "number of nodes")
	f.BoolVar(&cfg.Example, "example", cfg.Example, "start the example application")
	f.StringVar((*string)(&cfg.Network), "network", "", networkUsage+" (default auto)")
	addProxyFlags(f, &cfg.ProxyMode, &cfg.IPVSScheduler)
	addProfileFlag(f, &cfg.Hardened)
	f.Var(addressValue{&cfg.APIAddress}, "api-address", apiAddressUsage)
	f.StringVar(&cfg.LoadBalancerAddresses, "load-balancer-addresses", "", poolUsage)
	f.StringVar(&cfg.IPFamilies, "ip-families", "", familiesUsage+" (default ipv4)")
	f.TextVar(&cfg.PodRanges, "cluster-cidr", cfg.PodRanges, "address `range` of pods"+pairUsage+" (default "+bootstrap.PodRange.String()+")")
	f.TextVar(&cfg.ServiceRanges, "service-cluster-ip-range", cfg.ServiceRanges,
		"address `range` of Services"+pairUsage+" (default "+bootstrap.ServiceRange.String()+")")
	f.StringVar(&cfg.Disable, "disable", "", "comma-separated `names` of add-ons not to install: "+strings.Join(bootstrap.AddonNames(), ", "))
	f.BoolVar(&isolated, "isolated", false, "give the cluster no route beyond this host; images then come from \"xebec image import\"")
	f.StringVar(&subnet, "subnet", subnet, "addresses of the masters and nodes, a /24 or wider that this machine does not use")
	f.StringVar(&cfg.Kubeconfig, "kubeconfig", cfg.Kubeconfig, "file to add the cluster to (empty: none)")
	f.StringSliceVar(&registries.Mirrors, "registry-mirror", nil, "mirror to try before a registry, as REGISTRY=URL, such as docker.io=https://mirror.example")
	f.StringSliceVar(&registries.CAs, "registry-ca", nil, "CA certificate to trust for a registry or mirror, as HOST[:PORT]=FILE with an absolute path")
	f.StringSliceVar(&registries.Insecure, "insecure-registry", nil, "registry to reach over plain HTTP, as HOST[:PORT]")
	f.StringVar(&cfg.Backup, "backup", "", "absolute path of a `directory` for backups of the store and the volumes")
	f.StringVar(&cfg.IgnorePreflight, "ignore-preflight", "", "comma-separated `names` of preflight checks whose failures are only warnings, or \"all\"")
	f.DurationVar(&cfg.CertificateLifetime, "certificate-lifetime", 0, "lifetime of the cluster's certificates; they are renewed halfway (default one year)")
	addDirFlag(c, &cfg.Dir)
	return c
}

// withStoredSettings gives every flag that the user left out the value of the cluster in cfg.Dir.
func withStoredSettings(cfg bootstrap.Config, given func(flag string) bool) bootstrap.Config {
	stored, err := bootstrap.Load(cfg.Dir)
	if err != nil {
		return cfg // Up reports a file that cannot be read
	}
	for flag, restore := range map[string]func(){
		"name":                     func() { cfg.Name = stored.Name },
		"backup":                   func() { cfg.Backup = stored.Backup },
		"masters":                  func() { cfg.Masters = stored.Masters },
		"nodes":                    func() { cfg.Nodes = stored.Nodes },
		"subnet":                   func() { cfg.Subnet = stored.Subnet },
		"isolated":                 func() { cfg.Egress = stored.Egress },
		"api-address":              func() { cfg.APIAddress = stored.APIAddress },
		"example":                  func() { cfg.Example = stored.Example },
		"disable":                  func() { cfg.Disable = stored.Disable },
		"network":                  func() { cfg.Network = stored.Network },
		"ip-families":              func() { cfg.IPFamilies = stored.IPFamilies },
		"cluster-cidr":             func() { cfg.PodRanges = stored.PodRanges },
		"service-cluster-ip-range": func() { cfg.ServiceRanges = stored.ServiceRanges },
		"profile":                  func() { cfg.Hardened = stored.Hardened },
		"proxy-mode":               func() { cfg.ProxyMode = stored.ProxyMode },
		"ipvs-scheduler":           func() { cfg.IPVSScheduler = stored.IPVSScheduler },
		"kubeconfig":               func() { cfg.Kubeconfig = stored.Kubeconfig },
		"certificate-lifetime":     func() { cfg.CertificateLifetime = stored.CertificateLifetime },
	} {
		if !given(flag) {
			restore()
		}
	}
	if !given("registry-mirror") && !given("registry-ca") && !given("insecure-registry") {
		cfg.Registries = stored.Registries
	}
	return cfg
}

func addDirFlag(c *cobra.Command, dir *string) {
	c.Flags().StringVar(dir, "dir", bootstrap.Defaults().Dir, "directory for all of the cluster's state")
}
