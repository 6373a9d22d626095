package sim

import (
	"errors"
	"time"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/store/lease"
)

// The functions in this file serve a request as the member's gRPC server does: on the asynchronous
// fast path if the client is anonymous, and otherwise through the blocking method. Some anonymous
// requests also use the blocking method, as those of the API server and of grpc-go do.

func (p *process) fastPath(user string) bool {
	return user == "" && !p.sim.AuthEnabled() && p.w.rnd.IntN(4) > 0
}

// callback receives the result of an asynchronous call, for a task that waits for it.
type callback[T any] struct {
	p     *process
	calls int
	value T
	err   error
}

func (c *callback[T]) done(value T, err error) {
	if c.calls++; c.calls > 1 {
		c.p.w.fail("%v completed a request twice: with %v, and then with %v", c.p, c.err, err)
	}
	c.value, c.err = value, err
}

// wait flushes the request and returns its result. The member must enforce the timeout itself.
func (c *callback[T]) wait(timeout time.Duration) (T, error) {
	p := c.p
	p.w.report.Async++
	p.later(p.w.exponential(schedulingDelay), p.sim.Flush) // other requests may share the flush
	completed := func() bool { return c.calls > 0 }
	// The process may be paused when the first wait ends, so the second gives it time to tick.
	for _, d := range []time.Duration{timeout, 10 * time.Second} {
		ctx, _ := p.clock.WithTimeout(p.context(), d)
		if err := p.w.running.wait(ctx, completed); err == nil {
			return c.value, c.err
		} else if errors.Is(err, kv.ErrStopped) {
			return c.value, err
		}
	}
	p.w.fail("%v never completed a request with a timeout of %v", p, timeout)
	return c.value, errGaveUp
}

func (p *process) txn(user string, r *kv.TxnRequest) (*kv.TxnResponse, error) {
	c, timeout := callback[*kv.TxnResponse]{p: p}, p.w.clientTimeout()
	if p.fastPath(user) && p.sim.Submit(r, timeout, c.done) {
		return c.wait(timeout)
	}
	ctx, _ := p.clock.WithTimeout(p.as(user), timeout)
	return p.sim.Txn(ctx, r)
}

func (p *process) get(user string, r *kv.RangeRequest) (*kv.RangeResponse, error) {
	c, timeout := callback[*kv.RangeResponse]{p: p}, p.w.clientTimeout()
	if p.fastPath(user) {
		if response, ok := p.sim.TryRange(r); ok {
			return response, nil
		}
		if !r.Serializable {
			p.sim.RangeAsync(r, timeout, c.done)
			return c.wait(timeout)
		}
	}
	ctx, _ := p.clock.WithTimeout(p.as(user), timeout)
	return p.sim.Range(ctx, r)
}

// grantLease returns the granted TTL. Where there are users, the lease holders are not anonymous.
func (p *process) grantLease(id kv.LeaseID, ttl int64) (int64, error) {
	c, timeout := callback[int64]{p: p}, p.w.clientTimeout()
	done := func(l lease.Lease, _ kv.Revision, err error) { c.done(l.TTL, err) }
	if !p.w.profile.users && p.fastPath("") && p.sim.SubmitGrant(id, ttl, timeout, done) {
		return c.wait(timeout)
	}
	_, ttl, err := p.sim.GrantLease(p.context(), id, ttl)
	return ttl, err
}

func (p *process) renewLease(id kv.LeaseID) (int64, error) {
	c := callback[int64]{p: p}
	number := p.renewalsQueued + 1
	done := func(ttl int64, err error) {
		if p.renewalsDone++; p.renewalsDone != number && p.run == p {
			p.w.fail("%v completed renewal %d in place of renewal %d", p, number, p.renewalsDone)
		}
		c.done(ttl, err)
	}
	if !p.w.profile.users && p.fastPath("") && p.sim.Renew(id, done) {
		p.renewalsQueued++
		return c.wait(requestTimeout)
	}
	return p.sim.RenewLease(p.context(), id)
}

func (p *process) revokeLease(id kv.LeaseID) error {
	if p.w.profile.users || !p.fastPath("") {
		return p.sim.RevokeLease(p.context(), id)
	}
	c, timeout := callback[kv.Revision]{p: p}, p.w.clientTimeout()
	p.sim.SubmitRevoke(id, timeout, c.done)
	_, err := c.wait(timeout)
	return err
}
