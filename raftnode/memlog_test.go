package raftnode

import (
	"testing"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

func TestSpareLogIsLimitedByCommands(t *testing.T) {
	var entries []*raftpb.Entry
	for index := uint64(2); index <= 11; index++ {
		batch := envelope{Commands: [][]byte{{1}, {2}, {3}}}
		entries = append(entries, &raftpb.Entry{Index: proto.Uint64(index), Term: proto.Uint64(1), Data: batch.append(nil)})
	}
	for _, c := range []struct {
		spare   uint64
		applied uint64
		want    int
	}{{0, 11, 10}, {30, 11, 10}, {10, 11, 3}, {10, 4, 7}} {
		core, err := NewCore(CoreConfig{
			ID: 1, Entries: entries, Start: 1, StartTerm: 1,
			Applied:        SnapshotMeta{Index: c.applied, Term: 1, ConfState: raftpb.EnsureConfState(&raftpb.ConfState{Voters: []uint64{1, 2, 3}})},
			HardState:      &raftpb.HardState{Term: proto.Uint64(1), Commit: proto.Uint64(11)},
			HeartbeatTicks: 5, ElectionTicks: 50, MaxLogBytes: 1 << 20, SpareCommands: c.spare,
		})
		if err != nil {
			t.Fatal(err)
		}
		if got := len(core.log.entries); got != c.want {
			t.Errorf("%d spare commands, applied up to %d: %d entries stay, want %d", c.spare, c.applied, got, c.want)
		}
	}
}
