package sim

import (
	"io"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/xebec-io/xebec/raftnode"
	"github.com/xebec-io/xebec/store"
)

// machine wraps a member's state machine. It passes the results to the checker, and compares the
// store's hashes with those of the other members.
//
// The store also flushes in the background, which the seed does not control. A power cut therefore
// leaves the state of the last flush that the World requested.
type machine struct {
	raftnode.StateMachine // set once the store is open
	*member
	data    *store.Store
	disk    *vfs.MemFS
	durable uint64
}

// openStore opens the member's store as its last flush left it.
func openStore(m *member) (*machine, error) {
	disk := m.store.CrashClone(vfs.CrashCloneCfg{})
	s, err := store.Open(store.Config{
		FS: disk, Dir: storeDir, CacheBytes: m.w.profile.cacheBytes, EventBytes: m.w.profile.eventBytes,
	})
	if err != nil {
		return nil, err
	}
	return &machine{member: m, data: s, disk: disk, durable: s.Applied()}, nil
}

func (m *machine) flush() error {
	if err := m.data.Flush(); err != nil {
		return err
	}
	m.durable = m.Applied()
	m.store = m.disk.CrashClone(vfs.CrashCloneCfg{})
	return nil
}

func (m *machine) Durable() uint64 { return m.durable }

func (m *machine) Apply(index uint64, proposals [][]byte) ([]any, error) {
	if err := m.run.endure(&m.slowApply); err != nil {
		return nil, err
	}
	if err := m.run.delay(m.w.profile.apply); err != nil {
		return nil, err
	}
	results, err := m.StateMachine.Apply(index, proposals)
	if err != nil {
		return nil, err
	}
	m.w.checker.applied(m.member, index, proposals, results)
	m.compare()
	m.w.note("%v applied %d", m.member, index)
	return results, nil
}

func (m *machine) ApplyConf(index uint64, change raftnode.ConfChange, cs *raftpb.ConfState) error {
	if err := m.StateMachine.ApplyConf(index, change, cs); err != nil {
		return err
	}
	m.w.checker.applied(m.member, index, nil, nil)
	m.compare()
	m.checkMembers(cs)
	return nil
}

func (m *machine) compare() {
	index, hash := m.data.Hash()
	if index != m.Applied() {
		m.w.fail("%v applied entry %d but has the hash of entry %d", m.member, m.Applied(), index)
	}
	if first, ok := m.w.hashes[index]; !ok {
		m.w.hashes[index], m.w.progressed = hash, m.w.now
	} else if first != hash {
		m.w.fail("%v has the hash %x at entry %d, another one has %x", m.member, hash, index, first)
	}
}

// checkMembers compares the member list with raft's configuration.
func (m *machine) checkMembers(cs *raftpb.ConfState) {
	votes := map[uint64]bool{}
	for _, id := range cs.GetVoters() {
		votes[id] = true
	}
	members := m.run.sim.Members()
	list := members.Members
	for _, member := range list {
		if members.Removed[member.ID] {
			m.w.fail("%v lists %+v, which was removed", m.member, member)
		}
		if votes[member.ID] == member.Learner {
			m.w.fail("%v lists %+v, raft has the voters %x", m.member, member, cs.GetVoters())
		}
	}
	if len(list) != len(cs.GetVoters())+len(cs.GetLearners()) {
		m.w.fail("%v lists %d members, raft has the voters %x and the learners %x", m.member, len(list), cs.GetVoters(), cs.GetLearners())
	}
}

func (m *machine) Restore(meta raftnode.SnapshotMeta, r io.Reader) error {
	if m.run.node != nil { // otherwise the member is recovering, outside any task
		if err := m.run.delay(m.w.profile.apply); err != nil {
			return err
		}
	}
	if err := m.StateMachine.Restore(meta, r); err != nil {
		return err
	}
	if m.Applied() != meta.Index {
		m.w.fail("%v restored a snapshot of entry %d but has applied %d", m.member, meta.Index, m.Applied())
	}
	m.compare()
	m.w.note("%v restored %d", m.member, meta.Index)
	return m.flush()
}
