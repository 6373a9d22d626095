package etcd

import (
	"encoding/json"
	"fmt"
	"io"
	"strconv"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/xebec-io/xebec/etcd/internal/expiry"
	"github.com/xebec-io/xebec/etcd/membership"
	"github.com/xebec-io/xebec/raftnode"
	"github.com/xebec-io/xebec/store"
)

// Names of the system records that describe the cluster. IDs in names are hexadecimal.
const (
	recordCluster    = "cluster"     // the cluster's ID
	recordConfState  = "conf-state"  // a marshalled raftpb.ConfState: voters and learners
	recordMember     = "member/"     // + ID -> JSON of a membership.Member: identity and peer URLs
	recordAttributes = "attributes/" // + ID -> JSON of membership.Attributes, published at startup
	recordRemoved    = "removed/"    // + ID: a tombstone; the ID must never be reused
	recordArchive    = "archive"     // the name under which package backup stores the cluster
	recordEpoch      = "epoch"       // see Member.Epoch; decimal

	recordBackupMount = "backup-mount" // + a directory -> its mount point
	// recordAlarm is in alarm.go.
)

func idName(prefix string, id uint64) string { return prefix + strconv.FormatUint(id, 16) }

// firstRecords returns the system records of a new cluster.
func firstRecords(cluster uint64, members []membership.Member, conf *raftpb.ConfState) (map[string][]byte, error) {
	confBytes, err := proto.Marshal(conf)
	if err != nil {
		return nil, err
	}
	records := map[string][]byte{
		recordCluster:   []byte(strconv.FormatUint(cluster, 16)),
		recordConfState: confBytes,
	}
	for _, m := range members {
		if records[idName(recordMember, m.ID)], err = json.Marshal(m); err != nil {
			return nil, err
		}
	}
	return records, nil
}

// readMembers returns the membership that a store holds.
func readMembers(s *store.Store) membership.List {
	list := membership.List{Removed: map[uint64]bool{}}
	for _, value := range s.Records(recordMember) {
		var m membership.Member
		if json.Unmarshal(value, &m) != nil {
			continue // written by ApplyConf, which checks it
		}
		if told, ok := s.Record(idName(recordAttributes, m.ID)); ok {
			_ = json.Unmarshal(told, &m.Attributes) // malformed attributes leave the name unchanged
		}
		list.Members = append(list.Members, m)
	}
	for name := range s.Records(recordRemoved) {
		if id, err := strconv.ParseUint(name[len(recordRemoved):], 16, 64); err == nil {
			list.Removed[id] = true
		}
	}
	list.Sort()
	return list
}

// machine adapts the store to raftnode.StateMachine.
type machine struct {
	*store.Store
	access  *access
	alarms  *alarms
	leases  *expiry.Tracker
	marks   *marks
	metrics *metrics // nil for a replica
	// membersChanged is called after every change to the members or their addresses.
	membersChanged func(membership.List)
}

var _ raftnode.StateMachine = (*machine)(nil)

func (m *machine) Apply(index uint64, proposals [][]byte) ([]any, error) {
	defer func(began time.Time) { m.metrics.applied(time.Since(began)) }(time.Now())
	w, err := m.access.judge(m.Store, m.alarms.Load(), proposals)
	if err != nil {
		return nil, fmt.Errorf("apply entry %d: %w", index, err)
	}
	results, err := m.access.apply(m.Store, index, w)
	if err != nil {
		return nil, err
	}
	m.marks.add(m.Store.Hash())
	m.alarms.applied(m.Store, w.commands)
	m.leases.Applied(w.commands, results)
	return w.answers, nil
}

// ApplyConf keeps the member records consistent with raft's configuration.
func (m *machine) ApplyConf(index uint64, change raftnode.ConfChange, cs *raftpb.ConfState) error {
	conf, err := proto.Marshal(cs)
	if err != nil {
		return err
	}
	records := map[string][]byte{recordConfState: conf}
	name := idName(recordMember, change.Member)
	if change.Kind == raftnode.RemoveMember {
		records[name] = nil
		records[idName(recordAttributes, change.Member)] = nil
		records[idName(recordRemoved, change.Member)] = []byte{}
		for _, alarm := range m.alarms.Load().all { // clear the alarms of the removed member
			if alarm.Member == change.Member {
				records[alarm.record()] = nil
			}
		}
	} else {
		var member membership.Member
		if old, ok := m.Record(name); ok {
			if err := json.Unmarshal(old, &member); err != nil {
				return fmt.Errorf("read record %s: %w", name, err)
			}
		}
		if len(change.Context) > 0 { // a promotion has none
			if err := json.Unmarshal(change.Context, &member); err != nil {
				return fmt.Errorf("read change of member %x: %w", change.Member, err)
			}
		}
		member.ID = change.Member
		member.Learner = isLearner(cs, change.Member)
		if records[name], err = json.Marshal(member); err != nil {
			return err
		}
	}
	if err := m.SetRecords(index, records); err != nil {
		return err
	}
	m.marks.add(m.Store.Hash())
	m.alarms.load(m.Store)
	m.membersChanged(readMembers(m.Store))
	return nil
}

func isLearner(cs *raftpb.ConfState, id uint64) bool {
	for _, learner := range cs.GetLearners() {
		if learner == id {
			return true
		}
	}
	return false
}

func (m *machine) ConfState() *raftpb.ConfState {
	cs := &raftpb.ConfState{}
	if value, ok := m.Record(recordConfState); ok {
		if err := proto.Unmarshal(value, cs); err != nil {
			return &raftpb.ConfState{}
		}
	}
	return cs
}

func (m *machine) Snapshot() (raftnode.View, error) {
	s, err := m.Store.Snapshot()
	if err != nil {
		return nil, err
	}
	return s, nil
}

func (m *machine) Restore(_ raftnode.SnapshotMeta, r io.Reader) error {
	if err := m.access.restore(m.Store, r); err != nil {
		return err
	}
	m.marks.reset()
	m.alarms.load(m.Store)
	m.leases.Demote() // only a follower restores a snapshot
	m.membersChanged(readMembers(m.Store))
	return nil
}
