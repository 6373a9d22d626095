package main

import (
	"fmt"
	"net/netip"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/xebec-io/xebec/bootstrap"
	"github.com/xebec-io/xebec/bootstrap/master"
	"github.com/xebec-io/xebec/controllers"
)

func serverCommand() *cobra.Command {
	var (
		cfg                     master.Config
		address, pods, services string
		backup                  backupFlags
		api                     apiFlags
		access                  accessFlags
	)
	c := &cobra.Command{
		Use:   "server",
		Short: "Run a master: store, API server, controllers and scheduler",
		Args:  cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			var err error
			if cfg.Address, err = netip.ParseAddr(address); err != nil {
				return fmt.Errorf("--advertise-address: %w", err)
			}
			if err := parsePrefix("--cluster-cidr", pods, &cfg.PodRange); err != nil {
				return err
			}
			if err := parsePrefix("--service-cluster-ip-range", services, &cfg.ServiceRange); err != nil {
				return err
			}
			if cfg.CertDir == "" {
				cfg.CertDir = filepath.Join(cfg.DataDir, "pki")
			}
			if cfg.Backup, err = backup.open(); err != nil {
				return err
			}
			cfg.Logger = newLogger()
			if cfg.Access, err = access.open(cfg.Logger); err != nil {
				return err
			}
			notes, err := api.apply(cmd.Flags(), &cfg)
			if err != nil {
				return err
			}
			for _, note := range notes {
				cfg.Logger.Warn(note)
			}
			return master.Run(cmd.Context(), cfg)
		},
	}
	f := c.Flags()
	f.SortFlags = false
	f.StringVar(&cfg.Name, "name", "", "name of this master, unique in the cluster")
	f.StringVar(&cfg.DataDir, "data-dir", "/var/lib/xebec/server", "where it keeps its data")
	f.StringVar(&cfg.CertDir, "cert-dir", "", "certificates and keys (default DATA-DIR/pki)")
	f.StringVar(&address, "advertise-address", "", "where other hosts reach this master")
	f.StringVar(&cfg.InitialCluster, "initial-cluster", "", "masters of a new cluster: name=https://address:2380,...")
	f.StringVar(&cfg.ClusterToken, "initial-cluster-token", bootstrap.ClusterToken, "tells clusters apart that have the same addresses")
	f.StringSliceVar(&cfg.Join, "join", nil, "instead: https://address:2380 of some masters of a running cluster, which this one joins")
	f.DurationVar(&cfg.ReplaceAfter, "replace-after", 5*time.Minute, "how long a master must not have answered to be replaced by one that has no vote yet")
	f.Uint16Var(&cfg.APIPort, "secure-port", 6443, "port of the API")
	f.Uint16Var(&cfg.PeerPort, "peer-port", 2380, "port for the other masters' stores")
	f.Uint16Var(&cfg.ClientPort, "client-port", 2379, "port of the store's etcd API, for operators")
	f.StringVar(&pods, "cluster-cidr", "10.244.0.0/16", "addresses of pods")
	f.BoolVar(&cfg.RoutePods, "route-pods", false, "keep routes to the pods on this host, which is no node: webhooks and other API servers are reached by them (root)")
	f.BoolVar(&cfg.ManageFirewall, "manage-firewall", false, "keep the ports of the API and the store open in iptables, ufw and firewalld (needs root)")
	f.StringVar(&services, "service-cluster-ip-range", "10.96.0.0/16", "addresses of services")
	f.StringVar(&cfg.Issuer, "service-account-issuer", "https://kubernetes.default.svc.cluster.local", "issuer of service account tokens")
	f.StringVar(&cfg.ClusterDomain, "cluster-domain", "cluster.local", "DNS domain of the cluster's services")
	f.StringSliceVar(&cfg.TLSSANs, "tls-san", nil, "further DNS names and IP addresses for the API server's certificate")
	f.DurationVar(&cfg.CertificateLifetime, "certificate-lifetime", 0, "lifetime of the certificates that this master issues; they are renewed halfway (default one year)")
	f.StringArrayVar(&cfg.AdminKubeconfigs, "admin-kubeconfig", nil, "kubeconfig in which this master renews the administrator's certificate; can be repeated")
	f.StringVar(&cfg.AdminCertDir, "admin-cert-dir", "", "directory in which this master renews admin.crt and store-client.crt (default --cert-dir)")
	backup.add(f)
	f.StringVar(&cfg.TokenFile, "token-auth-file", "", "users with tokens: a line token,user,uid,\"group1,group2\" each")
	f.BoolVar(&cfg.WithoutControllers, "disable-controllers", false, "do not run the controllers: others do")
	f.StringSliceVar(&cfg.Controllers, "controllers", nil, "controllers to run: * for all (the default), NAME to add one, -NAME to leave one out; the names are "+strings.Join(controllers.Names(), ", "))
	f.DurationVar(&cfg.NodeGrace, "node-monitor-grace-period", 40*time.Second, "how long a node may be silent before it is marked unreachable")
	f.BoolVar(&cfg.WithoutScheduler, "disable-scheduler", false, "do not run the scheduler: another does")
	api.add(f, &cfg)
	access.add(f)
	required(c, "name", "advertise-address")
	c.MarkFlagsOneRequired("initial-cluster", "join", "etcd-servers")
	return c
}

// required marks flags that have no default.
func required(c *cobra.Command, names ...string) {
	for _, name := range names {
		if err := c.MarkFlagRequired(name); err != nil {
			panic(err) // no such flag: our mistake
		}
	}
}

func parsePrefix(flag, text string, to *netip.Prefix) error {
	p, err := netip.ParsePrefix(text)
	if err != nil {
		return fmt.Errorf("%s: %w", flag, err)
	}
	*to = p.Masked()
	return nil
}
