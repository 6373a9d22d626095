//go:build linux && !client

package main

import (
	"github.com/spf13/cobra"

	"github.com/xebec-io/xebec/bootstrap"
	"github.com/xebec-io/xebec/internal/apis/access"
)

func moveCommand() *cobra.Command {
	var config bootstrap.MoveConfig
	var address string
	c := &cobra.Command{
		Use:   "move",
		Short: "Tell this host a new address of its own, or where the masters are now",
		Long: `Tell this host a new address of its own, or where the masters are now. Its services restart, and
its containers and volumes stay.

A host follows a new address on the same interface by itself, and hosts on one link find one another.
--address is for a change to another interface. --masters is for hosts that have all moved and have
routers between them: run it on one master with the addresses of the others, and on each node that
has no master on its link.`,
		Example: "  sudo xebec move --address 192.0.2.51\n  sudo xebec move --masters 198.51.100.12,203.0.113.13",
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			if c.Flags().Changed("address") {
				if err := parseAddresses("--address", address, &config.Address, &config.SecondaryAddress); err != nil {
					return err
				}
			}
			return bootstrap.Move(c.Context(), config, c.OutOrStdout())
		},
	}
	c.Flags().StringVar(&address, "address", "", "IP address at which the other hosts reach this one"+pairUsage)
	c.Flags().StringSliceVar(&config.Masters, "masters", nil, "addresses or DNS names of the masters")
	c.Flags().StringVar(&config.Dir, "dir", access.DefaultDir, "state directory of this host")
	c.MarkFlagsOneRequired("address", "masters")
	return c
}
