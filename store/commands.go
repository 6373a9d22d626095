package store

import (
	"maps"
	"slices"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/store/command"
	"github.com/xebec-io/xebec/store/lease"
)

// apply applies one command. An error is fatal. A rejection is reported in the result.
func (s *Store) apply(c *command.Command) (Result, error) {
	switch {
	case c.Txn != nil:
		return s.txn(c.Txn)
	case c.Compact != nil:
		return Result{Err: s.compact(*c.Compact)}, nil
	case c.LeaseGrant != nil:
		return s.grant(*c.LeaseGrant)
	case c.LeaseRevoke != nil:
		return s.revoke(*c.LeaseRevoke)
	case c.LeaseCheckpoint != nil:
		return Result{}, s.checkpoint(c.LeaseCheckpoint)
	case c.Copy != nil:
		return s.copy(c.Copy)
	default:
		return Result{}, s.setRecords(c.Records)
	}
}

// compact advances the floor. commit then wakes the sweeper.
func (s *Store) compact(rev kv.Revision) error {
	w := &s.writer
	switch {
	case rev <= w.floor:
		return kv.ErrCompacted
	case rev > w.revision:
		return kv.ErrFutureRevision
	}
	w.floor = rev
	return nil
}

func (s *Store) grant(g command.LeaseGrant) (Result, error) {
	leases := s.leases.Load()
	if g.ID == 0 {
		return Result{Err: kv.ErrLeaseNotFound}, nil
	}
	if leases.Has(g.ID) {
		return Result{Err: kv.ErrLeaseExists}, nil
	}
	l := lease.Lease{ID: g.ID, TTL: max(g.TTL, 1)}
	return Result{Lease: l}, s.putLease(l)
}

func (s *Store) putLease(l lease.Lease) error {
	s.leases.Load().Put(l)
	key := leaseKey(l.ID)
	return s.writer.batch.Set(key, sealNumbers(key, uint64(l.ID), uint64(l.TTL), uint64(l.Remaining)), nil)
}

// revoke removes a lease and deletes its keys in key order, all in one revision.
func (s *Store) revoke(id kv.LeaseID) (Result, error) {
	leases := s.leases.Load()
	l, ok := leases.Get(id)
	if !ok {
		return Result{Err: kv.ErrLeaseNotFound}, nil
	}
	t := s.newTransaction()
	for _, key := range l.Keys {
		if v := s.writer.tree.Peek().Get([]byte(key), t.main); v != nil {
			if err := t.delete(v); err != nil {
				return Result{}, err
			}
		}
	}
	t.end()
	leases.Delete(id)
	return Result{}, s.writer.batch.Delete(leaseKey(id), nil)
}

func (s *Store) checkpoint(checkpoints []command.LeaseCheckpoint) error {
	leases := s.leases.Load()
	for _, c := range checkpoints {
		l, ok := leases.Get(c.ID)
		if !ok {
			continue // revoked in the meantime
		}
		l.Remaining = c.Remaining
		if err := s.putLease(l); err != nil {
			return err
		}
	}
	return nil
}

func (s *Store) setRecords(records map[string][]byte) error {
	w := &s.writer
	if w.records == nil {
		w.records = maps.Clone(*s.records.Load())
	}
	for _, name := range slices.Sorted(maps.Keys(records)) {
		key, value := append([]byte{prefixRecord}, name...), records[name]
		if name == RecordIncomplete {
			w.incomplete = value != nil
		}
		if value == nil {
			delete(w.records, name)
			if err := w.batch.Delete(key, nil); err != nil {
				return err
			}
			continue
		}
		w.records[name] = append([]byte{}, value...)
		if err := w.batch.Set(key, seal(key, append(make([]byte, checksumSize), value...)), nil); err != nil {
			return err
		}
	}
	return nil
}
