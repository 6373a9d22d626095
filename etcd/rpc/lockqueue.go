package rpc

import (
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/etcd"
)

// Locks and elections are queues of keys. A client that wants the name "n" creates the key
// "n/LEASE", where LEASE is its lease ID in hexadecimal. The oldest key holds the name, and each of
// the others waits for those before it to be deleted, explicitly or with their lease. etcd's client
// library (clientv3/concurrency) uses the same scheme, so its users and the users of these services
// share one queue.

// The client library's error texts, which etcd returns unchanged.
var (
	errSessionExpired = errors.New("mutex: session is expired")
	errNotLeader      = errors.New("election: not leader")
	errNoLeader       = errors.New("election: no leader")
	errNoLeaderKey    = errors.New(`"leader" field must be provided`)
)

// sessionTTL is the TTL in seconds of the lease that is granted if the client provides none.
const sessionTTL = 60

// claim is one waiter's key in a lock or election queue.
type claim struct {
	member  *etcd.Member
	queue   kv.Span
	key     []byte
	lease   kv.LeaseID
	created kv.Revision // the key's create revision, which is its position in the queue
}

func queueOf(name []byte) kv.Span { return kv.Prefix(append(name[:len(name):len(name)], '/')) }

// enter appends a key to the queue, or finds the lease's existing key. value is what observers of
// an election see.
func enter(ctx context.Context, m *etcd.Member, name []byte, lease kv.LeaseID, value []byte) (*claim, error) {
	if lease == 0 {
		var err error
		if lease, _, err = m.GrantLease(ctx, 0, sessionTTL); err != nil {
			return nil, err
		}
	}
	c := &claim{member: m, queue: queueOf(name), lease: lease}
	c.key = strconv.AppendInt(c.queue.Key[:len(c.queue.Key):len(c.queue.Key)], int64(lease), 16)
	resp, err := m.Txn(ctx, &kv.TxnRequest{
		If:   []kv.Compare{{Span: kv.Span{Key: c.key}, Target: kv.CompareCreate}},
		Then: []kv.Op{{Put: &kv.PutRequest{Key: c.key, Value: value, Lease: lease}}},
		Else: []kv.Op{{Range: &kv.RangeRequest{Span: kv.Span{Key: c.key}}}},
	})
	if err != nil {
		return nil, err
	}
	c.created = resp.Revision
	if !resp.Succeeded {
		present := resp.Responses[0].Range.KVs[0]
		c.created = present.CreateRevision
		if string(present.Value) != string(value) {
			_, err = c.proclaim(ctx, value)
		}
	}
	return c, err
}

// wait blocks until the claim is first in the queue. On an error, including cancellation, it
// deletes the claim.
func (c *claim) wait(ctx context.Context) error {
	for {
		// A serializable read is enough: this member has applied the claim, and so all earlier
		// ones.
		ahead, err := c.member.Range(ctx, &kv.RangeRequest{
			Span: c.queue, MaxCreateRevision: c.created - 1, SortTarget: kv.SortByCreate, SortOrder: kv.SortDescend,
			Limit: 1, KeysOnly: true, Serializable: true,
		})
		if err == nil && len(ahead.KVs) == 0 {
			return nil
		}
		if err == nil {
			err = follow(ctx, c.member, kv.Span{Key: ahead.KVs[0].Key}, ahead.Revision, func(e *kv.Event, _ kv.Revision) (bool, error) {
				return e.Type == kv.EventDelete, nil
			})
		}
		if err != nil {
			_, leaveErr := c.leave(context.WithoutCancel(ctx))
			return errors.Join(err, leaveErr)
		}
	}
}

// holds returns the store's revision, or an error if the claim's key is gone, as when its lease has
// expired.
func (c *claim) holds(ctx context.Context) (kv.Revision, error) {
	resp, err := c.member.Range(ctx, &kv.RangeRequest{Span: kv.Span{Key: c.key}, KeysOnly: true})
	if err == nil && len(resp.KVs) == 0 {
		return 0, errSessionExpired
	}
	if err != nil {
		return 0, err
	}
	return resp.Revision, nil
}

// proclaim updates the value, if the claim's key still exists.
func (c *claim) proclaim(ctx context.Context, value []byte) (kv.Revision, error) {
	resp, err := c.ifKeyExists(ctx, kv.Op{Put: &kv.PutRequest{Key: c.key, Value: value, Lease: c.lease}})
	if err != nil {
		return 0, err
	}
	if !resp.Succeeded {
		return 0, errNotLeader
	}
	return resp.Revision, nil
}

// leave deletes the claim's key. It is not an error if the key is already gone.
func (c *claim) leave(ctx context.Context) (kv.Revision, error) {
	resp, err := c.ifKeyExists(ctx, kv.Op{Delete: &kv.DeleteRequest{Span: kv.Span{Key: c.key}}})
	if err != nil {
		return 0, fmt.Errorf("leave the queue: %w", err)
	}
	return resp.Revision, nil
}

func (c *claim) ifKeyExists(ctx context.Context, op kv.Op) (*kv.TxnResponse, error) {
	return c.member.Txn(ctx, &kv.TxnRequest{
		If:   []kv.Compare{{Span: kv.Span{Key: c.key}, Target: kv.CompareCreate, Number: int64(c.created)}},
		Then: []kv.Op{op},
	})
}

// holder returns the first key of a queue, or errNoLeader, and the revision of the read.
func holder(ctx context.Context, m *etcd.Member, queue kv.Span) (*kv.KeyValue, kv.Revision, error) {
	resp, err := m.Range(ctx, &kv.RangeRequest{Span: queue, SortTarget: kv.SortByCreate, SortOrder: kv.SortAscend, Limit: 1})
	if err != nil {
		return nil, 0, err
	}
	if len(resp.KVs) == 0 {
		return nil, resp.Revision, errNoLeader
	}
	return &resp.KVs[0], resp.Revision, nil
}

// observe reports each holder of a queue and each of its values, in order, until ctx is done or
// report fails.
func observe(ctx context.Context, m *etcd.Member, queue kv.Span, report func(*kv.KeyValue, kv.Revision) error) error {
	for {
		first, revision, err := holder(ctx, m, queue)
		if errors.Is(err, errNoLeader) {
			// The queue is empty, so the next key that is created holds the name.
			err = follow(ctx, m, queue, revision, func(e *kv.Event, _ kv.Revision) (bool, error) {
				if e.Type == kv.EventPut {
					first, revision = &e.KV, e.KV.ModRevision
				}
				return e.Type == kv.EventPut, nil
			})
		}
		if err != nil {
			return err
		}
		if err := report(first, revision); err != nil {
			return err
		}
		err = follow(ctx, m, kv.Span{Key: first.Key}, revision, func(e *kv.Event, at kv.Revision) (bool, error) {
			if e.Type == kv.EventDelete {
				return true, nil
			}
			return false, report(&e.KV, at)
		})
		if err != nil {
			return err
		}
	}
}

// follow passes a span's events after a revision to see, until see returns true or an error, or ctx
// is done.
func follow(ctx context.Context, m *etcd.Member, span kv.Span, after kv.Revision, see func(*kv.Event, kv.Revision) (bool, error)) error {
	w, err := m.Watch(ctx, kv.WatchRequest{Span: span, Start: after + 1})
	if err != nil {
		return err
	}
	defer w.Close()
	for {
		resp, err := w.Next(ctx)
		if err != nil {
			return err
		}
		for i := range resp.Events {
			if done, err := see(&resp.Events[i], resp.Revision); done || err != nil {
				return err
			}
		}
	}
}
