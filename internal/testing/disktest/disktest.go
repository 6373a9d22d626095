// Package disktest gives a test a small file system to fill.
package disktest

import (
	"crypto/rand"
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

// Disk is the directory of a tmpfs with 100 MiB and 2,000 inodes.
type Disk string

// Mount mounts one until the test ends. Call it after namespacetest.Isolate.
func Mount(t *testing.T) Disk {
	t.Helper()
	dir := t.TempDir()
	if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, "size=100m,nr_inodes=2000"); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { syscall.Unmount(dir, syscall.MNT_DETACH) })
	if err := os.Mkdir(Disk(dir).Filler(), 0o700); err != nil {
		t.Fatal(err)
	}
	return Disk(dir)
}

// Filler returns the directory that Fill writes to.
func (d Disk) Filler() string { return filepath.Join(string(d), "filler") }

// Fill writes files of the given size until the disk is full. Empty ones use up its inodes.
func (d Disk) Fill(t *testing.T, size int) {
	t.Helper()
	var err error
	for content := make([]byte, size); err == nil; {
		err = os.WriteFile(filepath.Join(d.Filler(), rand.Text()), content, 0o600)
	}
	if !errors.Is(err, syscall.ENOSPC) {
		t.Fatal(err)
	}
}

// Free deletes what Fill wrote.
func (d Disk) Free(t *testing.T) {
	t.Helper()
	if err := errors.Join(os.RemoveAll(d.Filler()), os.Mkdir(d.Filler(), 0o700)); err != nil {
		t.Fatal(err)
	}
}
