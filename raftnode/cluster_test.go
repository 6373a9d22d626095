package raftnode

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/xebec-io/xebec/internal/testing/porttest"
	"github.com/xebec-io/xebec/raftnode/transport"
)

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
