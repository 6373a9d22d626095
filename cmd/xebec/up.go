package main

import (
	"fmt"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/xebec-io/xebec/bootstrap"
	"github.com/xebec-io/xebec/internal/sudo"
)

func upCommand() *cobra.Command {
	cfg := bootstrap.Defaults()
	cfg.Kubeconfig = sudo.Kubeconfig()
	subnet := cfg.Subnet.String()
	var isolated bool
	c := &cobra.Command{
		Use:   "up",
		Short: "Start a cluster on this machine, ready to use",
		Long: `Start a cluster on this machine: every master and every node is a host of its own in network, mount and process namespaces, joined
by a bridge. Containers are real, and so is what happens when you kill a master. The cluster is added to your kubeconfig as a context of its name.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			var err error
			if err = parsePrefix("--subnet", subnet, &cfg.Subnet); err != nil {
				return err
			}
			if cfg.Dir, err = filepath.Abs(cfg.Dir); err != nil {
				return err
			}
			cfg.Egress = !isolated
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
	f.IntVar(&cfg.Masters, "masters", cfg.Masters, "how many masters: 1, 3, 5 or 7")
	f.IntVar(&cfg.Nodes, "nodes", cfg.Nodes, "how many nodes")
	f.BoolVar(&cfg.Example, "example", cfg.Example, "start the example application")
	f.BoolVar(&isolated, "isolated", false, "give the cluster no route beyond this host; images then come from \"xebec image import\"")
	f.StringVar(&subnet, "subnet", subnet, "addresses of the masters and nodes, a /24 or wider that this machine does not use")
	f.StringVar(&cfg.Kubeconfig, "kubeconfig", cfg.Kubeconfig, "file to add the cluster to (empty: none)")
	addDirFlag(c, &cfg.Dir)
	return c
}

func addDirFlag(c *cobra.Command, dir *string) {
	c.Flags().StringVar(dir, "dir", bootstrap.Defaults().Dir, "where the cluster keeps everything")
}
