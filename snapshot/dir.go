package snapshot

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/xebec-io/xebec/internal/disk"
	"github.com/xebec-io/xebec/internal/wait"
)

// Config configures a Dir.
type Config struct {
	FS     vfs.FS // nil: the operating system's
	Dir    string // created if it does not exist; must contain nothing else
	Keep   int    // number of snapshots to retain; 0: 2
	Logger *slog.Logger
}

const (
	defaultKeep = 2
	suffix      = ".snap"
	// partialSuffix marks a file that is being written.
	partialSuffix = ".partial"

	diskCategory vfs.DiskWriteCategory = "xebec-snapshot"
	// flushBytes is the interval at which a snapshot is flushed to disk while it is written. One
	// large flush at the end would delay the log's syncs on the same disk.
	flushBytes = 4 << 20
)

// Info describes a snapshot's file.
type Info struct {
	Meta
	Path  string
	Bytes int64  // the file's size
	Hash  uint64 // of the metadata and the content; List leaves it 0
}

// Dir is the directory of a member's snapshots. It is safe for concurrent use.
type Dir struct {
	cfg Config

	mu       sync.Mutex
	partials int // numbers the partial files
}

// OpenDir opens the directory and removes partial files left by a crash.
func OpenDir(cfg Config) (*Dir, error) {
	if cfg.FS == nil {
		cfg.FS = vfs.Default
	}
	if cfg.Keep <= 0 {
		cfg.Keep = defaultKeep
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	d := &Dir{cfg: cfg}
	if err := disk.MkdirAll(cfg.FS, cfg.Dir); err != nil {
		return nil, fmt.Errorf("open snapshots: %w", err)
	}
	names, err := cfg.FS.List(cfg.Dir)
	if err != nil {
		return nil, fmt.Errorf("open snapshots: %w", err)
	}
	for _, name := range names {
		if strings.HasSuffix(name, partialSuffix) {
			if err := cfg.FS.Remove(cfg.FS.PathJoin(cfg.Dir, name)); err != nil {
				return nil, fmt.Errorf("open snapshots: %w", err)
			}
		}
	}
	// The previous process may have died between renaming a snapshot and syncing the directory.
	if err := disk.SyncDir(cfg.FS, cfg.Dir); err != nil {
		return nil, fmt.Errorf("open snapshots: %w", err)
	}
	return d, nil
}

// Create stores a snapshot whose content write produces. It replaces an existing snapshot with the
// same index and term.
func (d *Dir) Create(m Meta, write func(io.Writer) error) (Info, error) {
	info, err := d.publish(func(file io.Writer) error {
		w, err := NewWriter(file, m)
		if err != nil {
			return err
		}
		if err := write(w); err != nil {
			return err
		}
		return w.Close()
	})
	if err != nil {
		return Info{}, fmt.Errorf("create snapshot at entry %d: %w", m.Index, err)
	}
	return info, nil
}

// Receive stores a snapshot from a stream. It does not read beyond the end of the snapshot.
func (d *Dir) Receive(r io.Reader) (Info, error) {
	info, err := d.publish(func(file io.Writer) error {
		in, err := NewReader(io.TeeReader(r, file))
		if err != nil {
			return err
		}
		_, err = io.Copy(io.Discard, in)
		return err
	})
	if err != nil {
		return Info{}, fmt.Errorf("receive snapshot: %w", err)
	}
	return info, nil
}

// List returns the snapshots, newest first. It skips files with a damaged header and logs a
// warning. It does not verify the content.
func (d *Dir) List() ([]Info, error) {
	names, err := d.names()
	if err != nil {
		return nil, fmt.Errorf("list snapshots: %w", err)
	}
	var infos []Info
	for _, name := range names {
		info, err := d.describe(name)
		var corrupt *CorruptError
		if errors.As(err, &corrupt) {
			d.cfg.Logger.Warn("left out a damaged snapshot", "file", name, "err", err)
			continue
		}
		if err != nil {
			return nil, fmt.Errorf("list snapshots: %w", err)
		}
		infos = append(infos, info)
	}
	return infos, nil
}

// Open returns a reader for the snapshot's content, and the file, which the caller must close.
func (d *Dir) Open(info Info) (*Reader, io.Closer, error) {
	file, err := d.cfg.FS.Open(info.Path, vfs.SequentialReadsOption)
	if err != nil {
		return nil, nil, fmt.Errorf("open snapshot: %w", err)
	}
	r, err := newReader(bufio.NewReaderSize(file, blockBytes), info.Path)
	if err != nil {
		return nil, nil, fmt.Errorf("open snapshot: %w", errors.Join(err, file.Close()))
	}
	return r, file, nil
}

// RemoveDamaged scrubs the directory: it verifies every snapshot and removes the damaged ones. It
// returns one error per damaged snapshot, and err if it could not check them all. It reads only
// half of the time, to leave disk bandwidth for the running member.
func (d *Dir) RemoveDamaged(ctx context.Context) (damaged []error, err error) {
	names, err := d.names()
	if err != nil {
		return nil, fmt.Errorf("check snapshots: %w", err)
	}
	for _, name := range names {
		path := d.cfg.FS.PathJoin(d.cfg.Dir, name)
		_, err := verifyTo(d.cfg.FS, path, &leisure{ctx: ctx, began: time.Now()})
		var corrupt *CorruptError
		switch {
		case errors.Is(err, fs.ErrNotExist): // pruned in the meantime
		case errors.As(err, &corrupt):
			damaged = append(damaged, err)
			if err := d.cfg.FS.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
				return damaged, fmt.Errorf("remove a damaged snapshot: %w", err)
			}
			if err := disk.SyncDir(d.cfg.FS, d.cfg.Dir); err != nil {
				return damaged, err
			}
		case err != nil:
			return damaged, err
		}
	}
	return damaged, nil
}

// leisure is a rate-limited io.Discard. It sleeps for as long as the preceding reads took.
type leisure struct {
	ctx   context.Context
	began time.Time
}

func (l *leisure) Write(b []byte) (int, error) {
	const shortest = 10 * time.Millisecond
	if took := time.Since(l.began); took > shortest {
		wait.For(l.ctx, took)
		l.began = time.Now()
	}
	return len(b), l.ctx.Err()
}

// publish has fill write a temporary file, and renames the file once it is durable and verified. It
// then removes the oldest snapshots.
func (d *Dir) publish(fill func(io.Writer) error) (Info, error) {
	fs := d.cfg.FS
	d.mu.Lock()
	d.partials++
	partial := fs.PathJoin(d.cfg.Dir, fmt.Sprintf("%d%s", d.partials, partialSuffix))
	d.mu.Unlock()

	file, err := fs.Create(partial, diskCategory)
	if err != nil {
		return Info{}, err
	}
	err = writeFile(file, fill)
	var info Info
	if err == nil {
		info, err = Verify(fs, partial)
	}
	if err != nil {
		return Info{}, errors.Join(err, fs.Remove(partial))
	}

	d.mu.Lock()
	defer d.mu.Unlock()
	info.Path = fs.PathJoin(d.cfg.Dir, fileName(info.Meta))
	if err := fs.Rename(partial, info.Path); err != nil {
		return Info{}, errors.Join(err, fs.Remove(partial))
	}
	if err := disk.SyncDir(fs, d.cfg.Dir); err != nil {
		return Info{}, err
	}
	return info, d.prune(info.Path)
}

// writeFile fills, syncs and closes a new file.
func writeFile(file vfs.File, fill func(io.Writer) error) error {
	file = vfs.NewSyncingFile(file, vfs.SyncingFileOptions{BytesPerSync: flushBytes, NoSyncOnClose: true})
	w := bufio.NewWriterSize(file, blockBytes)
	err := fill(w)
	if err == nil {
		err = w.Flush()
	}
	if err == nil {
		err = file.Sync()
	}
	if err == nil {
		disk.Forget(file)
	}
	return errors.Join(err, file.Close())
}

// prune removes all but the newest Config.Keep snapshots. It never removes the file keep.
func (d *Dir) prune(keep string) error {
	names, err := d.names()
	if err != nil {
		return err
	}
	for _, name := range names[min(d.cfg.Keep, len(names)):] {
		if path := d.cfg.FS.PathJoin(d.cfg.Dir, name); path != keep {
			if err := d.cfg.FS.Remove(path); err != nil {
				return err
			}
		}
	}
	return nil
}

// fileName returns a name that sorts in log order.
func fileName(m Meta) string { return fmt.Sprintf("%016x-%016x%s", m.Index, m.Term, suffix) }

// names returns the file names of the snapshots, newest first.
func (d *Dir) names() ([]string, error) {
	names, err := d.cfg.FS.List(d.cfg.Dir)
	if err != nil {
		return nil, err
	}
	names = slices.DeleteFunc(names, func(name string) bool {
		return len(name) != len(fileName(Meta{})) || !strings.HasSuffix(name, suffix)
	})
	slices.Sort(names)
	slices.Reverse(names)
	return names, nil
}

// describe reads a snapshot's header.
func (d *Dir) describe(name string) (Info, error) {
	path := d.cfg.FS.PathJoin(d.cfg.Dir, name)
	file, err := d.cfg.FS.Open(path)
	if err != nil {
		return Info{}, err
	}
	defer file.Close()
	stat, err := file.Stat()
	if err != nil {
		return Info{}, err
	}
	r, err := newReader(file, path)
	if err != nil {
		return Info{}, err
	}
	return Info{Meta: r.meta, Path: path, Bytes: stat.Size()}, nil
}

// Verify reads and checks a whole snapshot file, and describes it. A *CorruptError means that it is
// damaged.
func Verify(fs vfs.FS, path string) (Info, error) { return verifyTo(fs, path, io.Discard) }

func verifyTo(fs vfs.FS, path string, content io.Writer) (Info, error) {
	file, err := fs.Open(path, vfs.SequentialReadsOption)
	if err != nil {
		return Info{}, fmt.Errorf("verify snapshot: %w", err)
	}
	defer file.Close()
	info, err := verify(file, path, content)
	if err != nil {
		return Info{}, fmt.Errorf("verify snapshot: %w", err)
	}
	return info, nil
}

func verify(file vfs.File, path string, content io.Writer) (Info, error) {
	stat, err := file.Stat()
	if err != nil {
		return Info{}, err
	}
	r, err := newReader(bufio.NewReaderSize(file, blockBytes), path)
	if err != nil {
		return Info{}, err
	}
	if _, err := io.Copy(content, r); err != nil {
		return Info{}, err
	}
	if r.offset != stat.Size() {
		return Info{}, r.corrupt(r.offset, "something follows the end of the snapshot")
	}
	return Info{Meta: r.meta, Path: path, Bytes: r.offset, Hash: r.sum}, nil
}
