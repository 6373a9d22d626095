//go:build linux && !client

package main

import (
	"github.com/spf13/cobra"

	"github.com/xebec-io/xebec/bootstrap"
	"github.com/xebec-io/xebec/internal/apis/access"
)

func stopCommand() *cobra.Command {
	c := &cobra.Command{
		Use:     "stop",
		Short:   "Stop this host's services; its containers keep running",
		Example: "  sudo xebec stop",
		Args:    cobra.NoArgs,
	}
	dir := c.Flags().String("dir", access.DefaultDir, "state directory of this host")
	c.RunE = func(c *cobra.Command, _ []string) error { return bootstrap.Stop(c.Context(), *dir, c.OutOrStdout()) }
	return c
}
