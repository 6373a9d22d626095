package main

import (
	"testing"

	"github.com/spf13/pflag"
)

// A master looks at these files without a timeout, and waits for that when it stops.
func TestBackupDirectoryIsNoRecoveryFile(t *testing.T) {
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	new(backupFlags).add(flags)
	if err := flags.Set("backup", "/mnt/backups"); err != nil || namedFiles(flags) != nil {
		t.Errorf("got %v, %v", namedFiles(flags), err)
	}
}
