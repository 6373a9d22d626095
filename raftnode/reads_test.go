package raftnode

import (
	"encoding/binary"
	"slices"
	"testing"

	"github.com/cockroachdb/datadriven"
	"go.etcd.io/raft/v3/raftpb"
)

func TestFollowerConfirmsItsOwnRead(t *testing.T) {
	const term = 2
	context := func(term uint64) []byte { return binary.LittleEndian.AppendUint64(make([]byte, 16), term) }
	for _, c := range []struct {
		name, members string
		from          uint64
		context       []byte
		atOnce        bool
	}{
		{"one of three", "3", 2, context(term), true},
		{"one of four", "4", 2, context(term), false},
		{"from an earlier term", "3", 2, context(term - 1), false},
		{"from a later term", "3", 2, context(term + 1), false},
		{"no voter", "3", 9, context(term), false},
		{"an older version", "3", 2, make([]byte, 16), false},
	} {
		l := &lab{}
		err := l.build(t, &datadriven.TestData{CmdArgs: []datadriven.CmdArg{{Key: c.members}}})
		if err != nil {
			t.Fatal(err)
		}
		leader := l.members[0]
		for range 3 {
			leader.Tick()
		}
		if err := l.settle(0); err != nil || leader.leader != (Leadership{Leader: 1, Term: term, Leading: true}) {
			t.Fatalf("%s: %+v, %v", c.name, leader.leader, err)
		}
		request := &raftpb.Message{Type: raftpb.MsgReadIndex.Enum(), From: &c.from, To: &leader.id, Entries: []*raftpb.Entry{{Data: c.context}}}
		if err := leader.Step(request); err != nil {
			t.Fatal(err)
		}
		sent := leader.Ready().Messages
		has := func(kind raftpb.MessageType) bool {
			return slices.ContainsFunc(sent, func(m *raftpb.Message) bool { return m.GetType() == kind })
		}
		if has(raftpb.MsgReadIndexResp) != c.atOnce || has(raftpb.MsgHeartbeat) == c.atOnce {
			t.Errorf("%s: the leader sent %v", c.name, sent)
		}
	}
}
