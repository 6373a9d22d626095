//go:build linux && !client

package main

import (
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/xebec-io/xebec/bootstrap"
	"github.com/xebec-io/xebec/internal/apis/access"
)

const backupsUsage = "also delete the backups that are inside Xebec's own directories"

func resetCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "reset",
		Short: "Undo init or join on this host, deleting its containers and cluster data",
		Long: `Undo init or join on this host: stop and remove its services, containers, mounts, links, routes,
firewall rules, keys and its copy of the cluster's data. The program and /etc/xebec/config.yaml stay.
A host with local persistent volumes lists them, and is reset only with --volumes or
--keep-volumes. Backups are kept.
If the cluster keeps running without this host, first run "xebec remove" on a master.`,
		Example: "  sudo xebec reset",
		Args:    cobra.NoArgs,
	}
	config := bootstrap.ResetConfig{Confirm: addConfirmation(c)}
	c.Flags().StringVar(&config.Dir, "dir", access.DefaultDir, "state directory of this host")
	c.Flags().BoolVar(&config.Volumes, "volumes", false, "also delete the persistent volumes and snapshots on this host")
	c.Flags().BoolVar(&config.KeepVolumes, "keep-volumes", false, "leave them on the disk, for when the host joins again under the same name")
	c.Flags().BoolVar(&config.Backups, "backups", false, backupsUsage)
	c.MarkFlagsMutuallyExclusive("volumes", "keep-volumes")
	c.RunE = func(c *cobra.Command, _ []string) error {
		err := bootstrap.Reset(c.Context(), config, c.OutOrStdout())
		if errors.Is(err, bootstrap.ErrNoHost) {
			_, err = fmt.Fprintf(c.OutOrStdout(), "Nothing to reset: %v. If it was set up with --dir, give that here too.\n", err)
		}
		return err
	}
	return c
}
