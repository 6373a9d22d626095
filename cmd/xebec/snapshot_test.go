package main

import (
	"strings"
	"testing"
)

// Scripts that were written for etcdutl pass these flags.
func TestRestoreAcceptsEtcdutlFlags(t *testing.T) {
	err := snapshotRestoreCommand().ParseFlags(strings.Fields("--skip-hash-check --bump-revision 1000 --mark-compacted --initial-memory-map-size 1024"))
	if err != nil {
		t.Error(err)
	}
}

func TestBackupFlagsRejectNegativeDurations(t *testing.T) {
	f := backupFlags{target: t.TempDir()}
	f.config.Keep = -1
	if _, err := f.open(); err == nil {
		t.Error("a negative --backup-keep was accepted")
	}
}
