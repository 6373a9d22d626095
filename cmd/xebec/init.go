//go:build linux && !client

package main

import (
	"github.com/spf13/cobra"

	"github.com/xebec-io/xebec/bootstrap"
)

const passedOnHelp = `

Other flags of "xebec server" and "xebec node" are accepted too, and passed on to the services. Every
flag but --dir can be a key in /etc/xebec/config.yaml.
If the command is interrupted, run it again.`

func initCommand() *cobra.Command {
	var flags hostFlags
	var origin originFlags
	c := &cobra.Command{
		Use:   "init",
		Short: "Create a new cluster on this host",
		Long: `Create a new cluster on this host: run preflight checks, create the CAs, start a master and a node as
services, install DNS, and print the commands for joining further hosts.

With --restore, the host becomes the first master of a cluster from a backup, and its surviving nodes
reconnect. With --import, it takes over a cluster of kubeadm or k3s.` + passedOnHelp,
		Example: "  sudo xebec init\n  sudo xebec init --address 10.0.0.11 --tls-san cluster.example.com\n  sudo xebec init --restore /mnt/backups",
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			var err error
			if flags.config.Origin, err = origin.open(c, flags.config); err != nil {
				return err
			}
			config, err := flags.complete(c.Flags())
			if err != nil {
				return err
			}
			return bootstrap.Init(c.Context(), config, c.OutOrStdout())
		},
	}
	flags.add(c.Flags())
	origin.add(c, &flags.config)
	return c
}
