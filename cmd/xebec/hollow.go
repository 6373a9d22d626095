//go:build linux && !client

package main

import (
	"github.com/spf13/cobra"

	"github.com/xebec-io/xebec/internal/apis/access"
	"github.com/xebec-io/xebec/internal/kube/hollow"
)

func hollowCommand() *cobra.Command {
	var (
		cfg    hollow.Config
		target access.Target
	)
	c := &cobra.Command{
		Use:   "hollow",
		Short: "Simulate many nodes without containers, to measure a control plane",
		Long: `Simulate many nodes without containers, to measure a control plane.

Each node sends the API requests of a real one's kubelet, proxy, network and load balancer. Its pods
are reported as ready, but do not run. The nodes are deleted when the command is interrupted.`,
		Example: "  xebec hollow --nodes 500 --taint=false",
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			kubeconfig, err := target.Load()
			if err != nil {
				return err
			}
			if cfg.Masters, err = access.Configs(kubeconfig); err != nil {
				return err
			}
			cfg.Logger = newLogger()
			return hollow.Run(c.Context(), cfg)
		},
	}
	f := c.Flags()
	target.AddFlags(f)
	f.IntVar(&cfg.Nodes, "nodes", 100, "number of nodes")
	f.StringVar(&cfg.Prefix, "prefix", "hollow-", "start of the nodes' names")
	f.IntVar(&cfg.MaxPods, "max-pods", 110, "most pods on one node")
	f.BoolVar(&cfg.Taint, "taint", true, "take only pods that tolerate the taint "+hollow.Label+", so that real applications stay on real nodes")
	f.BoolVar(&cfg.Keep, "keep", false, "leave the Node objects at the end")
	return c
}
