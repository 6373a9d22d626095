//go:build linux && !client

package main

import (
	"errors"
	"time"

	"github.com/spf13/pflag"

	"github.com/xebec-io/xebec/backup"
	"github.com/xebec-io/xebec/backup/target"
)

// backupFlags configure continuous backups. All members should have the same values.
type backupFlags struct {
	target string
	config backup.Config
}

func (f *backupFlags) add(set *pflag.FlagSet) {
	set.StringVar(&f.target, "backup", "", "destination for continuous backups of the store: "+target.Usage)
	set.DurationVar(&f.config.Interval, "backup-interval", 250*time.Millisecond, "interval between incremental backups of the log")
	set.DurationVar(&f.config.SnapshotInterval, "backup-snapshot-interval", time.Hour, "interval between full snapshots in the backup")
	set.DurationVar(&f.config.Keep, "backup-keep", 0, "retention period of this cluster's backup; older restore points are deleted (0: keep all)")
}

// open returns nil if no backup is wanted.
func (f *backupFlags) open() (*backup.Config, error) {
	if f.target == "" {
		return nil, nil
	}
	if min(f.config.Interval, f.config.SnapshotInterval, f.config.Keep) < 0 {
		return nil, errors.New("--backup-interval, --backup-snapshot-interval and --backup-keep must not be negative")
	}
	var err error
	f.config.Target, err = target.OpenForArchiver(f.target)
	return &f.config, err
}
