package main

import (
	"errors"
	"time"

	"github.com/spf13/cobra"

	"github.com/xebec-io/xebec/bootstrap"
	"github.com/xebec-io/xebec/internal/apis/access"
)

func tokenCommand() *cobra.Command {
	var target access.Target
	c := &cobra.Command{
		Use:     "token",
		Short:   "Create, list and revoke the tokens with which hosts join",
		Example: "  xebec token create",
	}
	target.AddFlags(c.PersistentFlags())
	c.AddCommand(tokenCreateCommand(&target), &cobra.Command{
		Use:     "list",
		Short:   "List the join tokens, without their secrets",
		Example: "  xebec token list",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return bootstrap.ListTokens(cmd.Context(), target, cmd.OutOrStdout())
		},
	}, &cobra.Command{
		Use:     "revoke ID",
		Short:   "Revoke a join token; hosts that joined with it stay in the cluster",
		Example: "  xebec token revoke k3x7ab",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return bootstrap.RevokeToken(cmd.Context(), target, args[0])
		},
	})
	return c
}

func tokenCreateCommand(target *access.Target) *cobra.Command {
	var master bool
	var ttl time.Duration
	c := &cobra.Command{
		Use:     "create",
		Short:   "Create a join token and print the command to run on the new host",
		Example: "  xebec token create\n  xebec token create --master --ttl 15m",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if cmd.Flags().Changed("ttl") && ttl == 0 {
				return errors.New("--ttl 0: every token expires; give a duration such as 24h")
			}
			return bootstrap.CreateToken(cmd.Context(), *target, master, ttl, cmd.OutOrStdout())
		},
	}
	c.Flags().BoolVar(&master, "master", false, "let hosts join as masters; such a token gives access to the cluster's CA keys")
	c.Flags().DurationVar(&ttl, "ttl", 0, "how long the token is valid (default 24h, or 2h with --master)")
	return c
}
