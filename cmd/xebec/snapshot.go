package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/xebec-io/xebec/etcd"
)

func snapshotCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "snapshot",
		Short: "Save the store's state, look at what is saved, begin anew from it",
		Long: `Save the store's state, look at what is saved, begin anew from it.

"save" and "status" are about files of etcd's kind: "etcdutl snapshot restore" takes what "save" writes, and "restore" takes what "etcdctl snapshot save"
wrote from an etcd.

"list", "verify" and "prune" are about archives, which members write with --backup. "restore --from" begins with the state of any moment in one.`,
	}
	c.AddCommand(snapshotSaveCommand(), snapshotStatusCommand(), snapshotRestoreCommand(),
		snapshotListCommand(), snapshotVerifyCommand(), snapshotPruneCommand())
	return c
}

func snapshotSaveCommand() *cobra.Command {
	var f storeClientFlags
	c := &cobra.Command{
		Use:   "save FILE",
		Short: "Save the state of one member",
		Args:  cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			cfg, err := f.config()
			if err != nil {
				return err
			}
			if len(cfg.Endpoints) != 1 {
				return errors.New("--endpoints: a snapshot comes from one member")
			}
			begin := time.Now()
			size, err := saveSnapshot(cmd.Context(), cfg, args[0])
			if err != nil {
				return fmt.Errorf("save snapshot: %w", err)
			}
			fmt.Fprintf(cmd.OutOrStdout(), "saved %s: %d bytes in %v\n", args[0], size, time.Since(begin).Round(time.Millisecond))
			return nil
		},
	}
	f.add(c.Flags())
	return c
}

// saveSnapshot gives the file its name only when it is complete, verified and on disk.
func saveSnapshot(ctx context.Context, cfg clientv3.Config, path string) (size int64, err error) {
	client, err := clientv3.New(cfg)
	if err != nil {
		return 0, err
	}
	defer client.Close()
	partial := path + ".part"
	file, err := os.OpenFile(partial, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return 0, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, os.Remove(partial))
		}
	}()
	stream, err := client.SnapshotWithVersion(ctx)
	if err != nil {
		return 0, errors.Join(err, file.Close())
	}
	size, err = io.Copy(file, stream.Snapshot)
	if err := errors.Join(err, stream.Snapshot.Close(), file.Sync(), file.Close()); err != nil {
		return 0, err
	}
	if _, err := etcd.SnapshotStatus(partial); err != nil {
		return 0, err
	}
	return size, os.Rename(partial, path)
}

func snapshotStatusCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "status FILE",
		Short: "Verify a snapshot and say what it holds",
		Args:  cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			s, err := etcd.SnapshotStatus(args[0])
			if err != nil {
				return fmt.Errorf("read snapshot: %w", err)
			}
			out := cmd.OutOrStdout()
			fmt.Fprintf(out, "revision  %d\n", s.Revision)
			if s.Keys >= 0 {
				fmt.Fprintf(out, "keys      %d\n", s.Keys)
			}
			fmt.Fprintf(out, "bytes     %d\nhash      %x\nformat    %s\n", s.Bytes, s.Hash, s.Version)
			return nil
		},
	}
}

func snapshotRestoreCommand() *cobra.Command {
	var (
		r restoreFlags
		a archiveFlags
	)
	c := &cobra.Command{
		Use:   "restore FILE | restore --from TARGET [--revision N] [--time T]",
		Short: "Make the data directory of a member of a new cluster",
		Long: `Make the data directory of a member of a new cluster that begins with the data of a file, or of a moment in an archive.

Then start the member with "xebec store" and the same flags. The quickest way to more members is to start them empty, with --join. Or restore every one with
the same --initial-cluster, from the same file or the same --revision.`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if (len(args) == 0) == (a.target == "") {
				return errors.New("name either a file or --from")
			}
			if a.target != "" {
				return a.restore(cmd.Context(), cmd.OutOrStdout(), r.complete())
			}
			return r.fromFile(cmd.OutOrStdout(), args[0])
		},
	}
	set := c.Flags()
	set.SortFlags = false
	a.add(set)
	set.Int64Var(&a.moment.Revision, "revision", 0, "with --from: the revision to go back to (default: the newest)")
	set.StringVar(&a.time, "time", "", `with --from: the time to go back to, as "2006-01-02T15:04:05Z", or as "10m" for ten minutes ago`)
	r.add(set)
	return c
}

func storeImportCommand() *cobra.Command {
	var r restoreFlags
	c := &cobra.Command{
		Use:   "import FILE",
		Short: "Make a data directory of the snapshot of an etcd",
		Long: `Make a data directory of what "etcdctl snapshot save" wrote: keys with their revisions and history, leases, users and roles.

Then start the member with "xebec store" and the same flags, and further members with --join.`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error { return r.fromFile(cmd.OutOrStdout(), args[0]) },
	}
	c.Flags().SortFlags = false
	r.add(c.Flags())
	return c
}

// restoreFlags describe the member whose data directory is made.
type restoreFlags etcd.Restore

func (r *restoreFlags) add(set *pflag.FlagSet) {
	set.StringVar(&r.Name, "name", "default", "name of the member")
	set.StringVar(&r.DataDir, "data-dir", "", "directory to make (default NAME.xebec)")
	set.StringVar(&r.InitialCluster, "initial-cluster", "", "members of the new cluster: name=peerURL,... (default this one alone)")
	set.StringVar(&r.ClusterToken, "initial-cluster-token", "etcd-cluster", "token of the new cluster")
	set.StringSliceVar(&r.PeerURLs, "initial-advertise-peer-urls", []string{"http://localhost:2380"}, "where the others reach this member")
	set.Int64Var((*int64)(&r.Skip), "bump-revision", 0, "leave out that many revisions and compact what was before, so that old watchers begin anew")
}

// complete fills in the defaults that depend on other flags.
func (r *restoreFlags) complete() etcd.Restore {
	restore := etcd.Restore(*r)
	restore.DataDir = cmp.Or(r.DataDir, r.Name+".xebec")
	restore.InitialCluster = cmp.Or(r.InitialCluster, clusterOfOne(r.Name, r.PeerURLs))
	return restore
}

func (r *restoreFlags) fromFile(out io.Writer, path string) error {
	restore := r.complete()
	restore.Path = path
	revision, err := restore.Run()
	if err != nil {
		return err
	}
	fmt.Fprintf(out, "restored %s, which has revision %d, to %s\n", path, revision, restore.DataDir)
	return nil
}
