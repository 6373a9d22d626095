package main

import (
	"fmt"
	"net/netip"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/xebec-io/xebec/bootstrap"
	"github.com/xebec-io/xebec/bootstrap/node"
)

func nodeCommand() *cobra.Command {
	var (
		cfg                          node.Config
		address, pods, services, dns string
	)
	c := &cobra.Command{
		Use:   "node",
		Short: "Run a node: container runtime, kubelet, proxy and network",
		Args:  cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			var err error
			if cfg.Address, err = netip.ParseAddr(address); err != nil {
				return fmt.Errorf("--node-ip: %w", err)
			}
			if err := parsePrefix("--cluster-cidr", pods, &cfg.PodRange); err != nil {
				return err
			}
			if err := parsePrefix("--service-cluster-ip-range", services, &cfg.ServiceRange); err != nil {
				return err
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
			if cfg.HealthCheck, err = bootstrap.HealthCheck(filepath.Join(cfg.CertDir, "ca.crt")); err != nil {
				return err
			}
			cfg.Logger = newLogger()
			return node.Run(cmd.Context(), cfg)
		},
	}
	f := c.Flags()
	f.SortFlags = false
	f.StringVar(&cfg.Name, "name", "", "name of this node, unique in the cluster")
	f.StringVar(&cfg.DataDir, "data-dir", "/var/lib/xebec/node", "where it keeps its data")
	f.StringVar(&cfg.CertDir, "cert-dir", "", "certificates and keys (default DATA-DIR/pki)")
	f.StringVar(&address, "node-ip", "", "where other hosts reach this node")
	f.StringSliceVar(&cfg.Masters, "masters", nil, "some of the masters, host:port each; the others are learned from them")
	f.StringVar(&cfg.BalancerAddress, "balancer-address", "127.0.0.1:6443", "address on which the node's API load balancer listens")
	f.StringVar(&pods, "cluster-cidr", "10.244.0.0/16", "addresses of pods, of all nodes")
	f.StringVar(&services, "service-cluster-ip-range", "10.96.0.0/16", "addresses of services")
	f.StringVar(&dns, "cluster-dns", "10.96.0.10", "address of the cluster's DNS")
	f.StringVar(&cfg.ClusterDomain, "cluster-domain", "cluster.local", "domain of the cluster's names")
	f.StringVar(&cfg.CgroupParent, "cgroup-parent", "/xebec", "control group above those of the pods")
	f.StringVar(&cfg.Runtime, "runtime-dir", "", "folder with containerd, runc and the CNI plugins (default: those in this program)")
	f.BoolVar(&cfg.ManageFirewall, "manage-firewall", false, "keep pod traffic, the kubelet's port and node ports accepted in iptables, ufw and firewalld")
	required(c, "name", "node-ip", "masters")
	return c
}
