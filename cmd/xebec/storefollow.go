//go:build linux && !client

package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/xebec-io/xebec/cmd/xebec/internal/etcdflags"
	"github.com/xebec-io/xebec/cmd/xebec/internal/flaggroup"
	"github.com/xebec-io/xebec/cmd/xebec/internal/followcli"
	"github.com/xebec-io/xebec/etcd"
	"github.com/xebec-io/xebec/internal/apis/followapi"
)

func storeFollowCommand() *cobra.Command {
	var source storeClientFlags
	group := flaggroup.Group{Title: "Source", Define: func(set *pflag.FlagSet) {
		set.StringVar(&source.user, "source-user", "", "credentials of a user with the role root, as name:password; ETCD_SOURCE_USER keeps them off the command line")
		set.StringVar(&source.certificates.Authority, "source-cacert", "", "CA bundle for verifying the source's certificates")
		set.StringVar(&source.certificates.Cert, "source-cert", "", "client certificate for connections to the source")
		set.StringVar(&source.certificates.Key, "source-key", "", "private key for --source-cert")
	}}
	c := &cobra.Command{
		Use:   "follow ENDPOINTS",
		Short: "Run one member of a store that copies a running etcd or Xebec store",
		Long: `Run one member of a new store that copies a running etcd 3.4 to 3.7, or another Xebec store, and keeps
up with it. Keys, revisions, leases, users and roles are the source's. The store is read-only until
"xebec store promote", after which this command runs it like "xebec store".

ENDPOINTS are the source's client URLs, separated by commas. All flags of "xebec store" may come after
them. Start every member this way, with an empty data directory.`,
		Example:            "  xebec store follow http://10.0.0.1:2379,http://10.0.0.2:2379 --data-dir /var/lib/xebec/store",
		Args:               cobra.ArbitraryArgs,
		DisableFlagParsing: true,
		RunE: func(cmd *cobra.Command, args []string) error {
			if slices.Contains(args, "--help") || slices.Contains(args, "-h") {
				return cmd.Help()
			}
			var err error
			if source.endpoints, args, err = followcli.Endpoints(args); err != nil {
				return err
			}
			return runStore(cmd, args, func(member *etcd.Config) error {
				if source.user != "" && !strings.Contains(source.user, ":") {
					return errors.New("--source-user needs a password too, as name:password")
				}
				client, err := source.config()
				member.Follow = &client
				return err
			}, group)
		},
	}
	flaggroup.Add(c, etcdflags.Groups(group, backupGroup(new(backupFlags)))...)
	return c
}

func storeLagCommand() *cobra.Command {
	var (
		flags  storeClientFlags
		output string
	)
	c := &cobra.Command{
		Use:   "lag",
		Short: "Show how far a store is behind the one that it follows",
		Long: `Show how far a store is behind the one that it follows, and when it last compared all keys with it.
The command fails while the store is copying a snapshot or cannot follow, and says why.`,
		Example: "  xebec store lag --endpoints 10.0.1.1:2379",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if output != "text" && output != "json" {
				return fmt.Errorf("--output must be text or json, not %q", output)
			}
			cfg, err := flags.config()
			if err != nil {
				return err
			}
			return followcli.Lag(cmd.Context(), cmd.OutOrStdout(), cfg, output == "json")
		},
	}
	flags.add(c.Flags())
	c.Flags().StringVarP(&output, "output", "o", "text", "output format: text or json")
	return c
}

func storePromoteCommand() *cobra.Command {
	var (
		flags     storeClientFlags
		promotion followapi.Promotion
		timeout   time.Duration
	)
	c := &cobra.Command{
		Use:   "promote",
		Short: "Make a store take over from the one that it follows",
		Long: `Compare all keys with the source, make the source reject writes, copy its last changes, and open this
store for writes. If a step fails, the source takes writes again and this store keeps following.

--endpoints names the store that follows. Afterwards stop the source and move its clients.`,
		Example: "  xebec store promote --endpoints 10.0.1.1:2379",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if promotion.MaxPause <= 0 || timeout <= 0 {
				return errors.New("--max-pause and --timeout must be above zero")
			}
			cfg, err := flags.config()
			if err != nil {
				return err
			}
			ctx, cancel := context.WithTimeoutCause(cmd.Context(), timeout, errors.New("--timeout has passed"))
			defer cancel()
			return followcli.Promote(ctx, cmd.OutOrStdout(), cfg, promotion)
		},
	}
	f := c.Flags()
	flags.add(f)
	f.DurationVar(&promotion.MaxPause, "max-pause", 2*time.Second, "time without writes after which the promotion is given up")
	f.BoolVar(&promotion.SourceLost, "source-is-lost", false, "promote if no endpoint of the source accepts connections, and give up its last writes; you must make sure that it stays down")
	f.DurationVar(&timeout, "timeout", 30*time.Minute, "time limit for the whole command")
	return c
}
