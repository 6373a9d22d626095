// Package pool keeps the volumes and snapshots of one node in a directory:
//
//	volumes/NAME/record.json     a [Record]
//	volumes/NAME/data            a directory, or the image file of a loop device
//	snapshots/NAME/...           the same
//	id                           a random text; see [CheckDisk]
//	tmp/                         entries that are being created or deleted
//	shares/                      short-lived mount points of NFS exports and images
//	pools/NAME/...               a further pool, usually another disk
//	provisioning/                claims whose volume may have no PersistentVolume yet
//
// An entry appears and disappears by one rename, so a crash leaves only files in tmp, which
// [Pool.Sweep] removes. Callers serialize the operations on one entry.
package pool

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/xebec-io/xebec/internal/disk"
)

// Area is the part of a pool that an entry is in.
type Area string

// The areas.
const (
	Volumes   Area = "volumes"
	Snapshots Area = "snapshots"
)

// Kind says how an entry holds its data.
type Kind string

// The kinds.
const (
	Directory Kind = "directory"
	Image     Kind = "fixed"
)

const (
	recordFile    = "record.json"
	recordVersion = 1

	temporaryDir    = "tmp"
	namedDir        = "pools"
	sharesDir       = "shares"
	provisioningDir = "provisioning"
)

// Record describes a volume or a snapshot. docs/reference/format/volumes.md has its format.
type Record struct {
	Version int       `json:"version"`
	Kind    Kind      `json:"kind"`
	Bytes   int64     `json:"bytes"`
	Created time.Time `json:"created"`
	// Filesystem is the type that an image was formatted with; empty for a raw block volume.
	// FilesystemBytes is less than Bytes until the file system has grown into an expanded image.
	Filesystem      string `json:"filesystem,omitempty"`
	FilesystemBytes int64  `json:"filesystemBytes,omitempty"`
	// Source is the ID of the volume or snapshot that the data was copied from.
	Source string `json:"source,omitempty"`
	// Claim is NAMESPACE/NAME of the claim that a volume was made for. It is only shown to people.
	Claim string `json:"claim,omitempty"`
	// Copy and Journaled are for the copy of another volume. See [Entry.SetCopyState].
	Copy      CopyState `json:"copy,omitzero"`
	Journaled bool      `json:"journaled,omitempty"`
}

// Entry is a volume or a snapshot.
type Entry struct {
	Record
	Name string
	dir  string
	pool *Pool
}

// Pool returns the pool that has the entry. It is nil for the entries of [List].
func (e *Entry) Pool() *Pool { return e.pool }

// Data returns the path of the entry's directory or image.
func (e *Entry) Data() string { return filepath.Join(e.dir, "data") }

func (e *Entry) save() error {
	text, err := json.Marshal(e.Record)
	if err != nil {
		return err
	}
	return disk.ReplaceFile(filepath.Join(e.dir, recordFile), append(text, '\n'), 0o600)
}

// Pool is an open pool.
type Pool struct {
	dir        string
	unlock     func()
	leftovers  []string   // in tmp when the pool was opened
	allocation sync.Mutex // held from a check of the free space until that space is taken
	identity   sync.Mutex // held while the ID files are written
	holdOffs   sync.Map   // by the directory of a source, a holdOff
	others     sync.Map   // the named pools
	kept       *sync.Map  // by its key, a *Kept; shared with the named pools
	eviction   sync.Mutex // held while kept volumes are deleted; taken after allocation
}

// Open creates the pool in dir if necessary, and locks it against other processes.
func Open(dir string) (*Pool, error) {
	if err := makeDirs(dir); err != nil {
		return nil, err
	}
	unlock, err := disk.LockDir(dir)
	if err != nil {
		return nil, err
	}
	p := &Pool{dir: dir, unlock: unlock, kept: new(sync.Map)}
	dirs, err := Dirs(dir)
	if err != nil {
		unlock()
		return nil, err
	}
	for _, dir := range dirs {
		names, _ := os.ReadDir(filepath.Join(dir, temporaryDir)) // One broken disk must not stop the others.
		for _, name := range names {
			if randomText.MatchString(name.Name()) {
				p.leftovers = append(p.leftovers, filepath.Join(dir, temporaryDir, name.Name()))
			}
		}
	}
	return p, nil
}

func makeDirs(dir string) error {
	for _, name := range []string{string(Volumes), string(Snapshots), temporaryDir} {
		if err := disk.MkdirAll(vfs.Default, filepath.Join(dir, name)); err != nil {
			return err
		}
	}
	return os.Chmod(dir, 0o700) // Volumes are writable for everyone, so users of the host must not reach them.
}

// Close unlocks the pool.
func (p *Pool) Close() { p.unlock() }

// Dir returns the pool's directory.
func (p *Pool) Dir() string { return p.dir }

// SharesDir returns the directory for short-lived mount points.
func (p *Pool) SharesDir() string { return filepath.Join(p.dir, sharesDir) }

// ProvisioningDir returns the directory that records the claims that are being provisioned.
func (p *Pool) ProvisioningDir() string { return filepath.Join(p.dir, provisioningDir) }

// Sweep removes what an earlier process left half created or half deleted.
func (p *Pool) Sweep() error {
	var errs []error
	for _, path := range p.leftovers {
		errs = append(errs, os.RemoveAll(path))
	}
	return errors.Join(errs...)
}

// Get returns an entry, or an error that wraps [ErrNotFound].
func (p *Pool) Get(area Area, name string) (*Entry, error) {
	e, err := read(p.dir, area, name)
	if errors.Is(err, ErrNotFound) {
		return nil, cmp.Or(CheckDisk(p.dir), err)
	}
	e.pool = p
	return e, err
}

// ErrNotFound means that a pool has no entry of a name.
var ErrNotFound = errors.New("not found")

func read(dir string, area Area, name string) (*Entry, error) {
	e := &Entry{Name: name, dir: filepath.Join(dir, string(area), name)}
	if _, err := os.Lstat(e.dir); errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%s: %w", e.dir, ErrNotFound)
	}
	path := filepath.Join(e.dir, recordFile)
	text, err := os.ReadFile(path)
	if err != nil {
		return e, err
	}
	if err := json.Unmarshal(text, &e.Record); err != nil {
		return e, fmt.Errorf("%s is damaged, but the data beside it is untouched: %w", path, err)
	}
	if e.Version != recordVersion {
		return e, fmt.Errorf("%s has version %d, and this program reads version %d: use the release that wrote it", path, e.Version, recordVersion)
	}
	return e, nil
}

// List returns the entries of the pool in dir and of its named pools, in a fixed order. The pool need
// not be open or exist. An entry whose record cannot be read is listed with only its name.
func List(dir string, area Area) (entries []*Entry, _ error) {
	dirs, failure := Dirs(dir)
	for _, dir := range dirs {
		names, err := os.ReadDir(filepath.Join(dir, string(area)))
		failure = errors.Join(failure, ignoreMissing(err))
		for _, name := range names {
			if e, _ := read(dir, area, name.Name()); e != nil {
				entries = append(entries, e)
			}
		}
	}
	return entries, failure
}

// Create durably makes an entry. It is empty if source is nil, and otherwise a copy of source at one
// point in time.
func (p *Pool) Create(ctx context.Context, area Area, name string, r Record, source *Entry) (*Entry, error) {
	if err := p.bindToDisk(); err != nil {
		return nil, err
	}
	r.Version, r.Created, r.FilesystemBytes = recordVersion, time.Now().UTC(), r.Bytes
	e := &Entry{Record: r, Name: name, dir: p.temporaryName(), pool: p}
	if err := os.Mkdir(e.dir, 0o700); err != nil {
		return nil, err
	}
	defer os.RemoveAll(e.dir) // Nothing is there after the rename.

	var err error
	switch {
	case source != nil:
		e.FilesystemBytes = source.FilesystemBytes
		if err = p.copy(ctx, source, e); err == nil && area == Volumes && e.Kind == Image {
			err = p.allocate(e.Data(), e.Bytes)
		}
	case e.Kind == Image:
		if err = p.allocate(e.Data(), e.Bytes); err == nil && e.Filesystem != "" {
			err = format(ctx, e.Filesystem, e.Data())
		}
	default:
		err = errors.Join(os.Mkdir(e.Data(), 0o777), os.Chmod(e.Data(), 0o777))
	}
	if err != nil {
		return nil, err
	}
	if err := e.save(); err != nil {
		return nil, err
	}
	return e, e.moveTo(filepath.Join(p.dir, string(area), name))
}

func (e *Entry) moveTo(dir string) error {
	if err := os.Rename(e.dir, dir); err != nil {
		return err
	}
	e.dir = dir
	return disk.SyncDir(vfs.Default, filepath.Dir(dir))
}

// Expand raises the size of a volume. The file system in an image grows later, by [Entry.Grow].
func (p *Pool) Expand(e *Entry, bytes int64) error {
	if bytes <= e.Bytes {
		return nil
	}
	if e.Kind == Image {
		if err := p.allocate(e.Data(), bytes); err != nil {
			return err
		}
	}
	e.Bytes = bytes
	return e.save()
}

// Delete removes an entry with its data. It returns an error that wraps [ErrInUse] while the entry
// is mounted or attached.
func (p *Pool) Delete(e *Entry) error {
	if err := e.checkUnused(); err != nil {
		return err
	}
	p.holdOffs.Delete(e.dir)
	doomed := p.temporaryName()
	if err := os.Rename(e.dir, doomed); err != nil {
		return err
	}
	if err := disk.SyncDir(vfs.Default, filepath.Dir(e.dir)); err != nil {
		return err
	}
	return os.RemoveAll(doomed)
}

// randomText matches [rand.Text], and so tells a pool's own files from others on a used disk.
var randomText = regexp.MustCompile(`^[A-Z2-7]{26,}$`)

func (p *Pool) temporaryName() string { return filepath.Join(p.dir, temporaryDir, rand.Text()) }
