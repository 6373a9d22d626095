package main

import (
	"time"

	"github.com/spf13/cobra"

	"github.com/xebec-io/xebec/bootstrap"
	"github.com/xebec-io/xebec/internal/apis/access"
)

func removeCommand() *cobra.Command {
	var (
		target access.Target
		config bootstrap.RemoveConfig
	)
	c := &cobra.Command{
		Use:   "remove HOST",
		Short: "Drain a host and take it out of the cluster",
		Long: `Drain a host, revoke its node's certificates, and take it out of the cluster and the store. The effect
on the quorum is stated first. The host need not be running.`,
		Example: "  xebec remove server-3",
		Args:    cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) (err error) {
			if config.Kubeconfig, err = target.Load(); err != nil {
				return err
			}
			config.Name = args[0]
			return bootstrap.Remove(c.Context(), config, c.OutOrStdout())
		},
	}
	target.AddFlags(c.Flags())
	config.Confirm = addConfirmation(c)
	c.Flags().BoolVar(&config.Force, "force", false, "also delete pods that have no controller, and ignore disruption budgets")
	c.Flags().BoolVar(&config.Compromised, "compromised", false, "revoke the host at once, without a drain")
	c.Flags().BoolVar(&config.MoveVolumes, "move-volumes", false, "first move the built-in volumes that claims use to other nodes")
	c.MarkFlagsMutuallyExclusive("compromised", "move-volumes")
	c.Flags().DurationVar(&config.DrainTimeout, "drain-timeout", 5*time.Minute, "how long to wait for the host's pods to stop")
	return c
}
