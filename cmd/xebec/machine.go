//go:build linux && !client

package main

import (
	"github.com/spf13/cobra"

	"github.com/xebec-io/xebec/internal/linux/machine"
)

func gatewayCommand() *cobra.Command {
	return &cobra.Command{
		Use:     "gateway DIR",
		Short:   "Keep the host's side of the network of `xebec up` in place",
		Example: "  xebec gateway /var/lib/xebec/gateway",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return machine.RunGateway(cmd.Context(), args[0], newLogger())
		},
	}
}

func machineCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "machine NAME -- SERVICE...",
		Short: "Be the first process of a machine that `xebec up` makes",
		Args:  cobra.MinimumNArgs(2),
		RunE: func(_ *cobra.Command, args []string) error {
			return machine.Init(args[0], args[1:], newLogger())
		},
	}
}
