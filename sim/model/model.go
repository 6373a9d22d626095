// Package model is the reference model of the store. It keeps a full copy of the keys for every
// revision and shares no code with the store. The store's tests and the simulator compare against
// it.
package model

import (
	"bytes"
	"cmp"
	"maps"
	"slices"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/store/command"
	"github.com/xebec-io/xebec/store/lease"
)

// Model is the state after some commands. Use New to create one.
type Model struct {
	states []map[string]kv.KeyValue // by revision
	events [][]kv.Event             // by revision, with PrevKV
	floor  kv.Revision
	leases map[kv.LeaseID]bool
}

// Result is the result of one command. It is convertible to store.Result.
type Result struct {
	Revision kv.Revision
	Txn      *kv.TxnResponse
	Lease    lease.Lease
	Err      error
}

// New returns the model of an empty store.
func New() *Model {
	return &Model{states: []map[string]kv.KeyValue{{}, {}}, events: make([][]kv.Event, 2), leases: map[kv.LeaseID]bool{}}
}

// Revision returns the revision of the last change.
func (m *Model) Revision() kv.Revision { return kv.Revision(len(m.states) - 1) }

// Floor returns the compaction revision, the oldest that can be read.
func (m *Model) Floor() kv.Revision { return m.floor }

// Events returns the events of a revision, with their previous values.
func (m *Model) Events(rev kv.Revision) []kv.Event { return m.events[rev] }

// Keys returns the keys that existed at a revision. They must not be changed.
func (m *Model) Keys(rev kv.Revision) map[string]kv.KeyValue { return m.states[rev] }

// HasLease reports whether the lease exists.
func (m *Model) HasLease(id kv.LeaseID) bool { return m.leases[id] }

// Leases returns the number of leases.
func (m *Model) Leases() int { return len(m.leases) }

// Apply applies one command.
func (m *Model) Apply(c *command.Command) Result {
	result := Result{}
	switch {
	case c.Txn != nil:
		result.Txn, result.Err = m.txn(c.Txn)
	case c.Compact != nil:
		switch {
		case *c.Compact <= m.floor:
			result.Err = kv.ErrCompacted
		case *c.Compact > m.Revision():
			result.Err = kv.ErrFutureRevision
		default:
			m.floor = *c.Compact
		}
	case c.LeaseGrant != nil:
		if m.leases[c.LeaseGrant.ID] {
			result.Err = kv.ErrLeaseExists
			break
		}
		m.leases[c.LeaseGrant.ID] = true
		result.Lease = lease.Lease{ID: c.LeaseGrant.ID, TTL: max(c.LeaseGrant.TTL, 1)}
	case c.LeaseRevoke != nil:
		if !m.leases[*c.LeaseRevoke] {
			result.Err = kv.ErrLeaseNotFound
			break
		}
		delete(m.leases, *c.LeaseRevoke)
		d := m.begin()
		for _, k := range d.sorted(everything) {
			if k.Lease == *c.LeaseRevoke {
				d.change(kv.EventDelete, kv.KeyValue{Key: k.Key})
			}
		}
		d.end()
	}
	result.Revision = m.Revision()
	return result
}

// everything is the span of all keys.
var everything = kv.Span{End: []byte{0}}

// draft is the state of a transaction in progress.
type draft struct {
	m      *Model
	keys   map[string]kv.KeyValue
	events []kv.Event
}

func (m *Model) begin() *draft {
	return &draft{m: m, keys: maps.Clone(m.states[m.Revision()])}
}

func (d *draft) end() {
	if len(d.events) > 0 {
		d.m.states = append(d.m.states, d.keys)
		d.m.events = append(d.m.events, d.events)
	}
}

func (d *draft) sorted(s kv.Span) []kv.KeyValue { return sortedIn(d.keys, s) }

func sortedIn(keys map[string]kv.KeyValue, s kv.Span) (found []kv.KeyValue) {
	for _, name := range slices.Sorted(maps.Keys(keys)) {
		if s.Contains([]byte(name)) {
			found = append(found, keys[name])
		}
	}
	return found
}

func (d *draft) change(t kv.EventType, k kv.KeyValue) {
	event := kv.Event{Type: t, KV: k}
	event.KV.ModRevision = d.m.Revision() + 1
	if old, ok := d.keys[string(k.Key)]; ok {
		event.PrevKV = &old
	}
	if t == kv.EventPut {
		event.KV.CreateRevision, event.KV.Version = event.KV.ModRevision, 1
		if event.PrevKV != nil {
			event.KV.CreateRevision, event.KV.Version = event.PrevKV.CreateRevision, event.PrevKV.Version+1
		}
		d.keys[string(k.Key)] = event.KV
	} else {
		delete(d.keys, string(k.Key))
	}
	d.events = append(d.events, event)
}

func (m *Model) txn(t *kv.TxnRequest) (*kv.TxnResponse, error) {
	before := m.states[m.Revision()]
	if err := m.check(before, t); err != nil {
		return nil, err
	}
	d := m.begin()
	response := d.run(before, t)
	d.end()
	setRevision(response, m.Revision())
	return response, nil
}

func setRevision(response *kv.TxnResponse, rev kv.Revision) {
	response.Revision = rev
	for _, r := range response.Responses {
		if r.Txn != nil {
			setRevision(r.Txn, rev)
		}
	}
}

func (m *Model) branch(before map[string]kv.KeyValue, t *kv.TxnRequest) (bool, []kv.Op) {
	for _, c := range t.If {
		found := sortedIn(before, c.Span)
		if len(found) == 0 {
			if c.Target == kv.CompareValue {
				return false, t.Else
			}
			found = []kv.KeyValue{{}}
		}
		for _, k := range found {
			order := map[kv.CompareTarget]int{
				kv.CompareVersion: cmp.Compare(k.Version, c.Number),
				kv.CompareCreate:  cmp.Compare(int64(k.CreateRevision), c.Number),
				kv.CompareMod:     cmp.Compare(int64(k.ModRevision), c.Number),
				kv.CompareLease:   cmp.Compare(int64(k.Lease), c.Number),
				kv.CompareValue:   bytes.Compare(k.Value, c.Value),
			}[c.Target]
			holds := map[kv.CompareResult]bool{kv.Equal: order == 0, kv.Greater: order > 0, kv.Less: order < 0, kv.NotEqual: order != 0}
			if !holds[c.Result] {
				return false, t.Else
			}
		}
	}
	return true, t.Then
}

func (m *Model) check(before map[string]kv.KeyValue, t *kv.TxnRequest) error {
	_, ops := m.branch(before, t)
	for _, op := range ops {
		switch {
		case op.Range != nil && op.Range.Revision > m.Revision():
			return kv.ErrFutureRevision
		case op.Range != nil && op.Range.Revision != 0 && op.Range.Revision < m.floor:
			return kv.ErrCompacted
		case op.Put != nil && op.Put.Lease != 0 && !m.leases[op.Put.Lease]:
			return kv.ErrLeaseNotFound
		case op.Put != nil && (op.Put.IgnoreLease || op.Put.IgnoreValue):
			if _, ok := before[string(op.Put.Key)]; !ok {
				return kv.ErrKeyNotFound
			}
		case op.Txn != nil:
			if err := m.check(before, op.Txn); err != nil {
				return err
			}
		}
	}
	return nil
}

func (d *draft) run(before map[string]kv.KeyValue, t *kv.TxnRequest) *kv.TxnResponse {
	succeeded, ops := d.m.branch(before, t)
	response := &kv.TxnResponse{Succeeded: succeeded, Responses: make([]kv.OpResponse, len(ops))}
	for i, op := range ops {
		answer := &response.Responses[i]
		switch {
		case op.Range != nil:
			now := d.m.Revision()
			if len(d.events) > 0 {
				now++
			}
			keys := d.keys
			if rev := op.Range.Revision; rev > 0 {
				keys = d.m.states[rev]
			}
			answer.Range = rangeIn(keys, op.Range, now)
		case op.Put != nil:
			answer.Put = &kv.PutResponse{}
			k := kv.KeyValue{Key: op.Put.Key, Value: op.Put.Value, Lease: op.Put.Lease}
			old, exists := d.keys[string(k.Key)]
			if op.Put.PrevKV && exists {
				answer.Put.PrevKV = &old
			}
			if op.Put.IgnoreValue {
				k.Value = old.Value
			}
			if op.Put.IgnoreLease {
				k.Lease = old.Lease
			}
			d.change(kv.EventPut, k)
		case op.Delete != nil:
			answer.Delete = &kv.DeleteResponse{}
			for _, k := range d.sorted(op.Delete.Span) {
				answer.Delete.Deleted++
				if op.Delete.PrevKV {
					answer.Delete.PrevKVs = append(answer.Delete.PrevKVs, k)
				}
				d.change(kv.EventDelete, kv.KeyValue{Key: k.Key})
			}
		case op.Txn != nil:
			answer.Txn = d.run(before, op.Txn)
		}
	}
	return response
}

// Range reads from the newest state.
func (m *Model) Range(q *kv.RangeRequest) (*kv.RangeResponse, error) {
	rev := q.Revision
	switch {
	case rev == 0:
		rev = m.Revision()
	case rev > m.Revision():
		return nil, kv.ErrFutureRevision
	case rev < m.floor:
		return nil, kv.ErrCompacted
	}
	return rangeIn(m.states[rev], q, m.Revision()), nil
}

// RangeAt reads as a store would whose newest revision is now.
func (m *Model) RangeAt(q *kv.RangeRequest, now kv.Revision) *kv.RangeResponse {
	rev := q.Revision
	if rev <= 0 {
		rev = now
	}
	return rangeIn(m.states[rev], q, now)
}

func rangeIn(keys map[string]kv.KeyValue, q *kv.RangeRequest, now kv.Revision) *kv.RangeResponse {
	found := sortedIn(keys, q.Span)
	response := &kv.RangeResponse{Revision: now, Count: int64(len(found))}
	if q.CountOnly {
		return response
	}
	found = slices.DeleteFunc(found, func(k kv.KeyValue) bool {
		return q.MinModRevision > 0 && k.ModRevision < q.MinModRevision || q.MaxModRevision > 0 && k.ModRevision > q.MaxModRevision ||
			q.MinCreateRevision > 0 && k.CreateRevision < q.MinCreateRevision || q.MaxCreateRevision > 0 && k.CreateRevision > q.MaxCreateRevision
	})
	slices.SortStableFunc(found, func(a, b kv.KeyValue) int {
		order := map[kv.SortTarget]int{
			kv.SortByKey:     bytes.Compare(a.Key, b.Key),
			kv.SortByVersion: cmp.Compare(a.Version, b.Version),
			kv.SortByCreate:  cmp.Compare(a.CreateRevision, b.CreateRevision),
			kv.SortByMod:     cmp.Compare(a.ModRevision, b.ModRevision),
			kv.SortByValue:   bytes.Compare(a.Value, b.Value),
		}[q.SortTarget]
		if q.SortOrder == kv.SortDescend {
			return -order
		}
		return order
	})
	if q.Limit > 0 && int64(len(found)) > q.Limit {
		found, response.More = found[:q.Limit], true
	}
	if q.KeysOnly {
		for i := range found {
			found[i].Value = nil
		}
	}
	response.KVs = found
	return response
}
