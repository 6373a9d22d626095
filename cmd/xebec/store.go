//go:build linux && !client

package main

import (
	"errors"
	"fmt"
	"os"

	"github.com/spf13/cobra"
	"go.etcd.io/etcd/api/v3/version"

	"github.com/xebec-io/xebec/bootstrap"
	"github.com/xebec-io/xebec/cmd/xebec/internal/etcdflags"
	"github.com/xebec-io/xebec/cmd/xebec/internal/flaggroup"
	"github.com/xebec-io/xebec/etcd"
	"github.com/xebec-io/xebec/internal/release"
)

func storeCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "store",
		Short: "Run one member of the store, in place of an etcd",
		Long: `Run one member of the store. It serves the etcd v3 API, and takes etcd's flags with the same meaning.
Each flag can also be set as an environment variable, such as ETCD_DATA_DIR for --data-dir, or in
a --config-file in etcd's format.

To start a new cluster, give every member the same --initial-cluster. To add a member later, start
it with --join and the peer URL of any member. It joins as a learner, and becomes a voter through
--autopilot or "xebec member promote". As with etcd, you can instead run "xebec member add" first
and start the member with --initial-cluster-state existing.`,
		Example: `  # A single member on localhost:2379
  xebec store --data-dir /var/lib/xebec/store

  # A member that joins a running cluster
  xebec store --name b --join http://10.0.0.1:2380 \
    --listen-peer-urls http://10.0.0.2:2380 --initial-advertise-peer-urls http://10.0.0.2:2380 \
    --listen-client-urls http://10.0.0.2:2379 --advertise-client-urls http://10.0.0.2:2379`,
		Version:            version.Version,
		Args:               cobra.ArbitraryArgs,
		DisableFlagParsing: true, // etcd's command line has other rules than cobra's
		RunE: func(cmd *cobra.Command, args []string) error {
			return runStore(cmd, args, nil)
		},
	}
	c.AddCommand(storeFollowCommand(), storeLagCommand(), storePromoteCommand(), storeImportCommand(), storeRecoverCommand())
	flaggroup.Add(c, etcdflags.Groups(backupGroup(new(backupFlags)))...)
	return c
}

func backupGroup(f *backupFlags) flaggroup.Group {
	return flaggroup.Group{Title: "Backup", Define: f.add}
}

// runStore runs a member. adjust, if not nil, applies the flags in extra.
func runStore(cmd *cobra.Command, args []string, adjust func(*etcd.Config) error, extra ...flaggroup.Group) error {
	var backup backupFlags
	cfg, err := etcdflags.Parse(args, os.Environ(), append(extra, backupGroup(&backup))...)
	if err == nil && adjust != nil {
		err = adjust(&cfg.Member)
	}
	switch {
	case errors.Is(err, etcdflags.ErrHelp):
		return cmd.Help()
	case errors.Is(err, etcdflags.ErrVersion):
		// Programs that start an etcd look for its version in this form.
		_, err := fmt.Fprintf(cmd.OutOrStdout(), "etcd Version: %s\nXebec Version: %s\n", version.Version, release.Version)
		return err
	case err != nil:
		return err
	}
	if cfg.Backup, err = backup.open(); err != nil {
		return err
	}
	return bootstrap.RunStore(cmd.Context(), cfg)
}
