//go:build linux && !client

package main

import (
	"github.com/spf13/cobra"

	"github.com/xebec-io/xebec/bootstrap"
	"github.com/xebec-io/xebec/internal/apis/access"
)

func recoverCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "recover",
		Short: "Continue the cluster on this master after most masters are lost",
		Long: `Continue the cluster with the data of this master, when a majority of the masters is lost for good.
The other masters rejoin by themselves when they run, and keep their previous data aside.

First start every master that still can. The command changes nothing if that makes a quorum, or if one
of them has newer data. It states what is lost before it asks. If it is interrupted, run it again.`,
		Example: "  sudo xebec recover",
		Args:    cobra.NoArgs,
	}
	config := bootstrap.RecoverConfig{Confirm: addConfirmation(c)}
	c.Flags().StringVar(&config.Dir, "dir", access.DefaultDir, "state directory of this host")
	c.Flags().Int64Var((*int64)(&config.Above), "above", 0, "make the nodes accept a store that has lost writes; their message names this revision")
	c.RunE = func(c *cobra.Command, _ []string) error {
		if m, err := readOwnMaster(config.Dir); err == nil { // Otherwise Recover has the better message.
			config.Backup = m.setting("backup")
		}
		return bootstrap.Recover(c.Context(), config, c.OutOrStdout())
	}
	return c
}
