package raftnode

import (
	"errors"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

// A leader remembers what each member has acknowledged as durable. A member that has less must
// stop.
func TestLostEntriesAreNoticed(t *testing.T) {
	entries := []*raftpb.Entry{{Index: proto.Uint64(2), Term: proto.Uint64(1)}, {Index: proto.Uint64(3), Term: proto.Uint64(1)}}
	core, err := NewCore(CoreConfig{
		ID: 1, Session: 1, Start: 1, StartTerm: 1, Entries: entries,
		HardState:      &raftpb.HardState{Term: proto.Uint64(1), Vote: proto.Uint64(0), Commit: proto.Uint64(1)},
		Applied:        SnapshotMeta{Index: 1, Term: 1, ConfState: &raftpb.ConfState{Voters: []uint64{1, 2, 3}}},
		HeartbeatTicks: 5, ElectionTicks: 50,
	})
	if err != nil {
		t.Fatal(err)
	}
	heartbeat := func(term, commit uint64) error {
		return core.Step(&raftpb.Message{
			Type: raftpb.MsgHeartbeat.Enum(), From: proto.Uint64(2), To: proto.Uint64(1), Term: &term, Commit: &commit,
		})
	}
	if err := heartbeat(2, 3); err != nil {
		t.Errorf("everything is there: %v", err)
	}
	if err := heartbeat(1, 4); err != nil {
		t.Errorf("an old leader knows nothing any more: %v", err)
	}
	if err := heartbeat(2, 4); !errors.Is(err, ErrLost) {
		t.Errorf("entry 4 is missing: %v", err)
	}
}

// A founding member that lost its disk must not start a new single-member cluster while those that
// joined it still exist.
func TestLostClusterIsNoticed(t *testing.T) {
	core := func(last uint64) *Core {
		var entries []*raftpb.Entry
		for i := uint64(2); i <= last; i++ {
			entries = append(entries, &raftpb.Entry{Index: &i, Term: proto.Uint64(1)})
		}
		c, err := NewCore(CoreConfig{
			ID: 1, Session: 1, Start: 1, StartTerm: 1, Entries: entries,
			HardState:      &raftpb.HardState{Term: proto.Uint64(1), Vote: proto.Uint64(0), Commit: proto.Uint64(1)},
			Applied:        SnapshotMeta{Index: 1, Term: 1, ConfState: &raftpb.ConfState{Voters: []uint64{1}}},
			HeartbeatTicks: 5, ElectionTicks: 50,
		})
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
	message := func(kind raftpb.MessageType) *raftpb.Message {
		return &raftpb.Message{Type: kind.Enum(), From: proto.Uint64(2), To: proto.Uint64(1), Term: proto.Uint64(3)}
	}
	for _, kind := range []raftpb.MessageType{raftpb.MsgHeartbeat, raftpb.MsgApp, raftpb.MsgVote, raftpb.MsgPreVote} {
		if err := core(1).Step(message(kind)); !errors.Is(err, ErrLost) {
			t.Errorf("%v of a member that is unknown here: %v", kind, err)
		}
	}
	if err := core(2).Step(message(raftpb.MsgHeartbeat)); err != nil {
		t.Errorf("the log may still tell of others: %v", err)
	}
}
