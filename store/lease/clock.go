package lease

import (
	"container/heap"
	"time"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/store/command"
)

// Defaults for a Clock, the same as etcd's.
const (
	DefaultCheckpointInterval = 5 * time.Minute
	DefaultRetryInterval      = 3 * time.Second
)

// Clock tells the leader which leases have expired. It has no goroutine, and its only source of
// time is the `now` argument, which must not go backward. It is not safe for concurrent use.
//
// Promote starts it when a member becomes the leader, and Demote empties it. In between, its owner
// reports every applied lease command (Grant, Revoke, Checkpoint) and every keepalive (Renew), and
// proposes what Due returns.
type Clock struct {
	// CheckpointInterval is how often a long lease's remaining TTL is recorded for the next leader.
	CheckpointInterval time.Duration
	// RetryInterval is the delay before an expired lease that was not revoked is reported again.
	RetryInterval time.Duration

	leases map[kv.LeaseID]*timer
	next   timers
}

// Due is what the leader has to propose now.
type Due struct {
	Expired     []kv.LeaseID // revoke these
	Checkpoints []command.LeaseCheckpoint
}

// NewClock returns a clock with the default intervals and no leases.
func NewClock() *Clock {
	return &Clock{
		CheckpointInterval: DefaultCheckpointInterval,
		RetryInterval:      DefaultRetryInterval,
		leases:             map[kv.LeaseID]*timer{},
	}
}

// Promote starts the timers of all leases. Each gets its remaining TTL from its last checkpoint,
// plus extend to cover the time without a leader, when clients could not renew.
func (c *Clock) Promote(now time.Time, extend time.Duration, leases []Lease) {
	c.Demote()
	for _, l := range leases {
		left := l.Remaining
		if left <= 0 {
			left = l.TTL
		}
		c.add(l, now, seconds(left)+extend)
	}
}

// Demote drops all timers, because another member is now the leader.
func (c *Clock) Demote() {
	clear(c.leases)
	c.next = nil
}

// Grant starts the timer of a new lease.
func (c *Clock) Grant(l Lease, now time.Time) {
	if _, exists := c.leases[l.ID]; !exists {
		c.add(l, now, seconds(l.TTL))
	}
}

func (c *Clock) add(l Lease, now time.Time, left time.Duration) {
	t := &timer{id: l.ID, ttl: l.TTL, recorded: l.Remaining, expiry: now.Add(left)}
	c.leases[l.ID] = t
	t.wake = c.wake(t, now)
	heap.Push(&c.next, t)
}

// Revoke stops the timer of a revoked lease.
func (c *Clock) Revoke(id kv.LeaseID) {
	if t := c.leases[id]; t != nil {
		heap.Remove(&c.next, t.position)
		delete(c.leases, id)
	}
}

// Checkpoint notes that a checkpoint was applied.
func (c *Clock) Checkpoint(cp command.LeaseCheckpoint) {
	if t := c.leases[cp.ID]; t != nil {
		t.recorded = cp.Remaining
	}
}

// Renew resets a lease to its full TTL and returns the TTL in seconds. An expired lease cannot be
// renewed, because it is being revoked.
//
// If recorded is true, the replicated state has a shorter remaining TTL. A checkpoint with
// Remaining 0 must then be applied before the client gets its response, or the next leader would
// expire the lease too early.
func (c *Clock) Renew(id kv.LeaseID, now time.Time) (ttl int64, recorded bool, err error) {
	t := c.leases[id]
	if t == nil || !t.expiry.After(now) {
		return 0, false, kv.ErrLeaseNotFound
	}
	t.expiry = now.Add(seconds(t.ttl))
	t.wake = c.wake(t, now)
	heap.Fix(&c.next, t.position)
	return t.ttl, t.recorded > 0, nil
}

// Remaining returns a lease's remaining time. It is negative if the lease has expired but is not
// yet revoked.
func (c *Clock) Remaining(id kv.LeaseID, now time.Time) (time.Duration, bool) {
	t := c.leases[id]
	if t == nil {
		return 0, false
	}
	return t.expiry.Sub(now), true
}

// Due returns at most limit expiries and checkpoints to propose. If it returns that many, more may
// be due.
func (c *Clock) Due(now time.Time, limit int) Due {
	var due Due
	for range limit {
		if len(c.next) == 0 || c.next[0].wake.After(now) {
			break
		}
		t := c.next[0]
		if t.expiry.After(now) {
			left := int64((t.expiry.Sub(now) + time.Second - 1) / time.Second)
			due.Checkpoints = append(due.Checkpoints, command.LeaseCheckpoint{ID: t.id, Remaining: left})
			t.recorded = left // already now: a renewal may come before it is applied, and must be recorded after it
			t.wake = c.wake(t, now)
		} else {
			due.Expired = append(due.Expired, t.id)
			t.wake = now.Add(c.RetryInterval)
		}
		heap.Fix(&c.next, 0)
	}
	return due
}

// Next returns the time at which Due will next return something, barring other changes.
func (c *Clock) Next() (time.Time, bool) {
	if len(c.next) == 0 {
		return time.Time{}, false
	}
	return c.next[0].wake, true
}

// wake returns when the lease is next due: at its expiry, or earlier for a checkpoint.
func (c *Clock) wake(t *timer, now time.Time) time.Time {
	if t.expiry.Sub(now) > c.CheckpointInterval {
		return now.Add(c.CheckpointInterval)
	}
	return t.expiry
}

// maxSeconds keeps a TTL within the range of time.Duration (292 years), with room for an extension.
const maxSeconds = 9_000_000_000

func seconds(n int64) time.Duration { return time.Duration(min(n, maxSeconds)) * time.Second }

type timer struct {
	id       kv.LeaseID
	ttl      int64
	recorded int64 // the checkpointed remaining seconds; 0: the full TTL
	expiry   time.Time
	wake     time.Time
	position int // in the heap
}

// timers is a heap ordered by wake and then by ID, so that results are deterministic.
type timers []*timer

func (h timers) Len() int { return len(h) }
func (h timers) Less(i, j int) bool {
	if order := h[i].wake.Compare(h[j].wake); order != 0 {
		return order < 0
	}
	return h[i].id < h[j].id
}
func (h timers) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].position, h[j].position = i, j
}
func (h *timers) Push(x any) {
	t := x.(*timer)
	t.position = len(*h)
	*h = append(*h, t)
}
func (h *timers) Pop() any {
	last := len(*h) - 1
	t := (*h)[last]
	(*h)[last] = nil
	*h = (*h)[:last]
	return t
}
