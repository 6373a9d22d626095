//go:build linux && !client

package main

import (
	"errors"
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"github.com/xebec-io/xebec/bootstrap"
)

func downCommand() *cobra.Command {
	var config bootstrap.DownConfig
	c := &cobra.Command{
		Use:   "down",
		Short: "Remove the cluster from this machine, with all its data",
		Long: `Stop the cluster of "xebec up" and delete it permanently: its store with all objects, its images, its volumes and its keys.
Backups, files in its directory that "xebec up" did not create, and file systems mounted there, are left and listed.`,
		Example: "  sudo xebec down\n  sudo xebec down --dir /var/lib/second",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			err := config.Down(cmd.Context(), os.Stdout)
			if errors.Is(err, bootstrap.ErrNoCluster) {
				fmt.Println("There is no cluster here.") // what was wished for
				return nil
			}
			return err
		},
	}
	addDirFlag(c, &config.Dir)
	c.Flags().BoolVar(&config.Backups, "backups", false, backupsUsage)
	return c
}
