package raftnode

import (
	"sync"
	"sync/atomic"
)

// steps is the FIFO queue of inputs to the Core: the publication list of flat combining. Like
// queue, it is bounded by its producers.
//
// A step is in one of three urgency classes, which decides which goroutine runs the next combining
// pass. A pass always runs every queued step.
//
//   - Urgent: the goroutine that queued the step should combine now.
//   - Deferred: the Core could only add the step to a pending batch. This applies to a
//     proposal while the log is being written, and to a read while the maximum number of ReadIndex
//     requests is in flight. The step runs at the latest in the pass that ends that condition.
//   - Left to the append loop (proposed): a proposal on a leader whose log is idle. The append loop
//     must be woken for it anyway, so that loop combines. Proposals that arrive while it wakes up
//     share the same write.
type steps struct {
	urgent   atomic.Bool
	proposed atomic.Bool   // the append loop should combine
	wake     chan struct{} // holds a token if the clock loop should combine

	mu      sync.Mutex // guards the rest
	waiting []func(*Core) error
	spare   []func(*Core) error // an empty slice, kept for reuse
	deferred
}

// deferred records which kinds of steps can be deferred.
type deferred struct {
	writes  bool // proposals are waiting for the log or for the leader
	reads   bool // reads are waiting for the leader
	leading bool // this member is the leader; see steps.proposed
}

func newSteps() *steps { return &steps{wake: make(chan struct{}, 1)} }

// put queues an urgent step.
func (s *steps) put(step func(*Core) error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.waiting = append(s.waiting, step)
	s.urgent.Store(true)
}

// putWrite queues a proposal.
func (s *steps) putWrite(step func(*Core) error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.waiting = append(s.waiting, step)
	switch {
	case s.writes:
	case s.leading:
		s.proposed.Store(true)
	default:
		s.urgent.Store(true)
	}
}

// putRead queues a linearizable read.
func (s *steps) putRead(step func(*Core) error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.waiting = append(s.waiting, step)
	if !s.reads {
		s.urgent.Store(true)
	}
}

// setDeferred sets which steps can be deferred from now on. Queued steps become urgent if a reason to
// defer them has ended.
func (s *steps) setDeferred(p deferred) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.waiting) > 0 && (s.writes && !p.writes || s.reads && !p.reads || s.leading && !p.leading) {
		s.urgent.Store(true)
	}
	s.deferred = p
}

func (s *steps) hasUrgent() bool { return s.urgent.Load() }

func (s *steps) notify() {
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// take removes and returns all queued steps. The caller passes the slice to reuse afterwards.
func (s *steps) take() []func(*Core) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.urgent.Store(false)
	s.proposed.Store(false)
	taken := s.waiting
	s.waiting, s.spare = s.spare, nil
	return taken
}

// maxSpareSteps is the largest capacity of a slice that is kept for reuse.
const maxSpareSteps = 1024

func (s *steps) reuse(taken []func(*Core) error) {
	if cap(taken) > maxSpareSteps {
		return
	}
	clear(taken)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.spare = taken[:0]
}
