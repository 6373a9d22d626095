package etcd

import (
	"context"
	"encoding/binary"
	"errors"
	"sync"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/etcd/auth"
	"github.com/xebec-io/xebec/etcd/internal/expiry"
	"github.com/xebec-io/xebec/internal/wait"
	"github.com/xebec-io/xebec/store/command"
)

// Only the leader can renew a lease, and it must confirm its leadership with a quorum to do so.
// Asynchronous renewals are therefore batched: one RPC to the leader, and one quorum round, covers
// all renewals that arrived at a member while its previous RPC was in flight.

const (
	// maxRenewals bounds the queue of asynchronous renewals.
	maxRenewals = 10_000
	// maxRenewed bounds the renewals in one RPC.
	maxRenewed = 1000
)

// RenewLease resets a lease to its full TTL and returns the TTL.
func (m *Member) RenewLease(ctx context.Context, id kv.LeaseID) (int64, error) {
	if err := m.Permit(ctx, &auth.Operation{Call: auth.RenewLease, Leases: []kv.LeaseID{id}}); err != nil {
		return 0, err
	}
	if ttl, ok := m.TryRenew(id); ok {
		return ttl, nil
	}
	ttls, err := m.renew(ctx, []kv.LeaseID{id})
	if err != nil {
		return 0, err
	}
	if ttls[0] == 0 {
		return 0, kv.ErrLeaseNotFound
	}
	return ttls[0], nil
}

// renew renews leases on the leader and returns their TTLs, with 0 for those that do not exist.
func (m *Member) renew(ctx context.Context, ids []kv.LeaseID) ([]int64, error) {
	question := make([]byte, 0, 8*len(ids))
	for _, id := range ids {
		question = binary.BigEndian.AppendUint64(question, uint64(id))
	}
	answer, err := m.callLeader(ctx, callRenew, question)
	if err != nil {
		return nil, err
	}
	if len(answer) != len(question) {
		return nil, errors.New("the leader's response is malformed")
	}
	ttls := make([]int64, len(ids))
	for i := range ttls {
		ttls[i] = int64(binary.BigEndian.Uint64(answer[8*i:]))
	}
	return ttls, nil
}

// answerRenew serves callRenew on the leader.
func (m *Member) answerRenew(ctx context.Context, question []byte) ([]byte, error) {
	if len(question) == 0 || len(question)%8 != 0 {
		return nil, errMalformedCall
	}
	if m.alarms.Load().readOnly {
		return nil, ErrReadOnly
	}
	renewed := make([]expiry.Renewal, len(question)/8)
	id := func(i int) kv.LeaseID { return kv.LeaseID(binary.BigEndian.Uint64(question[8*i:])) }
	missing := false
	for i := range renewed {
		var err error
		renewed[i], err = m.leases.Renew(id(i))
		missing = missing || errors.Is(err, kv.ErrLeaseNotFound)
	}
	if missing { // a grant acknowledged by another member may not be applied here yet
		if err := m.Sync(ctx); err != nil {
			return nil, err
		}
		for i := range renewed {
			if renewed[i].TTL == 0 {
				renewed[i], _ = m.leases.Renew(id(i)) // loss of leadership shows in the term, checked below
			}
		}
	}
	term := renewed[0].Term
	for _, r := range renewed {
		if r.Term != term {
			return nil, ErrNotLeader // leadership was interrupted, even if it has been regained
		}
	}
	if err := m.confirmTerm(ctx, term); err != nil {
		return nil, err
	}
	answer := make([]byte, 0, len(question))
	var clear []command.LeaseCheckpoint
	for i, r := range renewed {
		if r.Recorded {
			clear = append(clear, command.LeaseCheckpoint{ID: id(i)})
		}
		if r.TTL > 0 {
			m.metrics.renewed.Inc()
		}
		answer = binary.BigEndian.AppendUint64(answer, uint64(r.TTL))
	}
	if len(clear) > 0 {
		if err := m.node.ProposeInTerm(ctx, term, [][]byte{(&command.Command{LeaseCheckpoint: clear}).Append(nil)}); err != nil {
			return nil, err
		}
	}
	return answer, nil
}

// renewals is the queue of asynchronous renewals; see Member.Renew.
type renewals struct {
	wake   chan struct{} // holds a token if the queue may be non-empty
	queued chan struct{} // the same, for the goroutine that starts overtaking batches

	mu      sync.Mutex // guards the next three
	waiting []queuedRenewal
	stopped bool
	taken   uint64 // the number of batches that have been taken

	// Batches may overlap, but the responses on a keep-alive stream must follow the order of the
	// requests. completing is held while callbacks run, and guards the fields below it.
	completing sync.Mutex
	completed  uint64            // the number of batches whose callbacks have run
	early      map[uint64]func() // the callbacks of batches that wait for an earlier one
}

type queuedRenewal struct {
	id   kv.LeaseID
	done func(ttl int64, err error)
}

func (r *renewals) add(p queuedRenewal) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.stopped || len(r.waiting) >= maxRenewals {
		return false
	}
	r.waiting = append(r.waiting, p)
	r.notify()
	return true
}

func (r *renewals) notify() {
	for _, c := range [...]chan struct{}{r.wake, r.queued} {
		select {
		case c <- struct{}{}:
		default:
		}
	}
}

func (r *renewals) pending() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.waiting) > 0
}

// take removes and returns the batch for the next RPC. Unless it is empty, the caller must pass its
// number to complete.
func (r *renewals) take() (_ []queuedRenewal, number uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	n := min(len(r.waiting), maxRenewed)
	taken := r.waiting[:n:n]
	if r.waiting = r.waiting[n:]; len(r.waiting) > 0 {
		r.notify()
	} else {
		r.waiting = nil
	}
	if n > 0 {
		r.taken++
	}
	return taken, r.taken
}

// complete passes a batch's callbacks to run once those of all earlier batches have run.
func (r *renewals) complete(number uint64, callbacks func(), run func(func())) {
	r.completing.Lock()
	defer r.completing.Unlock()
	if number != r.completed+1 {
		if r.early == nil {
			r.early = map[uint64]func(){}
		}
		r.early[number] = callbacks
		return
	}
	for ; callbacks != nil; callbacks = r.early[r.completed+1] {
		run(callbacks)
		r.completed++
		delete(r.early, r.completed)
	}
}

// stop fails the queued renewals and rejects new ones.
func (r *renewals) stop() {
	r.mu.Lock()
	r.stopped = true
	waiting := r.waiting
	r.waiting = nil
	r.mu.Unlock()
	for _, p := range waiting {
		p.done(0, kv.ErrStopped)
	}
}

// renewLoop sends the renewals that Renew has queued to the leader, one batch at a time.
//
// On a slow link, a lease could expire while its renewal waits for the batch ahead. Once per
// leaseCheck, the queued renewals are therefore sent without waiting. The request timeout bounds
// the number of such batches in flight.
func (m *Member) renewLoop(ctx context.Context) error {
	defer m.renewals.stop()
	var overtaking sync.WaitGroup
	defer overtaking.Wait()
	overtaking.Go(func() {
		for {
			select {
			case <-ctx.Done():
				return
			case <-m.renewals.queued:
			}
			if wait.For(ctx, leaseCheck) && m.renewals.pending() {
				overtaking.Go(func() { m.renewBatch(ctx) })
			}
		}
	})
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-m.renewals.wake:
		}
		m.renewBatch(ctx)
	}
}

// renewBatch renews the next batch in the queue, if there is one.
func (m *Member) renewBatch(ctx context.Context) {
	waiting, number := m.renewals.take()
	if len(waiting) == 0 {
		return
	}
	ids := make([]kv.LeaseID, len(waiting))
	for i := range waiting {
		ids[i] = waiting[i].id
	}
	ttls, err := m.renew(ctx, ids)
	m.renewals.complete(number, func() {
		for i, p := range waiting {
			switch {
			case err != nil:
				p.done(0, err)
			case ttls[i] == 0:
				p.done(0, kv.ErrLeaseNotFound)
			default:
				p.done(ttls[i], nil)
			}
		}
	}, m.batchResponses)
}
