// Package expiry decides on the leader when leases expire.
package expiry

import (
	"errors"
	"sync"
	"time"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/store"
	"github.com/xebec-io/xebec/store/command"
	"github.com/xebec-io/xebec/store/lease"
)

// maxDue bounds the result of Due. The rest waits for the next call.
const maxDue = 1000

var errStopped = errors.New("the lease clock runs only on the leader")

// Tracker tracks lease expiry. Only the leader runs the clock for the leases in the replicated
// state. On other members the clock is empty.
//
// A leader may have been deposed without knowing it, and its clock is then meaningless. So it
// revokes leases with proposals that are valid only in its own term, and a renewal succeeds only
// after a quorum has confirmed that the term was still current.
type Tracker struct {
	store *store.Store
	now   func() time.Time

	mu    sync.Mutex // guards the rest; the apply loop takes it, so never block while holding it
	clock *lease.Clock
	term  uint64 // the leader term that the clock belongs to; 0 if not the leader
}

// New returns the tracker of a member that is not the leader yet.
func New(s *store.Store, now func() time.Time) *Tracker {
	return &Tracker{store: s, now: now, clock: lease.NewClock()}
}

// Applied updates the clock with the lease commands of an applied entry.
func (t *Tracker) Applied(commands [][]byte, results []store.Result) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.term == 0 {
		return
	}
	for i := range results {
		if results[i].Txn != nil || results[i].Err != nil {
			continue
		}
		c, err := command.Decode(commands[i])
		if err != nil {
			continue // the store would have failed
		}
		switch {
		case c.LeaseGrant != nil:
			t.clock.Grant(results[i].Lease, t.now())
		case c.LeaseRevoke != nil:
			t.clock.Revoke(*c.LeaseRevoke)
		}
		for _, cp := range c.LeaseCheckpoint {
			t.clock.Checkpoint(cp)
		}
	}
}

// Term returns the term for which the clock is running, or 0.
func (t *Tracker) Term() uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.term
}

// Promote starts the clock for a term in which this member leads. All leases are extended by extend.
func (t *Tracker) Promote(term uint64, extend time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	// Entries applied from now on reach the clock through Applied. Granting a lease twice is
	// harmless.
	t.term = term
	t.clock.Promote(t.now(), extend, t.store.Leases())
}

// Demote stops the clock.
func (t *Tracker) Demote() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.term = 0
	t.clock.Demote()
}

// Due returns the expiries and checkpoints to propose, and the only term in which they are valid.
func (t *Tracker) Due() (term uint64, due lease.Due) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.term == 0 {
		return 0, lease.Due{}
	}
	return t.term, t.clock.Due(t.now(), maxDue)
}

// Renewal is the result of renewing a lease on the leader's clock.
type Renewal struct {
	TTL      int64
	Term     uint64 // leadership in this term must be confirmed afterwards
	Recorded bool   // a checkpoint with a shorter remaining TTL must be cleared first
}

// Renew resets a lease to its full TTL. If this member is not the leader, the result's Term is 0.
func (t *Tracker) Renew(id kv.LeaseID) (r Renewal, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if r.Term = t.term; r.Term == 0 {
		return r, errStopped
	}
	r.TTL, r.Recorded, err = t.clock.Renew(id, t.now())
	return r, err
}

// Remaining returns the time that a lease has left, and the term as Renew does.
func (t *Tracker) Remaining(id kv.LeaseID) (left time.Duration, term uint64, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.term == 0 {
		return 0, 0, errStopped
	}
	left, ok := t.clock.Remaining(id, t.now())
	if !ok {
		return 0, t.term, kv.ErrLeaseNotFound
	}
	return left, t.term, nil
}

// SetCheckpointInterval changes how often remaining TTLs are due for a checkpoint.
func (t *Tracker) SetCheckpointInterval(d time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.clock.CheckpointInterval = d
}
