package sim

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"slices"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
)

// A member's directories, as etcd.Found creates them. The store has its own disk; see machine.
const (
	dataDir     = "data"
	logDir      = dataDir + "/member/wal"
	snapshotDir = dataDir + "/member/snapshot"
	storeDir    = dataDir + "/member/store"
)

// disk is a file system that can fail, and can lose power between two steps of a write.
type disk struct {
	vfs.FS
	w     *World
	mem   *vfs.MemFS
	left  *vfs.MemFS // its content after the power cut; nil before
	cutIn int        // write operations until the next power cut; 0: none is planned

	failIn  int   // write operations until the next failure; 0: none is planned
	failure error // the error of that operation; ENOSPC also fails all later ones
	failed  bool  // an operation has returned that error
}

func newDisk(w *World) *disk { return diskOf(w, vfs.NewCrashableMem()) }

func diskOf(w *World, mem *vfs.MemFS) *disk {
	d := &disk{w: w, mem: mem}
	d.FS = errorfs.Wrap(mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind.ReadOrWrite() != errorfs.OpIsWrite {
			return nil
		}
		return d.write()
	}))
	return d
}

// write is called before every operation that changes the disk.
func (d *disk) write() error {
	if d.left == nil && d.cutIn > 0 {
		if d.cutIn--; d.cutIn == 0 {
			d.cutPower()
		}
	}
	if d.left != nil {
		return errPower
	}
	if d.failIn == 0 {
		return nil
	}
	if d.failIn > 1 {
		d.failIn--
		return nil
	}
	d.failed = true
	if !errors.Is(d.failure, syscall.ENOSPC) {
		d.failIn = 0
	}
	return d.failure
}

// fill makes every write fail until repair.
func (d *disk) fill() { d.failIn, d.failure = 1, syscall.ENOSPC }

func (d *disk) full() bool { return d.failIn == 1 && errors.Is(d.failure, syscall.ENOSPC) }

// repair cancels all planned faults.
func (d *disk) repair() { d.cutIn, d.failIn = 0, 0 }

// cutPower decides which unsynced data survives: none, all, or some sectors of the log's last record.
func (d *disk) cutPower() {
	if d.left != nil {
		return
	}
	synced := d.mem.CrashClone(vfs.CrashCloneCfg{})
	switch d.w.rnd.IntN(3) {
	case 0:
		d.left = synced
	case 1:
		d.left = d.everything()
	case 2:
		d.left = d.everything()
		if err := tear(d.w.rnd, d.left, synced); err != nil {
			d.w.fail("prepare a torn log: %w", err)
		}
	}
}

func (d *disk) everything() *vfs.MemFS {
	return d.mem.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 100, RNG: rand.New(rand.NewPCG(0, 0))})
}

const sector = 512

// tear reverts some unsynced sectors of the log's files to their old content.
func tear(rnd *rand.Rand, disk, synced vfs.FS) error {
	names, err := synced.List(logDir)
	if err != nil {
		return nil // not even the directory was synced
	}
	slices.Sort(names)
	for _, name := range names {
		path := synced.PathJoin(logDir, name)
		old, err := read(synced, path)
		if err != nil {
			return err
		}
		now, err := read(disk, path)
		if errors.Is(err, errGone) {
			continue
		}
		if err != nil {
			return err
		}
		torn := bytes.Clone(now)
		for at := 0; at < len(now); at += sector {
			end := min(at+sector, len(now))
			before := make([]byte, end-at)
			if at < len(old) {
				copy(before, old[at:])
			}
			if !bytes.Equal(before, now[at:end]) && rnd.IntN(2) == 0 {
				copy(torn[at:], before)
			}
		}
		if !bytes.Equal(torn, now) {
			if err := overwrite(disk, path, torn); err != nil {
				return err
			}
		}
	}
	return nil
}

var errGone = errors.New("no such file")

func read(fs vfs.FS, path string) ([]byte, error) {
	f, err := fs.Open(path)
	if err != nil {
		return nil, errGone
	}
	defer f.Close()
	return io.ReadAll(f)
}

func overwrite(fs vfs.FS, path string, content []byte) error {
	f, err := fs.OpenReadWrite(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(content, 0)
	return errors.Join(err, f.Sync(), f.Close())
}
