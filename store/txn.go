package store

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/store/index"
)

// plan is the branches that a transaction will take, decided before it changes anything. As in
// etcd, the compares of nested transactions are evaluated against the state before the outermost
// one.
type plan struct {
	succeeded bool
	ops       []kv.Op
	nested    []plan // one for each op that is a transaction, in order
}

// txn runs a transaction in three phases: evaluate the compares, validate the operations, and
// execute them. It is never rejected after its first change.
func (s *Store) txn(request *kv.TxnRequest) (Result, error) {
	if s.writer.incomplete {
		return Result{Err: ErrIncomplete}, nil
	}
	r := s.reader()
	p, err := r.judge(request)
	if err != nil {
		return Result{}, err
	}
	if err := s.check(&r, &p); err != nil {
		return Result{Err: err}, nil
	}
	t := s.newTransaction()
	response, err := t.run(&p)
	if err != nil {
		return Result{}, err
	}
	t.end()
	s.metrics.txns.Inc()
	setRevision(response, s.writer.revision)
	return Result{Txn: response}, nil
}

func setRevision(response *kv.TxnResponse, rev kv.Revision) {
	response.Revision = rev
	for i := range response.Responses {
		if nested := response.Responses[i].Txn; nested != nil {
			setRevision(nested, rev)
		}
	}
}

func (r *reader) judge(request *kv.TxnRequest) (plan, error) {
	p := plan{succeeded: true, ops: request.Then}
	for i := range request.If {
		holds, err := r.holds(&request.If[i])
		if err != nil {
			return plan{}, err
		}
		if !holds {
			p.succeeded, p.ops = false, request.Else
			break
		}
	}
	for i := range p.ops {
		if nested := p.ops[i].Txn; nested != nil {
			n, err := r.judge(nested)
			if err != nil {
				return plan{}, err
			}
			p.nested = append(p.nested, n)
		}
	}
	return p, nil
}

// holds evaluates one compare, which every key in its span must satisfy. See kv.Compare for spans
// without keys.
func (r *reader) holds(c *kv.Compare) (bool, error) {
	found := false
	for v := range r.keys.All(c.Span, r.revision) {
		found = true
		var value []byte
		if c.Target == kv.CompareValue {
			var err error
			if value, err = r.value(v); err != nil {
				return false, err
			}
		}
		if !meets(c, v, value) {
			return false, nil
		}
	}
	return found || c.Target != kv.CompareValue && meets(c, nil, nil), nil
}

// meets evaluates a compare on one key. v is nil if the key does not exist.
func meets(c *kv.Compare, v *index.Version, value []byte) bool {
	var is index.Change
	if v != nil {
		is = v.Change()
	}
	var order int
	switch c.Target {
	case kv.CompareVersion:
		order = cmp.Compare(is.Number, c.Number)
	case kv.CompareCreate:
		order = cmp.Compare(int64(is.Create), c.Number)
	case kv.CompareMod:
		order = cmp.Compare(int64(is.Main), c.Number)
	case kv.CompareValue:
		order = bytes.Compare(value, c.Value)
	case kv.CompareLease:
		order = cmp.Compare(int64(is.Lease), c.Number)
	}
	switch c.Result {
	case kv.Equal:
		return order == 0
	case kv.Greater:
		return order > 0
	case kv.Less:
		return order < 0
	case kv.NotEqual:
		return order != 0
	}
	return true // as etcd does for an unknown operator
}

// check returns the error with which the transaction is rejected, or nil.
func (s *Store) check(r *reader, p *plan) error {
	nested := p.nested
	for i := range p.ops {
		switch op := &p.ops[i]; {
		case op.Range != nil:
			if err := r.readable(op.Range.Revision); err != nil {
				return err
			}
		case op.Put != nil:
			if op.Put.Lease != 0 && !s.leases.Load().Has(op.Put.Lease) {
				return kv.ErrLeaseNotFound
			}
			if op.Put.IgnoreValue || op.Put.IgnoreLease {
				if r.keys.Get(op.Put.Key, r.revision) == nil {
					return kv.ErrKeyNotFound
				}
			}
		case op.Txn != nil:
			if err := s.check(r, &nested[0]); err != nil {
				return err
			}
			nested = nested[1:]
		}
	}
	return nil
}

// transaction makes changes that share one new revision. The revision is used only if there is at
// least one change.
type transaction struct {
	s    *Store
	main kv.Revision // the revision of its changes
	sub  uint32      // the sub-revision of the next change
}

func (s *Store) newTransaction() transaction {
	return transaction{s: s, main: s.writer.revision + 1}
}

// end advances the store's revision if there were changes.
func (t *transaction) end() {
	if t.sub > 0 {
		t.s.writer.revision = t.main
	}
}

// reader returns a reader that sees the transaction's own writes.
func (t *transaction) reader() reader {
	r := t.s.reader()
	if t.sub > 0 {
		r.revision = t.main
	}
	return r
}

func (t *transaction) run(p *plan) (*kv.TxnResponse, error) {
	response := &kv.TxnResponse{Succeeded: p.succeeded, Responses: make([]kv.OpResponse, len(p.ops))}
	nested := p.nested
	for i := range p.ops {
		answer := &response.Responses[i]
		var err error
		switch op := &p.ops[i]; {
		case op.Range != nil:
			r := t.reader()
			answer.Range, err = r.Range(op.Range)
		case op.Put != nil:
			answer.Put, err = t.put(op.Put)
		case op.Delete != nil:
			answer.Delete, err = t.deleteSpan(op.Delete)
		case op.Txn != nil:
			answer.Txn, err = t.run(&nested[0])
			nested = nested[1:]
		}
		if err != nil {
			return nil, err
		}
	}
	return response, nil
}

func (t *transaction) put(p *kv.PutRequest) (*kv.PutResponse, error) {
	r := t.reader()
	old := r.keys.Get(p.Key, t.main)
	response := &kv.PutResponse{}
	t.s.metrics.puts.Inc()
	var oldValue []byte
	if old != nil && (p.PrevKV || p.IgnoreValue) {
		var err error
		if oldValue, err = r.value(old); err != nil {
			return nil, err
		}
		if p.PrevKV {
			response.PrevKV = new(keyValue(old, oldValue))
		}
	}
	n := record{key: p.Key, value: p.Value, lease: p.Lease, create: t.main, number: 1}
	// The key existed when the transaction was validated. If the transaction has deleted it since,
	// there is no value or lease to keep. etcd's API rejects such requests, but the state machine
	// must handle them.
	if p.IgnoreValue {
		n.value = oldValue
	}
	if p.IgnoreLease {
		n.lease = 0
	}
	if old != nil {
		n.create, n.number = old.Create(), old.Number()+1
		if p.IgnoreLease {
			n.lease = old.Lease()
		}
	}
	return response, t.write(&n, old)
}

func (t *transaction) deleteSpan(d *kv.DeleteRequest) (*kv.DeleteResponse, error) {
	r := t.reader()
	all := slices.Collect(r.keys.All(d.Span, t.main)) // collect first, because deleting changes the tree
	t.s.metrics.deletes.Inc()
	response := &kv.DeleteResponse{Deleted: int64(len(all))}
	for _, v := range all {
		if d.PrevKV {
			value, err := r.value(v)
			if err != nil {
				return nil, err
			}
			response.PrevKVs = append(response.PrevKVs, keyValue(v, value))
		}
		if err := t.delete(v); err != nil {
			return nil, err
		}
	}
	return response, nil
}

func (t *transaction) delete(v *index.Version) error { return t.write(&record{key: v.Key()}, v) }

// write makes the record the key's newest version. old is the previous version, or nil if the key
// does not exist.
func (t *transaction) write(n *record, old *index.Version) error {
	w := &t.s.writer
	n.Revision = index.Revision{Main: t.main, Sub: t.sub}
	t.sub++
	if old != nil {
		n.replaced = old.Revision()
	}
	var key [historyKeySize]byte
	k := appendHistoryKey(key[:0], n.Revision)
	w.scratch = n.append(w.scratch[:0])
	if err := w.batch.Set(k, seal(k, w.scratch), nil); err != nil {
		return err
	}
	v := w.tree.Put(n.key, n.change())
	w.changes = append(w.changes, change{Version: v, borrowed: n.value, replaced: old})

	leases := t.s.leases.Load()
	var oldLease kv.LeaseID
	if old != nil {
		oldLease = old.Lease()
	}
	if oldLease != n.lease {
		if oldLease != 0 {
			leases.Detach(oldLease, n.key)
		}
		if n.lease != 0 {
			leases.Attach(n.lease, n.key)
		}
	}
	return nil
}
