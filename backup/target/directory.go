package target

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/xebec-io/xebec/backup"
	"github.com/xebec-io/xebec/internal/disk"
	"github.com/xebec-io/xebec/internal/diskspace"
)

// directory stores each object as a file. A file has a temporary name until it is complete and
// durable. The directory may be a mount point or a symbolic link, and may hold other files.
type directory struct {
	root string

	mu    sync.Mutex           // guards swept
	swept map[string]time.Time // when each subdirectory was last searched for stale partial files
}

const (
	maxReserveBytes = 4 << 30
	partialPrefix   = ".partial-"
	// stalePartialAge is the age at which a partial file must be left over from a crash. Another
	// member may still be writing a younger one.
	stalePartialAge = 24 * time.Hour
)

func openDirectory(root string) (backup.Target, error) {
	if err := disk.MkdirAll(vfs.Default, root); err != nil {
		return nil, err
	}
	return newDirectory(root), nil
}

func newDirectory(root string) *directory {
	return &directory{root: root, swept: map[string]time.Time{}}
}

func (d *directory) file(name string) string { return filepath.Join(d.root, filepath.FromSlash(name)) }

// Put implements backup.Target.
func (d *directory) Put(_ context.Context, name string, content io.Reader, size int64) error {
	final := d.file(name)
	dir := filepath.Dir(final)
	if _, err := os.Stat(dir); errors.Is(err, fs.ErrNotExist) {
		if err := disk.MkdirAll(vfs.Default, dir); err != nil {
			return err
		}
	}
	d.sweep(dir)
	if strings.HasPrefix(name, backup.VolumesDir+"/") && size > 0 {
		// Tenants decide how large these are, and the store's backups must go on.
		space, err := diskspace.Of(dir)
		if err == nil && space.Total.Bytes > 0 && space.Available.Bytes-size < min(space.Total.Bytes/10, maxReserveBytes) {
			return fmt.Errorf("%w: %s has %v, which is kept for the store; enlarge it, or delete volume backups", syscall.ENOSPC, d.root, space)
		}
	}
	return disk.Replace(final, filepath.Join(dir, partialPrefix+"*"), 0o600, func(f *os.File) error {
		_, err := io.Copy(f, content)
		return err
	})
}

// sweep deletes stale partial files from a directory that this process writes to, once per
// stalePartialAge. It ignores errors, because such files only waste space.
func (d *directory) sweep(dir string) {
	d.mu.Lock()
	due := time.Since(d.swept[dir]) >= stalePartialAge
	if due {
		d.swept[dir] = time.Now()
	}
	d.mu.Unlock()
	if !due {
		return
	}
	entries, _ := os.ReadDir(dir)
	for _, entry := range entries {
		if !strings.HasPrefix(entry.Name(), partialPrefix) {
			continue
		}
		if info, err := entry.Info(); err == nil && time.Since(info.ModTime()) >= stalePartialAge {
			_ = os.Remove(filepath.Join(dir, entry.Name()))
		}
	}
}

// Open implements backup.Target.
func (d *directory) Open(_ context.Context, name string) (io.ReadCloser, error) {
	return os.Open(d.file(name))
}

// List implements backup.Target.
func (d *directory) List(ctx context.Context) ([]backup.Object, error) { return d.list(ctx, nil, "") }

// ListDir lists the objects under dir.
func (d *directory) ListDir(ctx context.Context, dir string) ([]backup.Object, error) {
	return d.list(ctx, nil, dir)
}

// maxLinkDepth is the deepest level at which a link to a directory is followed: an archive is at
// level 1 and its subdirectories are at level 2. The limit also ends cycles.
const maxLinkDepth = 2

// list appends the regular files under dir to objects. It skips hidden entries.
func (d *directory) list(ctx context.Context, objects []backup.Object, dir string) ([]backup.Object, error) {
	if err := ctx.Err(); err != nil {
		return objects, err
	}
	entries, err := os.ReadDir(d.file(dir))
	if err != nil {
		return objects, ignoreMissing(err)
	}
	for _, entry := range entries {
		if strings.HasPrefix(entry.Name(), ".") || dir == "" && entry.Name() == backup.VolumesDir {
			continue
		}
		name := path.Join(dir, entry.Name())
		info, err := os.Stat(d.file(name))
		switch {
		case err != nil:
		case info.Mode().IsRegular():
			objects = append(objects, backup.Object{Name: name, Bytes: info.Size()})
		case entry.IsDir() || info.IsDir() && strings.Count(name, "/") < maxLinkDepth:
			objects, err = d.list(ctx, objects, name)
		}
		if ignoreMissing(err) != nil && !unrelated(name, err) {
			return objects, err
		}
	}
	return objects, nil
}

// archivePath matches an archive with a generated name, its subdirectories and their files.
var archivePath = regexp.MustCompile(`^\d{8}T\d{6}Z-[0-9a-f]{8}(/[a-z]+(/[0-9a-f-]+)?)?$`)

// unrelated reports whether err comes from an inaccessible entry that is not part of an archive,
// such as lost+found. An inaccessible archive is an error, because hiding it would make an older
// one look like the newest.
func unrelated(name string, err error) bool {
	return (errors.Is(err, fs.ErrPermission) || errors.Is(err, syscall.ELOOP)) && !archivePath.MatchString(name) &&
		!strings.HasPrefix(name, backup.VolumesDir+"/")
}

// Remove implements backup.Target. It also removes subdirectories that become empty.
func (d *directory) Remove(_ context.Context, name string) error {
	if err := ignoreMissing(os.Remove(d.file(name))); err != nil {
		return err
	}
	for dir := path.Dir(name); dir != "."; dir = path.Dir(dir) {
		if syscall.Rmdir(d.file(dir)) != nil { // unlike os.Remove, this leaves a symbolic link alone
			break
		}
	}
	return nil
}

func ignoreMissing(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
