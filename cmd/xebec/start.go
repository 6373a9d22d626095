//go:build linux && !client

package main

import (
	"github.com/spf13/cobra"

	"github.com/xebec-io/xebec/bootstrap"
	"github.com/xebec-io/xebec/internal/apis/access"
)

func startCommand() *cobra.Command {
	c := &cobra.Command{
		Use:     "start",
		Short:   "Start this host's services, as systemd does at boot",
		Example: "  sudo xebec start",
		Args:    cobra.NoArgs,
	}
	dir := c.Flags().String("dir", access.DefaultDir, "state directory of this host")
	c.RunE = func(c *cobra.Command, _ []string) error { return bootstrap.Start(c.Context(), *dir, c.OutOrStdout()) }
	return c
}
