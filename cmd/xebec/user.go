package main

import (
	"errors"
	"time"

	"github.com/prometheus/common/model"
	"github.com/spf13/cobra"

	"github.com/xebec-io/xebec/bootstrap"
	"github.com/xebec-io/xebec/internal/apis/access"
)

func userCommand() *cobra.Command {
	var target access.Target
	c := &cobra.Command{
		Use:     "user",
		Short:   "Create, list and revoke kubeconfigs for people",
		Example: "  xebec user add anna --role view > anna.conf",
		Args:    cobra.NoArgs,
		RunE:    func(c *cobra.Command, _ []string) error { return c.Help() },
	}
	target.AddFlags(c.PersistentFlags())
	c.AddCommand(userAddCommand(&target), userRevokeCommand(&target), &cobra.Command{
		Use:     "list",
		Short:   "List the users, with their roles and expiry",
		Example: "  xebec user list",
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			return bootstrap.ListUsers(c.Context(), target, c.OutOrStdout())
		},
	})
	return c
}

func userAddCommand(target *access.Target) *cobra.Command {
	var (
		user   bootstrap.User
		server string
		ttl    = model.Duration(30 * 24 * time.Hour)
	)
	c := &cobra.Command{
		Use:     "add NAME",
		Short:   "Create a user and print the kubeconfig",
		Example: "  xebec user add anna --role edit --namespace shop --ttl 90d > anna.conf",
		Args:    cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			if c.Flags().Changed("namespace") && user.Namespace == "" {
				return errors.New("--namespace is empty: name one, or leave the flag out for all namespaces")
			}
			user.Name, user.TTL = args[0], time.Duration(ttl)
			k, err := workstationKubeconfig(c.Context(), *target, server)
			if err != nil {
				return err
			}
			if k, err = bootstrap.AddUser(c.Context(), *target, k, user); err != nil {
				return err
			}
			return printKubeconfig(c, k)
		},
	}
	c.Flags().StringVar(&user.Role, "role", "", "the user's role: view, edit or admin (required)")
	c.Flags().StringVarP(&user.Namespace, "namespace", "n", "", "namespace in which the role applies (default: all)")
	c.Flags().Var(&ttl, "ttl", "how long the kubeconfig is valid, such as 8h, 90d or 1y")
	addServerFlag(c, &server)
	return c
}

func userRevokeCommand(target *access.Target) *cobra.Command {
	c := &cobra.Command{
		Use:     "revoke NAME",
		Short:   "Revoke a user's kubeconfig and end its open sessions",
		Example: "  xebec user revoke anna\n  xebec user revoke kubernetes-admin   # the administrator's kubeconfig",
		Args:    cobra.ExactArgs(1),
	}
	confirm := addConfirmation(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		return bootstrap.RevokeUser(c.Context(), *target, args[0], confirm, c.OutOrStdout())
	}
	return c
}
