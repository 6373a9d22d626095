package raftnode

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/internal/porttest"
	"github.com/xebec-io/xebec/raftnode/transport"
)

// disk is what a test member keeps when it is killed: a log, a state machine and the newest
// snapshot, in memory.
type disk struct {
	mu        sync.Mutex
	log       Recovered
	staged    []func(*Recovered)
	fail      error // of the next Sync and all after it
	state     state
	files     [][]byte // snapshots, the newest last
	snapshots int      // received from other members
}

// state is the test's state machine: the list of all commands.
type state struct {
	Index     uint64
	Commands  []string
	ConfState []byte
}

func (d *disk) Append(hs *raftpb.HardState, entries []*raftpb.Entry) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.staged = append(d.staged, func(r *Recovered) {
		if hs != nil {
			r.HardState = hs
		}
		if len(entries) > 0 {
			r.Entries = append(r.Entries[:entries[0].GetIndex()-r.Start-1], entries...)
		}
	})
	return d.fail
}

func (d *disk) Sync() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.fail != nil {
		return d.fail
	}
	for _, f := range d.staged {
		f(&d.log)
	}
	d.staged = nil
	return nil
}

func (d *disk) Trim(index, term uint64) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if index > d.log.Start {
		d.log.Entries = slices.Clone(d.log.Entries[index-d.log.Start:])
		d.log.Start, d.log.StartTerm = index, term
	}
	return nil
}

func (d *disk) Reset(index, term uint64) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.log.Start, d.log.StartTerm, d.log.Entries = index, term, nil
	return nil
}

func (d *disk) Apply(index uint64, commands [][]byte) ([]any, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.state.Index = index
	var results []any
	for _, c := range commands {
		d.state.Commands = append(d.state.Commands, string(c))
		results = append(results, len(d.state.Commands))
	}
	return results, nil
}

func (d *disk) ApplyConf(index uint64, _ ConfChange, cs *raftpb.ConfState) (err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.state.Index = index
	d.state.ConfState, err = proto.Marshal(cs)
	return err
}

func (d *disk) Applied() uint64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.state.Index
}

func (d *disk) Durable() uint64 { return d.Applied() }

func (d *disk) ConfState() *raftpb.ConfState {
	d.mu.Lock()
	defer d.mu.Unlock()
	cs := new(raftpb.ConfState)
	if err := proto.Unmarshal(d.state.ConfState, cs); err != nil {
		panic(err)
	}
	return raftpb.EnsureConfState(cs)
}

func (d *disk) Snapshot() (View, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	view := d.state
	view.Commands = slices.Clone(view.Commands)
	return &view, nil
}

func (s *state) WriteTo(w io.Writer) (int64, error) { return 0, json.NewEncoder(w).Encode(s) }
func (s *state) Close() error                       { return nil }

func (d *disk) Restore(_ SnapshotMeta, r io.Reader) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.state = state{}
	return json.NewDecoder(r).Decode(&d.state)
}

// snapshots is the disk as Snapshots.
type snapshots struct{ *disk }

func (s snapshots) Encode(w io.Writer, meta SnapshotMeta, view View) error {
	if err := binary.Write(w, binary.LittleEndian, meta.Term); err != nil {
		return err
	}
	_, err := view.WriteTo(w)
	return err
}

func (s snapshots) Save(_ context.Context, meta SnapshotMeta, view View) (int64, error) {
	var b bytes.Buffer
	if err := s.Encode(&b, meta, view); err != nil {
		return 0, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.files = append(s.files, b.Bytes())
	return int64(b.Len()), nil
}

func (s snapshots) Receive(r io.Reader) (SnapshotMeta, error) {
	b, err := io.ReadAll(r)
	if err != nil {
		return SnapshotMeta{}, err
	}
	s.mu.Lock()
	s.files = append(s.files, b)
	s.disk.snapshots++
	s.mu.Unlock()
	meta, _, err := s.Open(0)
	return meta, err
}

func (s snapshots) Open(index uint64) (SnapshotMeta, io.ReadCloser, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, file := range slices.Backward(s.files) {
		var st state
		if err := json.Unmarshal(file[8:], &st); err != nil {
			return SnapshotMeta{}, nil, err
		}
		if index == 0 || index == st.Index {
			cs := new(raftpb.ConfState)
			err := proto.Unmarshal(st.ConfState, cs)
			return SnapshotMeta{Index: st.Index, Term: binary.LittleEndian.Uint64(file), ConfState: cs}, io.NopCloser(bytes.NewReader(file[8:])), err
		}
	}
	return SnapshotMeta{}, nil, fs.ErrNotExist
}

// cluster is a few members in this process that talk over loopback.
type cluster struct {
	t         testing.TB
	adjust    func(*Config)
	members   map[uint64]*member
	addresses map[uint64]string
}

type member struct {
	*Node
	disk      *disk
	transport *transport.Transport
	cancel    context.CancelFunc
	result    chan error // of Run
}

// received is how many snapshots others sent.
func (m *member) received() int {
	m.disk.mu.Lock()
	defer m.disk.mu.Unlock()
	return m.disk.snapshots
}

func newCluster(t testing.TB, size int, adjust func(*Config)) *cluster {
	c := &cluster{t: t, adjust: adjust, members: map[uint64]*member{}, addresses: map[uint64]string{}}
	cs := &raftpb.ConfState{AutoLeave: proto.Bool(false)}
	for id := uint64(1); id <= uint64(size); id++ {
		cs.Voters = append(cs.Voters, id)
	}
	b, err := proto.Marshal(cs)
	if err != nil {
		t.Fatal(err)
	}
	listeners := map[uint64]net.Listener{}
	for _, id := range cs.Voters {
		listeners[id] = c.listen(id)
	}
	for _, id := range cs.Voters {
		c.start(id, &disk{state: state{Index: 1, ConfState: b}, log: Recovered{Start: 1, StartTerm: 1}}, listeners[id])
	}
	t.Cleanup(func() {
		for _, m := range c.members {
			m.cancel()
		}
		for id := range c.members {
			c.stop(id)
		}
	})
	return c
}

func (c *cluster) listen(id uint64) net.Listener {
	if c.addresses[id] == "" {
		c.addresses[id] = porttest.Reserve(c.t)
	}
	return porttest.ListenAt(c.t, c.addresses[id])
}

func (c *cluster) start(id uint64, d *disk, l net.Listener) *member {
	c.t.Helper()
	tr, err := transport.New(transport.Config{ID: id, ClusterID: 7, Listener: l})
	if err != nil {
		c.t.Fatal(err)
	}
	d.mu.Lock()
	d.staged, d.fail = nil, nil
	recovered := d.log
	d.mu.Unlock()
	cfg := Config{
		ID: id, ClusterID: 7, Log: d, Recovered: recovered, StateMachine: d, Snapshots: snapshots{d}, Transport: tr,
		// The election timeout is two seconds, so that a busy machine causes no leader change.
		TickInterval: 5 * time.Millisecond, HeartbeatTicks: 4, ElectionTicks: 400,
		Handler: func(from uint64, method string, payload []byte) ([]byte, error) {
			if method != "greet" {
				return nil, errors.New("no such method")
			}
			return fmt.Appendf(nil, "%d greets %d: %s", id, from, payload), nil
		},
	}
	if c.adjust != nil {
		c.adjust(&cfg)
	}
	n, err := New(cfg)
	if err != nil {
		c.t.Fatal(err)
	}
	m := &member{Node: n, disk: d, transport: tr, result: make(chan error, 1)}
	for peer, address := range c.addresses {
		tr.SetPeer(peer, []string{address})
		if other := c.members[peer]; other != nil {
			other.transport.SetPeer(id, []string{c.addresses[id]})
		}
	}
	ctx, cancel := context.WithCancel(context.Background())
	m.cancel = cancel
	go func() { m.result <- n.Run(ctx) }()
	c.members[id] = m
	return m
}

// stop ends a member and returns what Run returned.
func (c *cluster) stop(id uint64) error {
	m := c.members[id]
	delete(c.members, id)
	m.cancel()
	return <-m.result
}

func (c *cluster) restart(id uint64, d *disk) *member {
	return c.start(id, d, c.listen(id))
}

// leader waits until all running members agree on one that runs.
func (c *cluster) leader() *member {
	c.t.Helper()
	var leader *member
	c.eventually("a leader", func() bool {
		ids := map[uint64]bool{}
		for _, m := range c.members {
			if s := m.Status(); len(s.Voters) > 0 { // one that joins knows nobody yet
				ids[s.Leader] = true
				leader = c.members[s.Leader]
			}
		}
		return len(ids) == 1 && leader != nil
	})
	return leader
}

func (c *cluster) follower() *member {
	leader := c.leader()
	for id := uint64(1); ; id++ {
		if m := c.members[id]; m != nil && m != leader {
			return m
		}
	}
}

func (c *cluster) eventually(what string, condition func() bool) {
	c.t.Helper()
	deadline := time.Now().Add(patience)
	for !condition() {
		if time.Now().After(deadline) {
			for id, m := range c.members {
				c.t.Logf("member %d: %+v", id, m.Status())
			}
			c.t.Fatalf("no %s within %v", what, patience)
		}
		time.Sleep(time.Millisecond)
	}
}

// patience is for what takes a moment, on a machine that does something else.
const patience = 2 * time.Minute

func testContext(t testing.TB) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	t.Cleanup(cancel)
	return ctx
}

func (c *cluster) propose(m *member, command string) int {
	c.t.Helper()
	result, err := m.Propose(testContext(c.t), []byte(command))
	if err != nil {
		c.t.Fatalf("propose %q: %v", command, err)
	}
	return result.(int)
}

// converged waits until every member holds the same commands and returns them.
func (c *cluster) converged() []string {
	c.t.Helper()
	var commands []string
	c.eventually("equal state", func() bool {
		var first *state
		for _, m := range c.members {
			v, _ := m.disk.Snapshot()
			s := v.(*state)
			if first == nil {
				first = s
			}
			if first.Index != s.Index || !slices.Equal(first.Commands, s.Commands) {
				return false
			}
		}
		commands = first.Commands
		return true
	})
	return commands
}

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
	c.eventually("state in the learner", func() bool { return joining.Applied() > 1 })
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

func (n *Node) Applied() uint64 { return n.Status().Applied }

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
