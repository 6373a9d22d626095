//go:build linux && !client

package main

import (
	"github.com/spf13/cobra"

	"github.com/xebec-io/xebec/bootstrap"
	"github.com/xebec-io/xebec/internal/apis/access"
)

func upgradeStepCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "upgrade-step VERB [DIR]",
		Short: "Do a host's part of `xebec upgrade`",
		Args:  cobra.RangeArgs(1, 2),
		RunE: func(c *cobra.Command, args []string) error {
			args = append(args, access.DefaultDir)
			return bootstrap.UpgradeStep(c.Context(), args[0], args[1], c.InOrStdin(), c.OutOrStdout(), newLogger())
		},
	}
}
