package sim

import (
	"errors"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/xebec-io/xebec/etcd/membership"
)

// member is a machine that is, was or will be in the cluster. Its disks outlive its processes.
type member struct {
	w       *World
	name    string
	address string // where the others reach it
	id      uint64 // 0: the cluster does not know it yet
	cluster uint64
	known   []membership.Member // the members when it joined; empty for a founding member

	disk    *disk      // holds the log and the snapshots
	store   *vfs.MemFS // holds the store as of its last flush
	clock   *clock
	run     *process // nil while it is down
	gone    bool     // it was removed and never starts again
	off     bool     // an operator turned it off
	probing bool     // it has yet to serve a write and a read since the faults ended
	damaged bool     // its log was corrupted

	slowLog, slowApply drag
	unwell             time.Duration // when it was last unable to write
	served             time.Duration // when it last served its canary
}

func (m *member) String() string { return m.name }

func (m *member) url() string { return "http://" + m.address }

// start starts a process, unless the member must stay down.
func (m *member) start() {
	if m.gone || m.off || m.run != nil {
		return
	}
	p := &process{
		member: m, started: m.w.now, heard: map[uint64]time.Duration{},
		directory: directory{addresses: map[uint64][]string{}, announced: map[uint64]string{}, removed: map[uint64]bool{}},
	}
	m.run = p
	switch err := p.open(); {
	case err == nil:
		m.w.note("%v starts, applied %d", m, p.machine.Applied())
		p.startLoops()
	case m.disk.left != nil || m.disk.failed:
		p.die("lost its disk when it started")
	case m.damaged:
		p.leave("its log is damaged: " + err.Error())
		m.w.replaceDamaged(m)
	default:
		m.run = nil
		m.w.fail("start %v: %w", m, errors.Join(err, p.close()))
	}
}
