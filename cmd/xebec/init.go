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
	c := &cobra.Command{
		Use:   "init",
		Short: "Create a new cluster on this host",
		Long: `Create a new cluster on this host: run preflight checks, create the CAs, start a master and a node as
services, install DNS, and print the commands for joining further hosts.` + passedOnHelp,
		Example: "  sudo xebec init\n  sudo xebec init --address 10.0.0.11 --tls-san cluster.example.com",
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			config, err := flags.complete(c.Flags())
			if err != nil {
				return err
			}
			return bootstrap.Init(c.Context(), config, c.OutOrStdout())
		},
	}
	flags.add(c.Flags())
	return c
}
