package sim

import (
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/xebec-io/xebec/etcd/membership"
)

// startBitRot flips one bit in the log of a cleanly stopped member, in some worlds. The member must
// detect it before it responds incorrectly, or be unaffected. That cannot be required after a power
// cut, because a corrupt last record looks like a torn one.
func (w *World) startBitRot() {
	if !w.profile.bitRot {
		return
	}
	w.after(time.Duration(w.rnd.Int64N(int64(faultTime))), func() {
		p := w.randomProcess()
		if p == nil || w.recovering {
			return
		}
		p.disk.repair()
		w.note("%v is stopped cleanly", p)
		if err := errors.Join(p.machine.flush(), p.end()); err != nil {
			w.fail("stop %v: %w", p, err)
			return
		}
		p.damaged = true
		if err := w.flipBit(p.disk); err != nil {
			w.fail("damage the log of %v: %w", p, err)
		}
		w.after(w.exponential(time.Second), p.member.start)
	})
}

func (w *World) flipBit(d *disk) error {
	names, err := d.mem.List(logDir)
	if err != nil {
		return err
	}
	names = slices.DeleteFunc(names, func(name string) bool { return !strings.HasSuffix(name, ".wal") })
	slices.Sort(names)
	path := d.mem.PathJoin(logDir, names[w.rnd.IntN(len(names))])
	content, err := read(d.mem, path)
	if err != nil {
		return err
	}
	written := len(content)
	for written > 1 && content[written-1] == 0 { // a segment is preallocated with zeros
		written--
	}
	bit := w.rnd.IntN(8 * written)
	content[bit/8] ^= 1 << (bit % 8)
	w.note("bit %d of %s changes", bit, path)
	return overwrite(d.mem, path, content)
}

// corruptSnapshot makes the newest snapshot on a disk unreadable. The log and the store do not need
// it, unless it was just received.
func (w *World) corruptSnapshot(disk vfs.FS) {
	names, err := disk.List(snapshotDir)
	if err != nil {
		return // not even the directory was synced
	}
	names = slices.DeleteFunc(names, func(name string) bool { return !strings.HasSuffix(name, ".snap") })
	if len(names) == 0 {
		return
	}
	path := disk.PathJoin(snapshotDir, slices.Max(names))
	w.note("%s cannot be read any more", path)
	if err := overwrite(disk, path, make([]byte, sector)); err != nil {
		w.fail("spoil %s: %w", path, err)
	}
}

// replaceDamaged replaces a member that no longer starts because its disk is damaged.
func (w *World) replaceDamaged(m *member) {
	w.ask("remove the damaged "+m.name, func(p *process) error {
		_, err := p.sim.RemoveMember(p.context(), m.id)
		return err
	}, func(err error) {
		if err != nil && !errors.Is(err, membership.ErrNotFound) {
			w.after(w.exponential(time.Second), func() { w.replaceDamaged(m) })
			return
		}
		w.report.Replaced++
		w.add(true, func(bool) {})
	})
}
