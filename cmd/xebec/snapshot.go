//go:build linux && !client

package main

import (
	"cmp"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/xebec-io/xebec/backup/target"
	"github.com/xebec-io/xebec/cmd/xebec/internal/snapshotcli"
)

func snapshotCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "snapshot",
		Short: "Save, inspect and restore backups of the store",
		Long: `Save, inspect and restore backups of the store.

"save" and "status" work on snapshot files, which have etcd's format: etcdutl can restore what "save"
writes, and "restore" accepts what "etcdctl snapshot save" writes.

"list", "verify" and "prune" work on archives, the continuous backups that members write with
--backup. "restore --from" restores any revision or time from an archive.

On a master, "save" defaults to its store, and "list" and "verify" to its backup target.`,
		Example: "  xebec snapshot save backup.db\n  xebec snapshot list --from /mnt/backups",
	}
	c.AddCommand(snapshotSaveCommand(), snapshotStatusCommand(), snapshotRestoreCommand(),
		snapshotListCommand(), snapshotVerifyCommand(), snapshotPruneCommand())
	return c
}

func snapshotSaveCommand() *cobra.Command {
	var f storeClientFlags
	c := &cobra.Command{
		Use:     "save FILE",
		Short:   "Download a snapshot from a running member",
		Example: "  xebec snapshot save backup.db --endpoints 127.0.0.1:2379",
		Args:    cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			f.defaultToOwnStore(c.Flags())
			cfg, err := f.config()
			if err != nil {
				return err
			}
			return snapshotcli.Save(c.Context(), c.OutOrStdout(), cfg, args[0])
		},
	}
	f.add(c.Flags())
	return c
}

func snapshotStatusCommand() *cobra.Command {
	return &cobra.Command{
		Use:     "status FILE",
		Short:   "Verify a snapshot file and show its revision, size and hash",
		Example: "  xebec snapshot status backup.db",
		Args:    cobra.ExactArgs(1),
		RunE:    func(c *cobra.Command, args []string) error { return snapshotcli.Status(c.OutOrStdout(), args[0]) },
	}
}

func snapshotRestoreCommand() *cobra.Command {
	var f restoreFlags
	c := &cobra.Command{
		Use:   "restore FILE | restore --from TARGET [--revision N] [--time T]",
		Short: "Create the data directory of a new cluster from a backup",
		Long: `Create the data directory for a member of a new cluster, from a snapshot file or from an archive.
A restore from an archive skips damaged snapshots. It fails if the archive cannot produce exactly
the requested state, and then names the last revision that it can produce.

Afterwards start the member with "xebec store" and the same flags, and let further members join it
with --join. Alternatively, restore every member with the same --initial-cluster, from the same file
or at the same --revision.`,
		Example: `  xebec snapshot restore backup.db --data-dir /var/lib/store
  xebec snapshot restore --from /mnt/backups --time 10m --data-dir /var/lib/store`,
		Args: cobra.MaximumNArgs(1),
		RunE: f.run,
	}
	set := c.Flags()
	addArchiveFlags(set, &f.From, "the newest")
	set.Int64Var(&f.Revision, "revision", 0, "revision to restore from the archive (default: the newest)")
	set.StringVar(&f.Time, "time", "", `time to restore from the archive, such as "2006-01-02T15:04:05Z", or "10m" for ten minutes ago`)
	f.add(set)
	return c
}

func storeImportCommand() *cobra.Command {
	var f restoreFlags
	c := &cobra.Command{
		Use:   "import FILE",
		Short: "Create a data directory from an etcd snapshot",
		Long: `Create a data directory from a file that "etcdctl snapshot save" wrote. It gets the keys with their
revisions and history, the leases, the users and the roles.

Afterwards start the member with "xebec store" and the same flags, and let further members join it
with --join.`,
		Example: "  xebec store import etcd.db --data-dir /var/lib/store",
		Args:    cobra.ExactArgs(1),
		RunE:    f.run,
	}
	f.add(c.Flags())
	return c
}

// restoreFlags holds the flags of "etcdutl snapshot restore".
type restoreFlags struct{ snapshotcli.Restore }

func (f *restoreFlags) add(set *pflag.FlagSet) {
	m := &f.Member
	set.SortFlags = false
	set.StringVar(&m.Name, "name", "default", "name of the new member")
	set.StringVar(&m.DataDir, "data-dir", "", "data directory of the new member; it may exist, but must not hold a member (default NAME.xebec)")
	set.StringVar(&m.InitialCluster, "initial-cluster", "", "members of the new cluster, as name=peerURL,... (default: only this member)")
	set.StringVar(&m.ClusterToken, "initial-cluster-token", "etcd-cluster", "token from which the new cluster's ID is derived")
	set.StringSliceVar(&m.PeerURLs, "initial-advertise-peer-urls", []string{"http://localhost:2380"}, "URLs at which the other members reach the new member")
	set.Int64Var((*int64)(&m.Skip), "bump-revision", 0, "advance the revision by this amount and compact the history, so that clients of the old cluster list again")
	set.BoolVar(&f.MarkCompacted, "mark-compacted", false, "compact the history before the bumped revision; --bump-revision implies this")
	set.BoolVar(&m.SkipHashCheck, "skip-hash-check", false, "do not verify the SHA-256 at the end of the snapshot file")
	set.Uint64("initial-memory-map-size", 0, "accepted for compatibility with etcdutl")
	_ = set.MarkDeprecated("initial-memory-map-size", "it has no effect, because the store maps no file into memory") // the flag exists
}

func (f *restoreFlags) run(c *cobra.Command, args []string) error {
	m := &f.Member
	if len(args) > 0 {
		m.Path = args[0]
	}
	m.DataDir = cmp.Or(m.DataDir, m.Name+".xebec")
	m.InitialCluster = cmp.Or(m.InitialCluster, m.Name+"="+strings.Join(m.PeerURLs, ","+m.Name+"="))
	return f.Run(c.Context(), c.OutOrStdout())
}

func addArchiveFlags(set *pflag.FlagSet, a *snapshotcli.Archives, byDefault string) {
	set.StringVar(&a.Target, "from", "", "backup target that the members write to with --backup: "+target.Usage)
	set.StringVar(&a.Name, "archive", "", `name of an archive, as "xebec snapshot list" shows it (default: `+byDefault+")")
}

func snapshotListCommand() *cobra.Command {
	var a snapshotcli.Archives
	c := &cobra.Command{
		Use:     "list [--from TARGET]",
		Short:   "List the archives on a backup target, with the revisions and times that they span",
		Example: "  xebec snapshot list --from /mnt/backups",
		Args:    cobra.NoArgs,
		PreRunE: defaultToOwnBackup,
		RunE:    func(c *cobra.Command, _ []string) error { return a.List(c.Context(), c.OutOrStdout()) },
	}
	addArchiveFlags(c.Flags(), &a, "all")
	required(c, "from")
	return c
}

func snapshotVerifyCommand() *cobra.Command {
	var a snapshotcli.Archives
	c := &cobra.Command{
		Use:   "verify [--from TARGET]",
		Short: "Read archives completely and show what can be restored",
		Long: `Read archives completely and show the newest state that each can restore. The command fails if an
object is damaged, part of the log is missing, or an archive has no intact snapshot.`,
		Example: "  xebec snapshot verify --from /mnt/backups",
		Args:    cobra.NoArgs,
		PreRunE: defaultToOwnBackup,
		RunE:    func(c *cobra.Command, _ []string) error { return a.Verify(c.Context(), c.OutOrStdout()) },
	}
	addArchiveFlags(c.Flags(), &a, "all")
	required(c, "from")
	return c
}

func snapshotPruneCommand() *cobra.Command {
	var (
		a    snapshotcli.Archives
		keep time.Duration
	)
	c := &cobra.Command{
		Use:   "prune --from TARGET --keep DURATION",
		Short: "Delete backups that are older than a retention period",
		Long: `Delete what is not needed to restore any moment within the retention period.

Without --archive this applies to every cluster that uses the target, and also deletes whole
archives that ended before the period. The newest archive always remains.`,
		Example: "  xebec snapshot prune --from /mnt/backups --keep 168h",
		Args:    cobra.NoArgs,
		RunE:    func(c *cobra.Command, _ []string) error { return a.Prune(c.Context(), c.OutOrStdout(), keep) },
	}
	addArchiveFlags(c.Flags(), &a, "all")
	c.Flags().DurationVar(&keep, "keep", 0, "retention period, such as 168h for a week")
	required(c, "from", "keep")
	return c
}
