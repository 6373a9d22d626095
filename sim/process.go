package sim

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"time"

	"github.com/xebec-io/xebec/etcd"
	"github.com/xebec-io/xebec/raftnode"
	"github.com/xebec-io/xebec/snapshot"
	"github.com/xebec-io/xebec/wal"
)

// process is one run of a member: an etcd.Member and a raftnode.Node whose goroutines are tasks.
type process struct {
	*member
	sim     *etcd.Simulation
	node    *raftnode.Simulation
	machine *machine
	log     *wal.Log
	directory

	started time.Duration
	paused  time.Duration // it does nothing until then
	stalled bool          // the combiner lock is held; see stall
	failure error         // the first error of one of the node's goroutines
	tasks   []*task
	pilot   *task // the task that runs the autopilot

	renewalsQueued, renewalsDone int // asynchronous lease renewals, which must complete in order

	heard map[uint64]time.Duration // when each member last responded to this one as the leader
	// published is heard as of the node's last status, which is all that the autopilot can know.
	published map[uint64]time.Duration
}

// Production's defaults. The heartbeat interval and the election timeout are the defaults too.
const (
	tick           = 20 * time.Millisecond
	requestTimeout = 7 * time.Second
)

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
		Store: p.machine.data, Clock: p.clock, Peers: p, CheckpointInterval: time.Second, Source: &sourceLink{p: p},
	})
	if err != nil {
		return err
	}
	p.machine.StateMachine = p.sim.StateMachine
	dir, err := snapshot.OpenDir(snapshot.Config{FS: p.disk, Dir: snapshotDir})
	if err != nil {
		return err
	}
	p.node, err = raftnode.Simulate(raftnode.Config{
		ID: p.id, ClusterID: p.cluster,
		Log: slowLog{p.log, p}, Recovered: raftnode.Recovered(*recovered),
		StateMachine:   p.machine,
		Snapshots:      slowSnapshots{&etcd.Snapshots{Dir: dir, Cluster: p.cluster, Clock: p.clock}, p},
		Handler:        p.sim.Answer,
		OnLeaderChange: p.sim.LeaderChanged,
		OnLeader:       func(leading bool, term uint64) { p.w.note("%v leads in term %d: %v", p, term, leading) },
		TickInterval:   tick, SnapshotEntries: p.w.profile.snapshotEntries, MaxBatchBytes: 1000, MaxLogBytes: p.w.profile.logBytes,
		SpareCommands: p.w.profile.spareCommands,
		Logger:        slog.New(logChecker{slog.DiscardHandler, p}),
	}, environment{p, p.clock})
	if err != nil {
		return err
	}
	p.sim.Connect(node{p.node.Node, p})
	return nil
}

// startLoops starts what etcd.Member.Run starts in production.
func (p *process) startLoops() {
	p.node.Start(p.context())
	p.tick()
	p.spawn(func() { _ = p.sim.Introduce(p.context()) }) // retries until it succeeds or the process ends
	p.spawn(func() {
		for p.clock.Sleep(p.context(), etcd.LeaseCheck) == nil {
			p.sim.PassTime(p.context())
		}
	})
	p.spawn(func() {
		for p.w.running.wait(p.context(), p.sim.RenewalsPending) == nil {
			p.sim.RenewBatch(p.context())
		}
	})
	p.spawn(func() {
		for p.clock.Sleep(p.context(), etcd.LeaseCheck) == nil {
			if p.sim.RenewalsPending() {
				p.spawn(func() { p.sim.RenewBatch(p.context()) })
			}
		}
	})
	if p.w.cfg.Follow {
		p.spawn(func() { p.sim.Follow(p.context()) })
	}
	p.pilot = p.spawn(func() { p.sim.Steer(p.context()) })
	p.spawn(func() {
		for p.clock.Sleep(p.context(), 5*time.Second) == nil {
			if err := p.sim.Compare(p.context()); err != nil {
				p.w.fail("%v: %w", p, err)
			}
		}
	})
}

// later calls f after d, or when a pause ends, unless the process has ended by then.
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
	heard := maps.Clone(p.heard)
	p.node.Tick()
	p.node.Step(func(*raftnode.Core) { p.published = heard })
	p.later(time.Duration(float64(tick)*p.clock.skew), p.tick)
}

// stall sometimes holds the node's combiner lock for a moment. Tasks never overlap, so without it
// every step would get a combining pass of its own.
func (p *process) stall() {
	if p.stalled || p.w.rnd.IntN(4) > 0 {
		return
	}
	p.stalled = true
	resume := p.node.Stall()
	p.later(p.w.exponential(200*time.Microsecond), func() {
		p.stalled = false
		resume()
	})
}

// supervise runs after every event. It ends the process if its disk has lost power or the node has
// stopped, and otherwise wakes the tasks whose conditions have become true.
func (p *process) supervise() {
	switch {
	case p.disk.left != nil:
		p.die("lost power in the middle of a write")
	case p.failure == nil:
		p.wakeReady()
	case errors.Is(p.failure, raftnode.ErrRemoved):
		p.leave("learns that it was removed")
	case p.disk.failed && errors.Is(p.failure, raftnode.ErrDisk):
		p.die("ends because its disk failed: " + p.failure.Error())
	default:
		p.w.fail("%v: %w", p, p.failure)
	}
}

// errInjected marks a failure that the simulator has caused and that the node should survive.
var errInjected = errors.New("injected fault")

// logChecker fails the run if the node logs an error that was not injected, such as an invalid
// message.
type logChecker struct {
	slog.Handler
	p *process
}

func (c logChecker) Enabled(_ context.Context, level slog.Level) bool { return level >= slog.LevelWarn }

func (c logChecker) Handle(_ context.Context, r slog.Record) error {
	for attr := range r.Attrs {
		if err, ok := attr.Value.Any().(error); ok && c.p.run == c.p && !errors.Is(err, errInjected) {
			c.p.w.fail("%v logs %q: %w", c.p, r.Message, err)
		}
	}
	return nil
}

// die ends the process as a power cut does, and later restarts the member from what the cut left.
func (p *process) die(how string) {
	p.w.report.Crashes++
	p.w.note("%v %s", p, how)
	p.disk.cutPower()
	left, full := p.disk.left, p.disk.full()
	if p.node != nil && !p.node.Restoring() && p.w.rnd.IntN(4) == 0 {
		p.w.corruptSnapshot(left)
	}
	if err := p.end(); err != nil && !errors.Is(err, errPower) {
		p.w.fail("close %v: %w", p, err)
	}
	p.member.disk = diskOf(p.w, left)
	if full {
		p.member.disk.fill()
	}
	pause := []time.Duration{time.Millisecond, time.Second}[p.w.rnd.IntN(2)]
	if p.w.recovering {
		pause = 0
	}
	p.w.after(p.w.exponential(pause), p.member.start)
}

// end stops the process. The other members may notice that their connections broke.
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

// leave stops a member permanently.
func (p *process) leave(why string) {
	p.gone = true
	p.w.note("%v leaves: %s", p, why)
	if err := p.end(); err != nil && p.disk.left == nil && !p.disk.failed {
		p.w.fail("close %v: %w", p, err)
	}
}

// close releases the process's resources.
func (p *process) close() error {
	if p.sim != nil {
		p.sim.Stop()
	}
	if p.node != nil {
		p.node.Stop()
	}
	p.endTasks()
	var errs []error
	if p.machine != nil {
		errs = append(errs, p.machine.data.Close())
	}
	if p.log != nil {
		errs = append(errs, p.log.Close())
	}
	return errors.Join(errs...)
}
