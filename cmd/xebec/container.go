//go:build linux && !client

package main

import (
	"os"
	"slices"

	"github.com/spf13/cobra"

	"github.com/xebec-io/xebec/bootstrap"
	"github.com/xebec-io/xebec/internal/apis/access"
	"github.com/xebec-io/xebec/internal/linux/machine"
)

func containerCommand() *cobra.Command {
	return &cobra.Command{
		Use:                "container [init | join] [FLAGS]",
		Short:              "Be the first process of Xebec's container image",
		DisableFlagParsing: true,
		RunE: func(c *cobra.Command, args []string) error {
			self, err := os.Executable()
			if err != nil {
				return err
			}
			if len(args) == 0 || args[0] != "init" && args[0] != "join" {
				args = append([]string{"init"}, args...)
			}
			if slices.Contains(args, "--help") || slices.Contains(args, "-h") {
				command, _, _ := c.Root().Find(args[:1]) // Both exist.
				return command.Help()
			}
			container := machine.Container{Start: append([]string{self}, args...), Stop: []string{self, "stop"}}
			if bootstrap.IsSetUp(access.DefaultDir) {
				c.PrintErrln("This host is set up, so it starts with its saved settings.")
				container.Start, container.Repairable = []string{self, "start"}, true
			}
			return container.Run(c.Context())
		},
	}
}
