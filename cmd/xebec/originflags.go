//go:build linux && !client

package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"golang.org/x/term"

	"github.com/xebec-io/xebec/backup/target"
	"github.com/xebec-io/xebec/bootstrap"
	"github.com/xebec-io/xebec/cmd/xebec/internal/snapshotcli"
	"github.com/xebec-io/xebec/etcd"
	"github.com/xebec-io/xebec/internal/configfile"
	"github.com/xebec-io/xebec/internal/input"
)

// originFlags make `init` continue an earlier cluster.
type originFlags struct {
	backup, keyFile string
	restore         snapshotcli.Restore
	snapshot        string
	from            bootstrap.Import
}

func (o *originFlags) add(c *cobra.Command, host *bootstrap.HostConfig) {
	f := c.Flags()
	f.StringVar(&o.backup, "restore", "", "bring a cluster back from this backup: "+target.Usage+", or a snapshot file")
	f.BoolVar(&host.Replace, "replace", false, "restore on a master that has data, and set that aside; its volumes, images and settings stay")
	f.StringVar(&o.keyFile, "recovery-key-file", "", "file with the recovery key for --restore, or - for standard input (default: ask)")
	f.StringVar(&o.restore.Time, "time", "", `time to restore, such as "2006-01-02T15:04:05Z", or "10m" for ten minutes ago (default: the newest)`)
	f.Int64Var(&o.restore.Revision, "revision", 0, "revision to restore, instead of --time")
	f.StringVar(&o.restore.From.Name, "archive", "", `archive to restore, as "xebec snapshot list" shows it (default: the newest)`)
	f.StringVar(&o.snapshot, "import", "", "take over a cluster of kubeadm or k3s from this etcd snapshot")
	f.StringVar(&o.from.PKIDir, "import-pki", "", "copy of that cluster's /etc/kubernetes/pki or /var/lib/rancher/k3s/server/tls")
	f.StringVar(&o.from.EncryptionFile, "import-encryption-config", "", "that cluster's EncryptionConfiguration, if it encrypts Secrets")
	c.MarkFlagsMutuallyExclusive("restore", "import")
	c.MarkFlagsMutuallyExclusive("time", "revision")
	c.MarkFlagsRequiredTogether("import", "import-pki")
}

// open returns nil for a new cluster. Otherwise it restores the earlier cluster's configuration
// files, and sets the flags that the user has not given.
func (o *originFlags) open(c *cobra.Command, host bootstrap.HostConfig) (origin *bootstrap.Origin, err error) {
	f := c.Flags()
	for flag, needs := range map[string]string{
		"recovery-key-file": "restore", "replace": "restore", "time": "restore", "revision": "restore", "archive": "restore", "import-encryption-config": "import",
	} {
		if f.Changed(flag) && !f.Changed(needs) {
			return nil, fmt.Errorf("--%s needs --%s", flag, needs)
		}
	}
	if f.Changed("restore") && !host.Replace || f.Changed("import") {
		if origin := bootstrap.ResumeOrigin(host.Dir, f.Changed("import")); origin != nil {
			return origin, nil
		}
	}
	switch {
	case f.Changed("restore"):
		origin, err = o.openBackup(c, host)
	case f.Changed("import"):
		o.restore.Member.Path, o.from.Snapshot = o.snapshot, o.load(io.Discard)
		origin, err = bootstrap.OpenImport(c.Context(), host, o.from)
	}
	if origin == nil {
		return nil, err
	}
	if err := origin.WriteFiles(c.OutOrStdout()); err != nil {
		return nil, err
	}
	return origin, setUnchanged(f, origin.Flags)
}

func (o *originFlags) openBackup(c *cobra.Command, host bootstrap.HostConfig) (*bootstrap.Origin, error) {
	if o.backup == "" {
		return nil, errors.New("--restore is empty: name the backup")
	}
	if info, err := os.Stat(o.backup); err == nil && info.Mode().IsRegular() {
		o.restore.Member.Path = o.backup
	} else {
		o.restore.From.Target = o.backup
	}
	if ago, err := input.ParseDuration(o.restore.Time); err == nil { // Both readings must be of one moment.
		o.restore.Time = time.Now().Add(-ago).Format(time.RFC3339Nano)
	}
	key, err := o.recoveryKey(c)
	if err != nil {
		return nil, fmt.Errorf("read the recovery key: %w", err)
	}
	return bootstrap.OpenBackup(c.Context(), host, o.load(c.OutOrStdout()), string(key))
}

// load reports on the first reading only.
func (o *originFlags) load(progress io.Writer) bootstrap.Snapshot {
	return func(ctx context.Context, member etcd.Restore) error {
		r, w := o.restore, progress
		member.Path, progress = r.Member.Path, io.Discard
		r.Member = member
		return r.Run(ctx, w)
	}
}

func (o *originFlags) recoveryKey(c *cobra.Command) ([]byte, error) {
	const maxInput = 1 << 20
	switch stdin := int(os.Stdin.Fd()); {
	case o.keyFile == "-":
		return io.ReadAll(io.LimitReader(c.InOrStdin(), maxInput))
	case o.keyFile != "":
		return configfile.Read(o.keyFile)
	case term.IsTerminal(stdin):
		fmt.Fprint(c.ErrOrStderr(), "Recovery key: ")
		defer fmt.Fprintln(c.ErrOrStderr())
		return term.ReadPassword(stdin)
	}
	return nil, errors.New("there is no terminal to ask at: use --recovery-key-file")
}

func setUnchanged(f *pflag.FlagSet, values map[string][]string) error {
	for _, name := range slices.Sorted(maps.Keys(values)) {
		if f.Changed(name) {
			continue
		}
		for _, value := range values[name] {
			if err := f.Set(name, value); err != nil {
				return fmt.Errorf("the earlier cluster's --%s: %w", name, err)
			}
		}
	}
	return nil
}

// namedFiles returns the absolute paths that a service's flags name as input.
func namedFiles(f *pflag.FlagSet) (paths []string) {
	f.Visit(func(flag *pflag.Flag) {
		if flag.Name != "config" && !pathFlag.MatchString(flag.Name) || flag.Name == "audit-log-path" || flag.Name == "backup" {
			return // An output may be on a mount that hangs.
		}
		values := []string{flag.Value.String()}
		if list, ok := flag.Value.(pflag.SliceValue); ok {
			values = list.GetSlice()
		}
		paths = append(paths, slices.DeleteFunc(slices.Clone(values), func(path string) bool { return !filepath.IsAbs(path) })...)
	})
	return paths
}
