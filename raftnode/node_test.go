package raftnode

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/xebec-io/xebec/api/kv"
)

func TestProposeAndReadOnEveryMember(t *testing.T) {
	c := newCluster(t, 3, nil)
	var wg sync.WaitGroup
	for id, m := range c.members {
		for client := range 4 {
			wg.Go(func() {
				for i := range 25 {
					command := fmt.Sprintf("%d.%d.%d", id, client, i)
					result, err := m.Propose(testContext(t), []byte(command))
					if err != nil {
						t.Errorf("propose %s: %v", command, err)
						return
					}
					if err := m.ReadIndex(testContext(t)); err != nil {
						t.Errorf("read index: %v", err)
					}
					m.disk.mu.Lock()
					got := m.disk.state.Commands[result.(int)-1]
					m.disk.mu.Unlock()
					if got != command {
						t.Errorf("the result of %s is that of %s", command, got)
					}
				}
			})
		}
	}
	wg.Wait()
	commands := c.converged()
	slices.Sort(commands)
	if len(commands) != 300 || len(slices.Compact(commands)) != 300 {
		t.Errorf("%d commands were applied, want 300 different ones", len(commands))
	}
	answer, err := c.members[1].Call(testContext(t), 2, "greet", []byte("hello"))
	if string(answer) != "2 greets 1: hello" || err != nil {
		t.Errorf("call: %q, %v", answer, err)
	}
	if _, err := c.members[1].Call(testContext(t), 2, "insult", nil); err == nil || err.Error() != "no such method" {
		t.Errorf("call of an unknown method: %v", err)
	}
}

func TestWritesGoOnWhenTheLeaderStops(t *testing.T) {
	c := newCluster(t, 3, nil)
	c.propose(c.follower(), "before")
	leader := c.leader()
	id := leader.cfg.ID
	if err := c.stop(id); err != nil {
		t.Fatalf("clean stop: %v", err)
	}
	c.propose(c.leader(), "without it")
	c.restart(id, leader.disk)
	c.propose(c.members[id], "back")
	if got := c.converged(); !slices.Equal(got, []string{"before", "without it", "back"}) {
		t.Errorf("applied %q", got)
	}
}

func TestTransferLeadership(t *testing.T) {
	c := newCluster(t, 3, nil)
	leader, follower := c.leader(), c.follower()
	if err := follower.TransferLeadership(testContext(t), 0); !errors.Is(err, ErrNotLeader) {
		t.Errorf("a follower's transfer: %v", err)
	}
	if err := leader.TransferLeadership(testContext(t), follower.cfg.ID); err != nil {
		t.Fatal(err)
	}
	if got := c.leader(); got != follower {
		t.Errorf("%d leads, want %d", got.cfg.ID, follower.cfg.ID)
	}
}

// No other member could tell it after a power cut.
func TestLastVoterHasSyncedTheRemoval(t *testing.T) {
	c := newCluster(t, 2, nil)
	last, removed := c.leader(), c.follower()
	if err := last.ChangeMembers(testContext(t), ConfChange{Kind: RemoveMember, Member: removed.cfg.ID}); err != nil {
		t.Fatal(err)
	}
	last.disk.mu.Lock()
	log := last.disk.log
	last.disk.mu.Unlock()
	if removal := log.Entries[len(log.Entries)-1].GetIndex(); log.HardState.GetCommit() != removal {
		t.Errorf("the commit index on disk is %d, and the removal is entry %d", log.HardState.GetCommit(), removal)
	}
	if err := c.stop(removed.cfg.ID); err != nil && !errors.Is(err, ErrRemoved) {
		t.Error(err)
	}
}

func TestMembership(t *testing.T) {
	c := newCluster(t, 3, nil)
	c.propose(c.leader(), "old")
	l := c.listen(4)
	joining := c.start(4, &disk{}, l)
	change := func(kind ChangeKind, id uint64) {
		t.Helper()
		if err := c.follower().ChangeMembers(testContext(t), ConfChange{Kind: kind, Member: id, Context: []byte("x")}); err != nil {
			t.Fatal(err)
		}
	}
	change(AddLearner, 4)
	c.eventually("state in the learner", func() bool { return joining.Status().Applied > 1 })
	if joining.received() == 0 {
		t.Error("the learner received no snapshot")
	}
	change(AddVoter, 4)
	c.propose(joining, "new")
	if got := c.converged(); !slices.Equal(got, []string{"old", "new"}) {
		t.Errorf("applied %q", got)
	}
	// The removed member finds out either by applying the entry or when its peers reject it.
	removed := c.leader()
	for _, m := range c.members {
		if m != removed {
			defer m.transport.RemovePeer(removed.cfg.ID)
		}
	}
	if err := removed.ChangeMembers(testContext(t), ConfChange{Kind: RemoveMember, Member: removed.cfg.ID}); err != nil {
		t.Fatal(err)
	}
	// ChangeMembers returns just before the member stops, so a cancellation could come first.
	c.eventually("the end of the removed member", func() bool { return len(removed.result) > 0 })
	if err := c.stop(removed.cfg.ID); !errors.Is(err, ErrRemoved) {
		t.Errorf("the removed member ended with %v", err)
	}
	c.propose(c.leader(), "three again")
	c.eventually("cluster of three", func() bool { return len(c.leader().Status().Voters) == 3 })
}

func TestLaggingMemberGetsASnapshot(t *testing.T) {
	c := newCluster(t, 3, func(cfg *Config) { cfg.MaxLogBytes, cfg.SnapshotEntries = 1, 10 })
	lagging := c.follower()
	id := lagging.cfg.ID
	c.stop(id)
	for i := range 30 {
		c.propose(c.leader(), fmt.Sprint(i))
	}
	c.restart(id, lagging.disk)
	if got := c.converged(); len(got) != 30 {
		t.Errorf("applied %d commands", len(got))
	}
	if lagging.received() == 0 {
		t.Error("no snapshot was sent")
	}
	// The leader keeps so little log that the member may need another snapshot at any time, which
	// leaves the outcome of its proposal unknown.
	c.eventually("a proposal of the member", func() bool {
		_, err := c.members[id].Propose(testContext(t), []byte("goes on"))
		if err != nil && !errors.Is(err, kv.ErrTimeout) {
			t.Fatal(err)
		}
		return err == nil
	})
	want := c.converged()
	if want[len(want)-1] != "goes on" {
		t.Errorf("applied %q", want)
	}
	// Its log now begins after the snapshot. A state machine that lost all data is restored from
	// the file.
	c.stop(id)
	lagging.disk.state = state{}
	c.restart(id, lagging.disk)
	if got := c.converged(); !slices.Equal(got, want) {
		t.Errorf("applied %q after the loss, want %q", got, want)
	}
}

// However few entries there are, the log does not grow beyond what a snapshot costs.
func TestLargeEntriesAreSavedSooner(t *testing.T) {
	c := newCluster(t, 1, func(cfg *Config) { cfg.SnapshotBytes = 10_000 })
	m := c.leader()
	saved := func() int {
		m.disk.mu.Lock()
		defer m.disk.mu.Unlock()
		return len(m.disk.files)
	}
	for range 5 {
		c.propose(m, strings.Repeat("x", 1000))
	}
	if saved() != 0 {
		t.Error("a snapshot was written too early")
	}
	for range 5 {
		c.propose(m, strings.Repeat("x", 1000))
	}
	c.eventually("a snapshot", func() bool { return saved() > 0 })
}

func TestSmallEntriesDoNotSaveALargeState(t *testing.T) {
	c := newCluster(t, 1, func(cfg *Config) { cfg.SnapshotBytes, cfg.SnapshotEntries = 10_000, 10 })
	m := c.leader()
	saved := func() uint64 {
		index := make(chan uint64, 1)
		m.applies.put(func() error { index <- m.saved; return nil })
		return <-index
	}
	initial := saved()
	c.propose(m, strings.Repeat("x", 100_000))
	c.eventually("a snapshot", func() bool { return saved() > initial })
	first := saved()
	for range 50 {
		c.propose(m, "x")
	}
	if saved() != first {
		t.Error("the state was written again")
	}
	c.propose(m, strings.Repeat("x", 200_000))
	c.eventually("a second snapshot", func() bool { return saved() > first })
}

// A log below its size limit is still replaced by a snapshot once the state has become much
// smaller.
func TestShrunkStateIsSavedSooner(t *testing.T) {
	var size, asked atomic.Int64
	size.Store(10_000)
	c := newCluster(t, 1, func(cfg *Config) {
		cfg.SnapshotBytes = 100_000
		cfg.StateBytes = func() int64 { asked.Add(1); return size.Load() }
	})
	m := c.leader()
	saved := func() bool {
		m.disk.mu.Lock()
		defer m.disk.mu.Unlock()
		return len(m.disk.files) > 0
	}
	c.propose(m, strings.Repeat("x", 10_000))
	c.eventually("two looks at the size", func() bool { return asked.Load() >= 2 })
	if saved() {
		t.Error("a snapshot was written that frees nothing")
	}
	size.Store(1000)
	c.eventually("a snapshot", saved)
}

func TestDiskErrorStopsTheMember(t *testing.T) {
	c := newCluster(t, 3, nil)
	leader := c.leader()
	leader.disk.mu.Lock()
	leader.disk.fail = errors.New("no space left")
	leader.disk.mu.Unlock()
	// The command may get through by the other two, but this member must not say so.
	if _, err := leader.Propose(testContext(t), []byte("x")); !errors.Is(err, kv.ErrStopped) {
		t.Errorf("propose: %v", err)
	}
	if err := c.stop(leader.cfg.ID); !errors.Is(err, ErrDisk) || !errors.Is(err, leader.disk.fail) {
		t.Errorf("run ended with %v", err)
	}
	c.propose(c.leader(), "the others go on")
}

func TestWithoutQuorum(t *testing.T) {
	c := newCluster(t, 3, func(cfg *Config) { cfg.MaxPending, cfg.ElectionTicks = 2, 60 })
	last := c.leader()
	for id := range c.members {
		if c.members[id] != last {
			c.stop(id)
		}
	}
	c.eventually("loss of the leader", func() bool { return last.Status().Leader == 0 })
	over, cancel := context.WithDeadline(context.Background(), time.Unix(1, 0))
	defer cancel()
	if err := last.ReadIndex(over); !errors.Is(err, kv.ErrTimeout) {
		t.Errorf("read index with an ended context: %v", err)
	}
	// A context may end before the member sees the request, and the error then does not mention
	// leaders.
	refused := func(what string, ask func(context.Context) error) {
		t.Helper()
		err := kv.ErrTimeout
		c.eventually(what+" that is looked at", func() bool {
			ctx, cancel := context.WithTimeout(context.Background(), 10*time.Millisecond)
			defer cancel()
			err = ask(ctx)
			return !errors.Is(err, kv.ErrTimeout)
		})
		if !errors.Is(err, kv.ErrNoLeader) {
			t.Errorf("%s: %v", what, err)
		}
	}
	refused("proposal", func(ctx context.Context) error { _, err := last.Propose(ctx, []byte("x")); return err })
	refused("read index", last.ReadIndex)
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	var wg sync.WaitGroup
	for range 2 {
		wg.Go(func() { last.Propose(ctx, []byte("waits")) })
	}
	c.eventually("two waiting proposals", func() bool { return last.writes.count() == 2 })
	if _, err := last.Propose(ctx, []byte("one too many")); !errors.Is(err, kv.ErrTooManyRequests) {
		t.Errorf("propose past the bound: %v", err)
	}
	cancel()
	wg.Wait()
}
