package main

import (
	"time"

	"github.com/spf13/pflag"

	"github.com/xebec-io/xebec/backup"
	"github.com/xebec-io/xebec/backup/target"
)

// backupFlags say where a member archives its cluster. All members should have the same.
type backupFlags struct {
	target string
	config backup.Config
}

func (f *backupFlags) add(set *pflag.FlagSet) {
	set.StringVar(&f.target, "backup", "", "destination for continuous backups of the store: "+target.Usage)
	set.DurationVar(&f.config.Interval, "backup-interval", 250*time.Millisecond, "interval between incremental backups of the log")
	set.DurationVar(&f.config.SnapshotInterval, "backup-snapshot-interval", time.Hour, "interval between full snapshots in the backup")
	set.DurationVar(&f.config.Keep, "backup-keep", 0, "retention period of the backup; older restore points are deleted (0: keep all)")
}

// open returns nil if no backup is wanted.
func (f *backupFlags) open() (*backup.Config, error) {
	if f.target == "" {
		return nil, nil
	}
	var err error
	f.config.Target, err = target.Open(f.target)
	return &f.config, err
}
