//go:build linux && !client

package main

import (
	"github.com/spf13/cobra"

	"github.com/xebec-io/xebec/internal/linux/machine"
)

func superviseCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "supervise DIR -- SERVICE...",
		Short: "Keep a service running on a host without systemd",
		Args:  cobra.MinimumNArgs(2),
		RunE:  func(_ *cobra.Command, args []string) error { return machine.Supervise(args[0], args[1:], newLogger()) },
	}
}
