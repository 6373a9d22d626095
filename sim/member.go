package sim

import (
	"bytes"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/etcd"
	"github.com/xebec-io/xebec/etcd/membership"
	"github.com/xebec-io/xebec/raftnode"
	"github.com/xebec-io/xebec/snapshot"
	"github.com/xebec-io/xebec/wal"
)

// member is a machine that is, was or will be one of the cluster. Its disks outlive its runs.
type member struct {
	w       *World
	name    string
	address string // where the others reach it
	id      uint64 // 0: the cluster does not know it yet
	cluster uint64
	known   []membership.Member // the members when it joined; none for the first ones

	disk    *disk      // of the log and the snapshots
	store   *vfs.MemFS // of the store, as it was at its last flush
	clock   *clock
	starts  uint64
	run     *process // nil while it is down
	gone    bool     // it was removed and never starts again
	off     bool     // somebody turned it off
	toWrite bool     // it has not written anything since the faults ended
	damaged bool     // its log is not what it wrote
}

func (m *member) String() string { return m.name }

func (m *member) url() string { return "http://" + m.address }

// process is one run of a member: what raftnode.Node is in production, as a part of the World's event loop.
type process struct {
	*member
	sim     *etcd.Simulation
	core    *raftnode.Core
	storage raftnode.Storage
	machine *machine
	log     *wal.Log
	views   []raftnode.View // open ones; a store can only close without them
	directory

	started  time.Duration
	session  uint64
	sequence uint64
	writes   map[uint64]*call // by sequence number
	reads    map[uint64]*call
	tasks    []*task
	pilot    *task                    // which runs the autopilot
	heard    map[uint64]time.Duration // when each member last answered this one, which leads
	// published is heard as the status has it: who answers in the very moment of its removal is removed.
	published map[uint64]time.Duration
	status    raftnode.Status     // as published last
	leader    raftnode.Leadership // as Ready said last

	waking    bool
	paused    time.Duration // until then it does nothing
	appends   []*raftpb.Message
	appending bool
	applies   []func() error
	applying  bool
	saved     uint64
	receiving bool
}

// The times of production's defaults.
const (
	tick           = 20 * time.Millisecond
	heartbeatTicks = 5
	electionTicks  = 50
)

func (m *member) start() {
	if m.gone || m.off || m.run != nil {
		return
	}
	m.starts++
	p := &process{
		member: m, started: m.w.now, session: m.id + m.starts<<16, writes: map[uint64]*call{}, reads: map[uint64]*call{},
		directory: directory{addresses: map[uint64][]string{}, told: map[uint64]string{}, removed: map[uint64]bool{}}, heard: map[uint64]time.Duration{},
	}
	m.run = p
	if err := p.open(); err != nil {
		if m.disk.left != nil || m.disk.failed {
			p.die("lost its disk when it started")
			return
		}
		if m.damaged {
			p.leave("its log is damaged: " + err.Error())
			m.w.bury(m)
			return
		}
		m.w.fail("start %v: %w", m, errors.Join(err, p.close()))
		m.run = nil
		return
	}
	m.w.note("%v starts, applied %d", m, p.machine.Applied())
	p.publish()
	p.tick()
	p.spawn(func() { _ = p.sim.Introduce(p.context()) }) // goes on until it succeeds or the process ends
	p.spawn(func() {
		for p.clock.Sleep(p.context(), etcd.LeaseCheck) == nil {
			p.sim.PassTime(p.context())
		}
	})
	p.spawn(func() {
		p.pilot = p.w.running
		p.sim.Steer(p.context())
	})
	p.spawn(func() {
		for p.clock.Sleep(p.context(), 5*time.Second) == nil {
			if err := p.sim.Compare(p.context()); err != nil {
				p.w.fail("%v: %w", p, err)
			}
		}
	})
}

func (p *process) open() error {
	var recovered *wal.Recovered
	var err error
	if p.log, recovered, err = wal.Open(wal.Config{FS: p.disk, Dir: logDir, SegmentBytes: 64 << 10}); err != nil {
		return err
	}
	if p.machine, err = openStore(p.member); err != nil {
		return err
	}
	p.sim, err = etcd.Simulate(etcd.Config{
		Name: p.name, DataDir: dataDir, ClientURLs: []string{p.url()}, Autopilot: p.w.profile.autopilot, ReplaceAfter: replaceAfter,
	}, etcd.Surroundings{
		ID: p.id, Cluster: p.cluster, Members: p.known,
		Store: p.machine.data, Clock: p.clock, Peers: p, CheckpointInterval: time.Second,
	})
	if err != nil {
		return err
	}
	p.machine.StateMachine = p.sim.StateMachine
	dir, err := snapshot.OpenDir(snapshot.Config{FS: p.disk, Dir: snapshotDir})
	if err != nil {
		return err
	}
	p.storage = raftnode.Storage{Log: p.log, StateMachine: p.machine, Snapshots: &etcd.Snapshots{Dir: dir, Cluster: p.cluster, Clock: p.clock}}
	cfg, err := p.storage.Recover(raftnode.Recovered(*recovered))
	if err != nil {
		return err
	}
	cfg.ID, cfg.Session, cfg.HeartbeatTicks, cfg.ElectionTicks = p.id, p.session, heartbeatTicks, electionTicks
	cfg.MaxBatchBytes, cfg.MaxLogBytes = 1000, p.w.profile.logBytes
	p.saved = cfg.Applied.Index
	if p.core, err = raftnode.NewCore(cfg); err != nil {
		return err
	}
	p.sim.Connect(node{p})
	return nil
}

// later has f called unless the process has ended until then; if it is paused, when it goes on.
func (p *process) later(d time.Duration, f func()) {
	p.w.after(d, func() {
		switch {
		case p.run != p:
		case p.paused > p.w.now:
			p.later(p.paused-p.w.now, f)
		default:
			f()
		}
	})
}

func (p *process) tick() {
	p.core.Tick()
	p.publish()
	p.wake()
	p.later(time.Duration(float64(tick)*p.clock.skew), p.tick)
}

func (p *process) publish() { p.status, p.published = p.core.Status(), maps.Clone(p.heard) }

func (p *process) receive(m *raftpb.Message) {
	p.later(0, func() {
		if err := p.core.Step(m); err != nil {
			p.w.fail("%v: %w", p, err)
		}
		if t := m.GetType(); t == raftpb.MsgAppResp || t == raftpb.MsgHeartbeatResp {
			p.heard[m.GetFrom()] = p.w.now
		}
		p.wake()
	})
}

// wake has the Core asked soon what it wants done.
func (p *process) wake() {
	if p.waking {
		return
	}
	p.waking = true
	p.later(p.w.about(50*time.Microsecond), func() {
		p.waking = false
		p.dispatch(p.core.Ready())
	})
}

func (p *process) dispatch(ready raftnode.Ready) {
	for _, m := range ready.Messages {
		p.send(m)
	}
	p.appends = append(p.appends, ready.Appends...)
	p.append()
	for _, m := range ready.Applies {
		p.apply(func() error { return p.applyEntries(m) })
	}
	for _, m := range ready.Snapshots {
		p.apply(func() error { return p.sendSnapshot(m) })
	}
	for _, sequence := range ready.Reads {
		finish(p.reads, sequence, nil, nil)
	}
	for _, sequence := range ready.Lost {
		finish(p.writes, sequence, nil, kv.ErrTimeout)
	}
	for _, sequence := range ready.Void {
		finish(p.writes, sequence, nil, raftnode.ErrNotLeader)
	}
	if l := ready.Leadership; l != nil {
		p.w.note("%v sees leader %v in term %d", p, p.w.named(l.Leader), l.Term)
		p.leader = *l
		p.publish()
	}
}

func finish(calls map[uint64]*call, sequence uint64, value any, err error) {
	if c := calls[sequence]; c != nil {
		delete(calls, sequence)
		c.finish(value, err)
	}
}

// append writes everything that waits for the log, after the time that it takes, and answers a little later: a crash may come before and
// in between.
func (p *process) append() {
	if p.appending || len(p.appends) == 0 {
		return
	}
	p.appending = true
	work := p.appends
	p.appends = nil
	p.later(p.w.about(p.w.profile.disk), func() {
		if !p.check(p.storage.Append(work)) {
			return
		}
		p.later(p.w.about(50*time.Microsecond), func() {
			p.appending = false
			for _, m := range work {
				for _, r := range raftnode.ResponsesToPeers(m, p.id) {
					p.send(r)
				}
				if meta := m.GetSnapshot().GetMetadata(); meta.GetIndex() != 0 {
					p.apply(func() error { return p.restore(meta) })
				}
				p.core.Appended(m)
			}
			p.append()
			p.wake()
		})
	})
}

// apply queues work on the state machine.
func (p *process) apply(work func() error) {
	p.applies = append(p.applies, work)
	if !p.applying {
		p.applying = true
		p.later(p.w.about(p.w.profile.apply), p.applyNext)
	}
}

func (p *process) applyNext() {
	work := p.applies[0]
	p.applies = p.applies[1:]
	if !p.check(work()) {
		return
	}
	if p.applying = len(p.applies) > 0; p.applying {
		p.later(p.w.about(p.w.profile.apply), p.applyNext)
	}
}

func (p *process) applyEntries(m *raftpb.Message) error {
	results, err := p.storage.Apply(m.GetEntries(), p.session, nil)
	if err != nil {
		return err
	}
	for _, r := range results {
		finish(p.writes, r.Sequence, r.Value, r.Err)
	}
	if err := p.core.Applied(m); err != nil {
		return err
	}
	p.w.note("%v applied %d", p, p.machine.Applied())
	p.wake()
	if !p.belongs() {
		p.leave("sees that it was removed")
		return nil
	}
	if p.machine.Applied() < p.saved+p.w.profile.snapshotEntries {
		return nil
	}
	p.saved = p.machine.Applied()
	return p.save()
}

func (p *process) belongs() bool {
	cs := p.machine.ConfState()
	return slices.Contains(cs.GetVoters(), p.id) || slices.Contains(cs.GetLearners(), p.id)
}

// save writes a snapshot beside the other work and then trims the log.
func (p *process) save() error {
	meta, view, err := p.view()
	if err != nil {
		return err
	}
	p.later(p.w.about(5*p.w.profile.disk), func() {
		_, err := p.storage.Snapshots.Save(context.Background(), meta, view)
		p.release(view)
		if err != nil && p.disk.left == nil && p.disk.failed {
			p.disk.failed = false // the log keeps what the snapshot would have made superfluous
			p.w.note("%v could not save %d: %v", p, meta.Index, err)
			return
		}
		if !p.check(err) {
			return
		}
		if p.w.rnd.IntN(2) == 0 {
			p.check(p.machine.flush())
		}
		p.w.note("%v saved %d", p, meta.Index)
		p.apply(func() error { return p.storage.Trim(meta.Index)() })
	})
	return nil
}

func (p *process) view() (raftnode.SnapshotMeta, raftnode.View, error) {
	meta, view, err := p.storage.View()
	if err == nil {
		p.views = append(p.views, view)
	}
	return meta, view, err
}

func (p *process) release(view raftnode.View) {
	for i, v := range p.views {
		if v == view {
			p.views = append(p.views[:i:i], p.views[i+1:]...)
			if err := view.Close(); err != nil {
				p.w.fail("%v: close a view: %w", p, err)
			}
			return
		}
	}
}

func (p *process) sendSnapshot(offer *raftpb.Message) error {
	meta, view, err := p.view()
	if err != nil {
		return err
	}
	var stream bytes.Buffer
	err = p.storage.Snapshots.Encode(&stream, meta, view)
	p.release(view)
	if err != nil {
		return err
	}
	offer = proto.Clone(offer).(*raftpb.Message)
	offer.Snapshot.Metadata = &raftpb.SnapshotMetadata{Index: &meta.Index, Term: &meta.Term, ConfState: meta.ConfState}
	to := p.locate(offer.GetTo())
	p.w.note("%v sends a snapshot of %d to %v", p, meta.Index, to)
	p.w.after(p.w.about(20*p.w.profile.delay), func() {
		ok := to != nil && p.w.reaches(p.member, to) && to.run.takeSnapshot(offer, stream.Bytes())
		p.later(p.w.about(p.w.profile.delay), func() {
			p.core.ReportSnapshot(offer.GetTo(), ok)
			p.wake()
		})
	})
	return nil
}

// takeSnapshot stores what another member sent, and then tells raft.
func (p *process) takeSnapshot(offer *raftpb.Message, stream []byte) bool {
	if p.receiving || p.paused > p.w.now || p.core.Status().Term > offer.GetTerm() {
		return false
	}
	if _, err := p.storage.Snapshots.Receive(bytes.NewReader(stream)); err != nil && p.disk.left == nil && p.disk.failed {
		p.disk.failed = false
		return false
	} else if !p.check(err) {
		return false
	}
	p.w.report.Snapshots++
	p.receiving = true
	p.later(p.w.about(p.w.profile.disk), func() {
		if err := p.core.Step(offer); err != nil {
			p.w.fail("%v: %w", p, err)
		}
		p.receiving = p.core.Restoring()
		p.wake()
	})
	return true
}

func (p *process) restore(meta *raftpb.SnapshotMetadata) error {
	restored, err := p.storage.Restore(meta)
	if err != nil {
		return err
	}
	p.w.note("%v restored %d", p, restored.Index)
	p.saved, p.receiving = restored.Index, false
	p.core.Restored(restored)
	p.wake()
	return nil
}

// check ends the process if its disk has no power or told it of a failure, and fails the run on any other error.
func (p *process) check(err error) bool {
	switch {
	case p.run != p:
		return false
	case p.disk.left != nil:
		p.die("lost power in the middle of a write")
		return false
	case err != nil && p.disk.failed:
		p.die("ends because its disk failed: " + err.Error())
		return false
	case err != nil:
		p.w.fail("%v: %w", p, err)
		return false
	}
	return true
}

// die ends the process as a power cut does, and starts the member again some time later from what the cut left.
func (p *process) die(how string) {
	p.w.report.Crashes++
	p.w.note("%v %s", p, how)
	p.disk.cutPower()
	left, full := p.disk.left, p.disk.full()
	if p.core != nil && !p.core.Restoring() && p.w.rnd.IntN(4) == 0 {
		p.w.spoilSnapshot(left)
	}
	if err := p.end(); err != nil && !errors.Is(err, errPower) {
		p.w.fail("close %v: %w", p, err)
	}
	p.member.disk = diskOf(p.w, left)
	if full {
		p.member.disk.fill()
	}
	pause := []time.Duration{time.Millisecond, time.Second}[p.w.rnd.IntN(2)]
	if p.w.calm {
		pause = 0
	}
	p.w.after(p.w.about(pause), p.member.start)
}

// end lets go of everything; the others may notice.
func (p *process) end() error {
	p.member.run = nil
	err := p.close()
	for _, m := range p.w.members {
		if m != p.member {
			p.w.disconnect(m, p.id)
		}
	}
	return err
}

// leave ends a member for good.
func (p *process) leave(why string) {
	p.gone = true
	p.w.note("%v leaves: %s", p, why)
	if err := p.end(); err != nil && p.disk.left == nil && !p.disk.failed {
		p.w.fail("close %v: %w", p, err)
	}
}

// close frees what the process holds; what happens on the disk then is of no interest any more.
func (p *process) close() error {
	if p.sim != nil {
		p.sim.Stop()
	}
	p.endTasks()
	for _, view := range p.views {
		view.Close()
	}
	var errs []error
	if p.machine != nil {
		errs = append(errs, p.machine.data.Close())
	}
	if p.log != nil {
		errs = append(errs, p.log.Close())
	}
	return errors.Join(errs...)
}
