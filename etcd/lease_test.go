package etcd

import (
	"context"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/xebec-io/xebec/raftnode"
	"github.com/xebec-io/xebec/store"
	"github.com/xebec-io/xebec/store/command"
)

// flying is a clock on which every timeout expires immediately.
type flying struct {
	systemClock
	now time.Time
}

func (f *flying) Now() time.Time { return f.now }

func (f *flying) WithTimeout(ctx context.Context, _ time.Duration) (context.Context, context.CancelFunc) {
	return context.WithDeadline(ctx, time.Unix(0, 0))
}

// slowLog is a leader's raft that applies every proposal, but so late that only callers without a
// timeout are still waiting.
type slowLog struct {
	raft
	machine  raftnode.StateMachine
	proposed int
}

func (s *slowLog) Status() raftnode.Status { return raftnode.Status{Leader: 1, Term: 1} }

func (s *slowLog) ReadIndex(context.Context) error { return nil }

func (s *slowLog) ProposeInTerm(ctx context.Context, _ uint64, commands [][]byte) error {
	s.proposed += len(commands)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	_, err := s.machine.Apply(s.machine.Applied()+1, commands)
	return err
}

// An expired lease is proposed for revocation only once, however long the revocation takes.
func TestExpiredLeasesAreRevokedOnce(t *testing.T) {
	data, err := store.Open(store.Config{FS: vfs.NewMem(), Dir: "store"})
	if err != nil {
		t.Fatal(err)
	}
	defer data.Close()
	clock := &flying{now: time.Unix(1e9, 0)}
	m, err := Simulate(Config{Name: "m1", DataDir: "data"}, Surroundings{ID: 1, Store: data, Clock: clock, CheckpointInterval: time.Hour})
	if err != nil {
		t.Fatal(err)
	}
	defer m.Stop()
	log := &slowLog{machine: m.StateMachine}
	m.Connect(log)
	grant := command.Command{LeaseGrant: &command.LeaseGrant{ID: 7, TTL: 5}}
	if _, err := m.StateMachine.Apply(1, [][]byte{grant.Append(nil)}); err != nil {
		t.Fatal(err)
	}
	for range 10 {
		m.PassTime(t.Context())
		clock.now = clock.now.Add(4 * time.Second)
	}
	if left := len(data.Leases()); log.proposed != 1 || left != 0 {
		t.Errorf("%d revocations were proposed, and %d leases are left", log.proposed, left)
	}
}
