package target

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/moby/sys/mountinfo"

	"github.com/xebec-io/xebec/backup"
	"github.com/xebec-io/xebec/internal/disk"
	"github.com/xebec-io/xebec/internal/diskspace"
)

// markerFile says that a directory is meant for backups although it has no archive.
const markerFile = ".xebec-backups"

// mounted is a directory that rejects writes and listings while its file system is not mounted.
// The backups would otherwise go to the disk that they should protect, and pass every check.
type mounted struct {
	*directory
	fstab string
}

// Locate returns the directory, its mount point, and whether it has backups or the marker.
func (m *mounted) Locate() (dir, mount string, created bool) {
	return m.root, diskspace.MountPoint(m.root), m.check() == nil
}

// Create makes the directory and marks it.
func (m *mounted) Create(context.Context) error {
	if err := m.checkFstab(); err != nil {
		return err
	}
	if err := disk.MkdirAll(vfs.Default, m.root); err != nil {
		return err
	}
	if m.check() == nil { // The marker may belong to another user.
		return nil
	}
	return disk.ReplaceFile(m.file(markerFile), nil, 0o600)
}

// Put implements backup.Target.
func (m *mounted) Put(ctx context.Context, name string, content io.Reader, size int64) error {
	if err := m.check(); err != nil {
		return err
	}
	return m.directory.Put(ctx, name, content, size)
}

// Open implements backup.Target. An object does not count as missing while its disk is.
func (m *mounted) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	object, err := m.directory.Open(ctx, name)
	if err != nil {
		return nil, cmp.Or(m.check(), err)
	}
	return object, nil
}

// List implements backup.Target.
func (m *mounted) List(ctx context.Context) ([]backup.Object, error) { return m.ListDir(ctx, "") }

// ListDir lists the objects under dir.
func (m *mounted) ListDir(ctx context.Context, dir string) ([]backup.Object, error) {
	if err := m.check(); err != nil {
		return nil, err
	}
	return m.directory.ListDir(ctx, dir)
}

func (m *mounted) check() error {
	if err := m.checkFstab(); err != nil {
		return err
	}
	if _, err := os.Stat(m.file(markerFile)); err == nil {
		return nil
	}
	entries, err := os.ReadDir(m.root)
	if ignoreMissing(err) != nil || slices.ContainsFunc(entries, func(e os.DirEntry) bool { return archivePath.MatchString(e.Name()) }) {
		return err
	}
	return fmt.Errorf("%s has none of the earlier backups: mount it or, if a new directory is intended, create the file %s", m.root, m.file(markerFile))
}

// checkFstab covers what the content cannot show: a cluster's first backup, and a mount point that
// has been written to.
func (m *mounted) checkFstab() error {
	table, _ := os.ReadFile(m.fstab)             // A host need not have one.
	resolved, _ := filepath.EvalSymlinks(m.root) // empty if it does not exist
	for line := range strings.Lines(string(table)) {
		fields := strings.Fields(line)
		if len(fields) < 2 || strings.HasPrefix(fields[0], "#") {
			continue
		}
		point := filepath.Clean(strings.ReplaceAll(fields[1], `\040`, " "))
		if !strings.HasPrefix(m.root+"/", point+"/") && !strings.HasPrefix(resolved+"/", point+"/") {
			continue
		}
		if ok, err := mountinfo.Mounted(point); !ok && ignoreMissing(err) == nil {
			return fmt.Errorf("%s is not mounted: mount it, or remove it from %s", point, m.fstab)
		}
	}
	return nil
}
