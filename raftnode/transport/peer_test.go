package transport

import (
	"fmt"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
)

// An empty MsgApp that overtook the entry before it would be rejected by the follower.
func TestOnlyAppendsKeepTheirOrder(t *testing.T) {
	p := newPeer(&Transport{metrics: newMetrics(nil)}, 2)
	p.put(&raftpb.Message{Type: raftpb.MsgApp.Enum(), Index: new(uint64(6)), Entries: []*raftpb.Entry{{Data: []byte("x")}}})
	p.put(&raftpb.Message{Type: raftpb.MsgApp.Enum(), Index: new(uint64(7))})
	p.put(heartbeat(1, 2, 6))
	frame, err := p.batch(nil)
	if err != nil {
		t.Fatal(err)
	}
	messages, err := decodeMessages(frame)
	got := ""
	for _, m := range messages {
		got += fmt.Sprintf("%s %d; ", m.GetType(), m.GetIndex())
	}
	if want := "MsgHeartbeat 0; MsgApp 6; MsgApp 7; "; got != want || err != nil {
		t.Errorf("sent %s(%v), want %s", got, err, want)
	}
}
