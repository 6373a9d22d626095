package store

import (
	"errors"
	"iter"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/store/command"
	"github.com/xebec-io/xebec/store/index"
	"github.com/xebec-io/xebec/store/lease"
)

// RecordIncomplete names a system record that exists while a compacted history is being copied in.
// The revisions on the way are states that the other store never had, so reads and watches fail
// with ErrIncomplete. Compact them before the record is deleted.
const RecordIncomplete = "incomplete"

// ErrIncomplete means that RecordIncomplete exists.
var ErrIncomplete = errors.New("the store has not finished copying its source")

var errCopyOrder = errors.New("the copied changes do not continue the store's history")

// provisionalTTL is the TTL in seconds of a lease that a copied key names before its grant arrives.
const provisionalTTL = 60

func (s *Store) copy(c *command.Copy) (Result, error) {
	w, leases := &s.writer, s.leases.Load()
	changes, ok := s.changesOf(c)
	if !ok || c.After != w.revision || c.Revision < c.After || c.Revision == c.After && len(changes) > 0 || c.Compact > c.Revision {
		return Result{Err: errCopyOrder}, nil
	}
	for _, name := range c.Parts {
		if err := s.setRecords(map[string][]byte{name: nil}); err != nil {
			return Result{}, err
		}
	}
	for _, change := range changes {
		if err := s.copyChange(c.Revision, &change); err != nil {
			return Result{}, err
		}
	}
	w.skipped = w.skipped || c.Revision > c.After && (w.incomplete || len(changes) == 0)
	w.revision, w.floor = c.Revision, max(w.floor, c.Compact)
	for _, l := range c.Leases {
		var err error
		if l.TTL > 0 {
			err = s.putLease(lease.Lease{ID: l.ID, TTL: l.TTL})
		} else {
			leases.Delete(l.ID)
			err = w.batch.Delete(leaseKey(l.ID), nil)
		}
		if err != nil {
			return Result{}, err
		}
	}
	return Result{}, nil
}

// changesOf joins a command's changes with those of its parts, and reports whether they are in order.
func (s *Store) changesOf(c *command.Copy) (changes []command.Change, ok bool) {
	records := s.writer.records
	if records == nil {
		records = *s.records.Load()
	}
	for _, name := range c.Parts {
		part, err := command.Decode(records[name])
		if err != nil || part.Copy == nil || part.Copy.Revision != c.Revision {
			return nil, false
		}
		changes = append(changes, part.Copy.Changes...)
	}
	changes = append(changes, c.Changes...)
	for i := 1; i < len(changes); i++ {
		if changes[i].Sub <= changes[i-1].Sub {
			return nil, false
		}
	}
	return changes, true
}

func (s *Store) copyChange(revision kv.Revision, c *command.Change) error {
	n := record{key: c.Key}
	if c.Create != 0 {
		n.value, n.create, n.number, n.lease = c.Value, c.Create, c.Version, c.Lease
	}
	if n.lease != 0 && !s.leases.Load().Has(n.lease) {
		if err := s.putLease(lease.Lease{ID: n.lease, TTL: provisionalTTL}); err != nil {
			return err
		}
	}
	t := transaction{s: s, main: revision, sub: c.Sub}
	return t.write(&n, s.writer.tree.Peek().Get(c.Key, revision))
}

// Keys iterates over the current keys of a span in order, without their values. It does no disk I/O,
// and works on an incomplete store.
func (s *Store) Keys(span kv.Span) iter.Seq[*index.Version] {
	v := s.view.Load()
	return v.keys.All(span, v.revision)
}
