package raftnode

import (
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

// TestCore runs the transcripts in testdata: the messages and disk writes of several Cores for a
// given order of deliveries, writes and ticks. Run it with -rewrite to record the current output,
// and review the diff.
//
//	members N [log-bytes=N]   a new cluster
//	tick ID [count]
//	propose ID command...     read ID number     transfer ID     change ID add-learner|add-voter|update|remove MEMBER [TERM]     disconnect ID PEER
//	propose-in-term ID TERM command...     for no other term
//	active ID                 the members that the leader considers active, and the others' ticks of silence
//	ready ID                  the Core's pending work; it is kept until a later command performs it
//	append ID                 makes its log durable, and sends the responses
//	sent ID                   its messages that have not been delivered
//	apply ID                  applies
//	deliver FROM TO           delivers all messages on that link; also: drop, double
//	settle [without=ID]       does everything until nothing is left, and shows what was applied
func TestCore(t *testing.T) {
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) {
		l := &lab{}
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			l.out.Reset()
			if err := l.run(t, d); err != nil {
				t.Fatalf("%s: %v", d.Pos, err)
			}
			if l.out.Len() == 0 {
				return "ok\n"
			}
			return l.out.String()
		})
	})
}

type lab struct {
	out     strings.Builder
	members []*labMember
	network []*raftpb.Message
	witness uint64 // whose applied entries are shown
}

type labMember struct {
	*Core
	id       uint64
	sequence uint64
	appends  []*raftpb.Message
	applies  []*raftpb.Message
}

func (l *lab) run(t *testing.T, d *datadriven.TestData) error {
	if d.Cmd == "members" {
		return l.build(t, d)
	}
	if d.Cmd == "settle" {
		without := uint64(0)
		d.MaybeScanArgs(t, "without", &without)
		return l.settle(without)
	}
	id, err := strconv.ParseUint(d.CmdArgs[0].Key, 10, 64)
	if err != nil {
		return err
	}
	m := l.members[id-1]
	var args []string
	for _, a := range d.CmdArgs[1:] {
		args = append(args, a.Key)
	}
	number := func(i int) uint64 {
		if i >= len(args) {
			return 1
		}
		n, _ := strconv.ParseUint(args[i], 10, 64)
		return n
	}
	switch d.Cmd {
	case "tick":
		for range number(0) {
			m.Tick()
		}
	case "propose":
		for _, command := range args {
			m.sequence++
			m.Propose(m.sequence, []byte(command))
		}
	case "propose-in-term":
		for _, command := range args[1:] {
			m.sequence++
			m.ProposeInTerm(m.sequence, number(0), []byte(command))
		}
	case "change":
		m.sequence++
		kind := map[string]ChangeKind{"add-learner": AddLearner, "remove": RemoveMember, "add-voter": AddVoter, "update": UpdateMember}[args[0]]
		c := ConfChange{Kind: kind, Member: number(1)}
		if len(args) > 2 {
			c.Term = number(2)
		}
		return m.ProposeConfChange(m.sequence, c)
	case "cancel":
		fmt.Fprintf(&l.out, "%v\n", m.Cancel(number(0)))
	case "read":
		m.Read(number(0))
	case "transfer":
		m.Transfer(0)
	case "active":
		for _, peer := range l.members {
			if p := m.Status().Peers[peer.id]; p.Active {
				fmt.Fprintf(&l.out, "%d\n", peer.id)
			} else {
				fmt.Fprintf(&l.out, "not %d for %d ticks\n", peer.id, p.Silence)
			}
		}
	case "sent":
		for _, message := range l.network {
			if message.GetFrom() == id {
				fmt.Fprintf(&l.out, "%s %d to %d\n", message.GetType(), message.GetIndex(), message.GetTo())
			}
		}
	case "disconnect":
		m.Disconnected(number(0))
	case "ready":
		l.ready(m, true)
	case "append":
		l.append(m)
	case "apply":
		l.witness = id
		return l.apply(m)
	case "deliver", "drop", "double":
		return l.deliver(id, number(0), map[string]int{"drop": 0, "deliver": 1, "double": 2}[d.Cmd])
	default:
		return fmt.Errorf("unknown command %s", d.Cmd)
	}
	return nil
}

func (l *lab) build(t *testing.T, d *datadriven.TestData) error {
	size, err := strconv.Atoi(d.CmdArgs[0].Key)
	if err != nil {
		return err
	}
	logBytes := int64(1 << 20)
	d.MaybeScanArgs(t, "log-bytes", &logBytes)
	cs := raftpb.EnsureConfState(nil)
	for id := 1; id <= size; id++ {
		cs.Voters = append(cs.Voters, uint64(id))
	}
	l.members, l.network = nil, nil
	for _, id := range cs.Voters {
		core, err := NewCore(CoreConfig{
			ID: id, Session: 1000 * id, Start: 1, StartTerm: 1, Applied: SnapshotMeta{Index: 1, Term: 1, ConfState: cs},
			HardState:      &raftpb.HardState{Term: proto.Uint64(1), Vote: proto.Uint64(0), Commit: proto.Uint64(1)},
			HeartbeatTicks: 5, ElectionTicks: 50, MaxBatchBytes: 100, MaxLogBytes: logBytes,
		})
		if err != nil {
			return err
		}
		l.members = append(l.members, &labMember{Core: core, id: id})
	}
	return nil
}

func (l *lab) ready(m *labMember, show bool) bool {
	r := m.Ready()
	m.appends = append(m.appends, r.Appends...)
	m.applies = append(m.applies, r.Applies...)
	for _, message := range r.Messages {
		if message.GetTo() <= uint64(len(l.members)) { // the others are not built
			l.network = append(l.network, message)
		}
	}
	if r.Leadership != nil {
		fmt.Fprintf(&l.out, "%d: leader %d in term %d\n", m.id, r.Leadership.Leader, r.Leadership.Term)
	}
	if len(r.Reads) > 0 {
		fmt.Fprintf(&l.out, "%d: may read %v\n", m.id, r.Reads)
	}
	if len(r.Void) > 0 {
		fmt.Fprintf(&l.out, "%d: void %v\n", m.id, r.Void)
	}
	if show {
		for _, message := range r.Messages {
			l.show("send", message)
		}
		for _, message := range r.Appends {
			fmt.Fprintf(&l.out, "append %s\n", describeEntries(message.GetEntries()))
		}
		for _, message := range r.Applies {
			fmt.Fprintf(&l.out, "apply %s\n", describeEntries(message.GetEntries()))
		}
	}
	return len(r.Messages)+len(r.Appends)+len(r.Applies)+len(r.Reads) > 0
}

func (l *lab) append(m *labMember) {
	for _, work := range m.appends {
		l.network = append(l.network, ResponsesToPeers(work, m.id)...)
		m.Appended(work)
	}
	m.appends = nil
}

func (l *lab) apply(m *labMember) error {
	for _, work := range m.applies {
		if m.id == l.witness {
			fmt.Fprintf(&l.out, "%d: applied %s\n", m.id, describeEntries(work.GetEntries()))
		}
		if err := m.Applied(work); err != nil {
			return err
		}
	}
	m.applies = nil
	return nil
}

func (l *lab) deliver(from, to uint64, times int) error {
	var rest []*raftpb.Message
	var errs error
	for _, m := range l.network {
		if m.GetFrom() != from || m.GetTo() != to {
			rest = append(rest, m)
			continue
		}
		for range times {
			if err := l.members[to-1].Step(m); err != nil {
				errs = err
			}
		}
	}
	l.network = rest
	return errs
}

func (l *lab) settle(without uint64) error {
	l.witness = 1
	if without == 1 {
		l.witness = 2
	}
	for busy := true; busy; {
		busy = len(l.network) > 0
		for _, m := range l.members {
			if m.id == without {
				continue
			}
			busy = l.ready(m, false) || busy
			l.append(m)
			if err := l.apply(m); err != nil {
				return err
			}
			for _, to := range l.members {
				times := 1
				if to.id == without {
					times = 0
				}
				if err := l.deliver(m.id, to.id, times); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

func (l *lab) show(verb string, m *raftpb.Message) {
	fmt.Fprintf(&l.out, "%s %d->%d %s", verb, m.GetFrom(), m.GetTo(), m.GetType())
	if len(m.GetEntries()) > 0 && m.GetType() != raftpb.MsgReadIndex {
		fmt.Fprintf(&l.out, " %s", describeEntries(m.GetEntries()))
	}
	l.out.WriteByte('\n')
}

func describeEntries(entries []*raftpb.Entry) string {
	if len(entries) == 0 {
		return "nothing"
	}
	var s []string
	for _, e := range entries {
		content := "empty"
		if e.GetType() == raftpb.EntryConfChange {
			if _, _, cc, err := decodeConfChange(e.GetData()); err == nil {
				content = fmt.Sprintf("%s %d", cc.GetType(), cc.GetNodeId())
			}
		} else if env, err := decodeEnvelope(e.GetData()); err == nil {
			content = fmt.Sprintf("%s", env.Commands)
		}
		s = append(s, fmt.Sprintf("%d/%d %s", e.GetTerm(), e.GetIndex(), content))
	}
	return strings.Join(s, ", ")
}
