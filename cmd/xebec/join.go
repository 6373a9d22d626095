//go:build linux && !client

package main

import (
	"errors"
	"strings"

	"github.com/spf13/cobra"

	"github.com/xebec-io/xebec/bootstrap"
)

func joinCommand() *cobra.Command {
	var (
		flags  hostFlags
		config bootstrap.JoinConfig
	)
	c := &cobra.Command{
		Use:   "join MASTER[,MASTER...] --token TOKEN",
		Short: "Add this host to a cluster",
		Long: `Add this host to a cluster as a node, or with --master as a master and a node. "xebec init" and
"xebec token create" print the complete command.` + passedOnHelp,
		Example: "  sudo xebec join 10.0.0.11:6443 --token TOKEN\n  sudo xebec join 10.0.0.11:6443 --token TOKEN --master",
		RunE: func(c *cobra.Command, args []string) (err error) {
			if config.HostConfig, err = flags.complete(c.Flags()); err != nil {
				return err
			}
			// The shell splits a list that has spaces after its commas.
			config.Masters = strings.Fields(strings.ReplaceAll(strings.Join(args, " "), ",", " "))
			if len(config.Masters) == 0 || len(args) > 1+strings.Count(strings.Join(args, ""), ",") || config.Token == "" {
				return errors.New("join needs the masters' addresses and --token: `xebec token create` on a master prints the whole line")
			}
			return bootstrap.Join(c.Context(), config, c.OutOrStdout())
		},
	}
	c.Flags().StringVar(&config.Token, "token", "", "join token from xebec token create")
	c.Flags().BoolVar(&config.Master, "master", false, "join as a master too; needs a master token")
	flags.add(c.Flags())
	return c
}
