package raftnode

import (
	"io"
	"testing"

	"github.com/cockroachdb/datadriven"
	"go.etcd.io/raft/v3/raftpb"
)

// timedLab runs three Cores in lockstep. Member 1 starts as the leader, member 2 proposes at every
// tick, and each log write takes a given number of ticks.
type timedLab struct {
	lab
	t       *testing.T
	writing [3][]*raftpb.Message
	took    [3]int
	appends [3]int // the MsgApp that each member has been sent
}

const never = 1 << 30

func newTimedLab(t *testing.T) *timedLab {
	l := &timedLab{t: t}
	l.check(l.build(t, &datadriven.TestData{CmdArgs: []datadriven.CmdArg{{Key: "3"}}}))
	l.pass(20, 0, 0, 0)
	l.want(1, DiskOK, DiskOK, DiskOK)
	return l
}

func (l *timedLab) check(err error) {
	if err != nil {
		l.t.Fatal(err)
	}
}

func (l *timedLab) pass(ticks int, syncTicks ...int) {
	for range ticks {
		l.members[1].sequence++
		l.members[1].Propose(l.members[1].sequence, []byte("x"))
		for i, m := range l.members {
			m.Tick()
			l.took[i]++
		}
		for range 10 { // enough round trips for an election
			for i, m := range l.members {
				l.ready(m, false)
				l.write(i, syncTicks[i])
				l.check(l.apply(m))
			}
			for _, m := range l.network {
				if m.GetType() == raftpb.MsgApp {
					l.appends[m.GetTo()-1]++
				}
				l.check(l.members[m.GetTo()-1].Step(m))
			}
			l.network = nil
		}
	}
}

func (l *timedLab) write(i, syncTicks int) {
	m := l.members[i]
	if len(l.writing[i]) == 0 {
		l.writing[i], m.appends, l.took[i] = m.appends, nil, 0
	}
	if l.took[i] >= syncTicks || m.appending == 0 {
		l.append(&labMember{Core: m.Core, id: m.id, appends: l.writing[i]})
		l.writing[i] = nil
	}
}

func (l *timedLab) want(leader uint64, faults ...DiskFault) {
	l.t.Helper()
	for i, m := range l.members {
		if s := m.Status(); s.Leader != leader || s.Disk.Fault != faults[i] {
			l.t.Errorf("member %d follows %d and has %+v, want %d and fault %d", m.id, s.Leader, s.Disk, leader, faults[i])
		}
	}
}

func TestDiskFaults(t *testing.T) {
	for _, tc := range []struct {
		name      string
		syncTicks []int // of 20 ms
		leader    uint64
		faults    []DiskFault
	}{
		{"the leader hangs", []int{never, 0, 1}, 2, []DiskFault{LogStalled, DiskOK, DiskOK}},
		{"the leader crawls", []int{5, 0, 1}, 2, []DiskFault{LogSlow, DiskOK, DiskOK}},
		{"the leader is a little slower", []int{2, 0, 0}, 1, []DiskFault{DiskOK, DiskOK, DiskOK}},
		{"a follower hangs", []int{0, 0, never}, 1, []DiskFault{DiskOK, DiskOK, LogStalled}},
		{"a follower crawls", []int{0, 0, 10}, 1, []DiskFault{DiskOK, DiskOK, LogSlow}},
		{"all crawl", []int{6, 5, 5}, 1, []DiskFault{DiskOK, DiskOK, DiskOK}},
		{"a quorum crawls", []int{10, 0, 10}, 1, []DiskFault{DiskOK, DiskOK, DiskOK}},
		{"a quorum hangs", []int{never, 0, never}, 1, []DiskFault{LogStalled, DiskOK, LogStalled}},
		{"all hang", []int{never, never, never}, 1, []DiskFault{LogStalled, LogStalled, LogStalled}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			l := newTimedLab(t)
			for _, ticks := range []int{75, 500} {
				l.pass(ticks, tc.syncTicks...)
				l.want(tc.leader, tc.faults...)
			}
			l.pass(75, 0, 0, 0)
			l.want(tc.leader, DiskOK, DiskOK, DiskOK)
		})
	}
}

func TestShortStallsDelayOnlyTheLeader(t *testing.T) {
	l := newTimedLab(t)
	for range 10 {
		before := l.members[1].applied.Index
		l.pass(25, never, 0, 0)
		if n := l.members[1].applied.Index - before; n < 15 {
			t.Errorf("a follower applied %d entries in 25 ticks", n)
		}
		l.pass(5, 0, 0, 0)
		l.want(1, DiskOK, DiskOK, DiskOK)
	}
}

func TestLeaderRecoversLast(t *testing.T) {
	l := newTimedLab(t)
	l.pass(500, never, never, never)
	l.pass(75, never, 0, 0)
	l.want(2, LogStalled, DiskOK, DiskOK)
}

func TestStalledMemberIsLeftAlone(t *testing.T) {
	l := newTimedLab(t)
	l.pass(100, never, 0, 0)
	before := l.appends[0]
	l.pass(100, never, 0, 0)
	if n, peer := l.appends[0]-before, l.members[1].Status().Peers[1]; n > 0 || !peer.Stalled || !peer.Active {
		t.Errorf("it was sent %d appends, and the leader reports %+v", n, peer)
	}
}

func TestStalledQueueIsBounded(t *testing.T) {
	l := newTimedLab(t)
	l.pass(300, 0, never, never)
	before := len(l.members[2].appends)
	l.pass(300, 0, never, never)
	if now := len(l.members[2].appends); now != before {
		t.Errorf("the queue of appends grew from %d to %d", before, now)
	}
}

func TestStalledSnapshot(t *testing.T) {
	l := newTimedLab(t)
	n := &Node{core: l.members[2].Core, incoming: make(chan struct{}, 1)}
	n.status.Store(new(Status))
	n.cfg.Snapshots = receiver{receive: func(r io.Reader) {
		r.Read(nil)
		l.pass(300, 0, 0, 0)
		l.want(1, DiskOK, DiskOK, SnapshotStalled)
		if !l.members[0].Status().Peers[3].Stalled {
			t.Error("the leader does not know of the stall")
		}
	}}
	slowLink := readerFunc(func() {
		l.pass(300, 0, 0, 0)
		l.want(1, DiskOK, DiskOK, DiskOK)
	})
	if err := (handler{n}).ReceiveSnapshot(t.Context(), nil, slowLink); err != io.ErrUnexpectedEOF {
		t.Fatal(err)
	}
	l.pass(1, 0, 0, 0)
	l.want(1, DiskOK, DiskOK, DiskOK)
}

type receiver struct {
	Snapshots
	receive func(io.Reader)
}

func (r receiver) Receive(stream io.Reader) (SnapshotMeta, error) {
	r.receive(stream)
	return SnapshotMeta{}, io.ErrUnexpectedEOF
}

type readerFunc func()

func (f readerFunc) Read([]byte) (int, error) { f(); return 0, io.EOF }

// A state machine that is always 2 s behind never seems to have recovered.
func TestSteadyApplyLag(t *testing.T) {
	c := newTimedLab(t).members[2].Core
	for tick := range 500 {
		c.applied.Index++
		c.applying = c.applied.Index + 100
		c.disk.tick(c)
		if tick > 50 && c.disk.status.Fault != ApplyStalled {
			t.Fatalf("tick %d: %+v", tick, c.disk.status)
		}
	}
}
