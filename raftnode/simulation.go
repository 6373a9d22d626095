package raftnode

import (
	"context"
	"io"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/xebec-io/xebec/raftnode/transport"
)

// network is the part of transport.Transport that a Node sends through.
type network interface {
	// Send must not block or retain the slice.
	Send(messages []*raftpb.Message)
	SendSnapshot(ctx context.Context, offer *raftpb.Message, write func(io.Writer) error) error
	Call(ctx context.Context, to uint64, method string, payload []byte) ([]byte, error)
}

// Environment replaces the network, the clock and the Go scheduler of a simulated Node. It runs one
// goroutine at a time, and switches only when that one blocks in a call to the simulator.
type Environment interface {
	network
	Now() time.Time
	// Go runs f as a goroutine. An error from f stops the member.
	Go(f func() error)
	// Wait blocks until ready returns true. It returns ctx's error if ctx ends first, and
	// kv.ErrStopped if the member has stopped.
	Wait(ctx context.Context, ready func() bool) error
	// Sleep is like Wait, but waits for a duration.
	Sleep(ctx context.Context, d time.Duration) error
}

// Simulation is a Node that runs in an Environment. Its request handling, combining, append loop,
// apply loop and snapshots are those of production. The simulator calls Start and Tick instead of
// Run.
type Simulation struct {
	*Node
	timers timers
}

// Simulate is like New, but ignores Config.Transport.
func Simulate(cfg Config, env Environment) (*Simulation, error) {
	n, err := newNode(cfg, env)
	if err != nil {
		return nil, err
	}
	n.sim = env
	return &Simulation{Node: n}, nil
}

// Start starts the node's loops, which run until ctx ends.
func (s *Simulation) Start(ctx context.Context) {
	s.running, s.timers = ctx, s.newTimers()
	s.setLive(true)
	s.spawn(func() error { return s.appendLoop(ctx) })
	s.spawn(func() error { return s.applyLoop(ctx) })
	s.spawn(func() error { // the clock loop's duties other than ticking
		for s.sim.Wait(ctx, func() bool { return len(s.failed)+len(s.steps.wake) > 0 }) == nil {
			if len(s.failed) > 0 {
				return <-s.failed
			}
			<-s.steps.wake
			s.combine()
		}
		return nil
	})
}

// Tick does what the clock loop does once per Config.TickInterval.
func (s *Simulation) Tick() {
	s.tick(s.now(), &s.timers)
	s.combine()
}

// Handler returns the receiver of the other members' messages.
func (s *Simulation) Handler() transport.Handler { return handler{s.Node} }

// Step queues f as a step.
func (s *Simulation) Step(f func(*Core)) { s.queueStep(func(c *Core) error { f(c); return nil }) }

// Restoring reports whether raft has accepted a snapshot that is not yet in the state machine.
func (s *Simulation) Restoring() bool { return s.core.Restoring() }

// Stall acts as a combiner that is descheduled while it holds the lock, until resume is called.
// Steps queue up meanwhile, as they do under contention in production. It must not be called again
// before resume.
func (s *Simulation) Stall() (resume func()) {
	s.combiner.Lock()
	return func() {
		s.combiner.Unlock()
		s.combine()
	}
}

// Stop fails the pending requests, as Run does when it returns.
func (s *Simulation) Stop() {
	s.writes.stop()
	s.reads.stop()
}
