package fault

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/sim/model"
	"github.com/xebec-io/xebec/store/command"
)

// history records the clients' requests and responses, and is checked against the simulator's model
// of the store.
//
// Every response has a revision, and the watchers show what each revision changed. That fixes one
// serial order: changes by revision, and each read after the change with its revision. The check is
// that every response matches the model at that position, and that the order respects real time: an
// operation that began after another ended must not see an older state. Together this is strict
// serializability.
type history struct {
	mu         sync.Mutex // guards the rest
	operations []*operation
	revision   kv.Revision // the newest one that any client was told
	leases     []kv.LeaseID
	compacted  kv.Revision
	watches    []*watched
}

type operation struct {
	client  int
	read    *kv.RangeRequest // or
	write   *kv.TxnRequest
	after   kv.Revision // the newest revision that any client had been told when the operation began
	outcome outcome
	range_  *kv.RangeResponse
	txn     *kv.TxnResponse
}

type outcome int

const (
	unknown outcome = iota // it may or may not have taken effect, or do so later
	known
	undone // it never takes effect
)

func (o *operation) String() string {
	if o.read != nil {
		return fmt.Sprintf("client %d: read %s: %s", o.client, o.read.Key, describeRange(o.range_))
	}
	return fmt.Sprintf("client %d, after revision %d: %s: %s", o.client, o.after, describeRequest(o.write), describeTxn(o.txn))
}

func (h *history) begin(o *operation) {
	h.mu.Lock()
	defer h.mu.Unlock()
	o.after = h.revision
	h.operations = append(h.operations, o)
}

// end records an operation's response or error.
func (h *history) end(o *operation, revision kv.Revision, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	switch {
	case err == nil:
		o.outcome = known
		h.revision = max(h.revision, revision)
	case o.read != nil, errors.Is(err, kv.ErrNoLeader), errors.Is(err, kv.ErrTooManyRequests), errors.Is(err, kv.ErrLeaseNotFound):
		o.outcome = undone
	}
}

// changed reports whether the response indicates a write.
func (o *operation) changed() bool {
	if o.txn == nil {
		return false
	}
	return slices.ContainsFunc(o.txn.Responses, func(r kv.OpResponse) bool { return r.Put != nil || r.Delete != nil && r.Delete.Deleted > 0 })
}

func (o *operation) revision() kv.Revision {
	if o.read != nil {
		return o.range_.Revision
	}
	return o.txn.Revision
}

// judge returns the first thing that cannot be true.
func (h *history) judge() error {
	happened, err := h.changes()
	if err != nil {
		return err
	}
	m := model.New()
	for _, id := range h.leases {
		m.Apply(&command.Command{LeaseGrant: &command.LeaseGrant{ID: id, TTL: 1}})
	}
	writers, readers := map[kv.Revision]*operation{}, map[kv.Revision][]*operation{}
	for _, o := range h.operations {
		if o.outcome != known {
			continue
		}
		rev := o.revision()
		if rev < o.after || o.changed() && rev == o.after {
			return fmt.Errorf("%v: revision %d was known to a client before it began", o, o.after)
		}
		if !o.changed() {
			readers[rev] = append(readers[rev], o)
		} else if writers[rev] != nil {
			return fmt.Errorf("two writes have revision %d: %v, and %v", rev, writers[rev], o)
		} else {
			writers[rev] = o
		}
	}
	for rev := kv.Revision(1); ; rev++ {
		for _, o := range readers[rev] {
			if err := o.compare(m); err != nil {
				return err
			}
		}
		delete(readers, rev)
		events, exists := happened[rev+1]
		if !exists {
			break
		}
		if o := writers[rev+1]; o != nil {
			if err := o.compare(m); err != nil {
				return err
			}
			delete(writers, rev+1)
		} else if err := h.explain(m, events); err != nil {
			return err
		}
		if m.Revision() != rev+1 {
			return fmt.Errorf("the model is at revision %d after the changes of revision %d", m.Revision(), rev+1)
		}
	}
	for rev, o := range writers {
		return fmt.Errorf("the acknowledged write %v is lost: nobody saw revision %d, the newest is %d", o, rev, m.Revision())
	}
	for rev, o := range readers {
		return fmt.Errorf("%v: there is no revision %d, the newest is %d", o[0], rev, m.Revision())
	}
	if h.compacted > 0 {
		m.Apply(&command.Command{Compact: &h.compacted})
	}
	for i, w := range h.watches {
		if err := w.judge(m); err != nil {
			return fmt.Errorf("watcher %d: %w", i, err)
		}
	}
	return nil
}

// changes returns what the watchers saw at each revision. They are compared with the model later.
func (h *history) changes() (map[kv.Revision][]kv.Event, error) {
	happened, last := map[kv.Revision][]kv.Event{}, kv.Revision(1)
	for _, w := range h.watches {
		for _, part := range w.parts {
			for _, r := range part.responses {
				last = max(last, r.Revision)
				for events := r.Events; len(events) > 0; {
					rev, n := events[0].KV.ModRevision, 1
					for n < len(events) && events[n].KV.ModRevision == rev {
						n++
					}
					if happened[rev] == nil {
						happened[rev] = events[:n]
					}
					events = events[n:]
				}
			}
		}
	}
	for rev := kv.Revision(2); rev <= last; rev++ {
		if happened[rev] == nil {
			return nil, fmt.Errorf("no watcher was told of revision %d", rev)
		}
	}
	return happened, nil
}

// compare runs the same operation on the model and checks that the responses match.
func (o *operation) compare(m *model.Model) error {
	if o.read != nil {
		want, err := m.Range(o.read)
		if err != nil || describeRange(o.range_) != describeRange(want) {
			return fmt.Errorf("%v, at revision %d it is %s, %v", o, m.Revision(), describeRange(want), err)
		}
		return nil
	}
	before := m.Revision()
	want := m.Apply(&command.Command{Txn: o.write})
	if want.Err != nil || describeTxn(o.txn) != describeTxn(want.Txn) {
		return fmt.Errorf("%v, after revision %d it is %s, %v", o, before, describeTxn(want.Txn), want.Err)
	}
	return nil
}

// explain attributes a change that no response accounts for, either to an expired lease or to an
// operation with an unknown outcome that has not taken effect yet.
func (h *history) explain(m *model.Model, events []kv.Event) error {
	rev := events[0].KV.ModRevision
	if strings.HasPrefix(string(events[0].KV.Key), leased) && events[0].Type == kv.EventDelete {
		var deletions []kv.Op
		for _, e := range events {
			deletions = append(deletions, kv.Op{Delete: &kv.DeleteRequest{Span: kv.Span{Key: e.KV.Key}}})
		}
		m.Apply(&command.Command{Txn: &kv.TxnRequest{Then: deletions}})
		return nil
	}
	for _, o := range h.operations {
		if o.write == nil || o.outcome != unknown || o.after >= rev || !o.names(&events[0]) {
			continue
		}
		o.outcome = undone // it cannot happen again
		m.Apply(&command.Command{Txn: o.write})
		return nil
	}
	return fmt.Errorf("revision %d changed %s = %q, and nobody did that", rev, events[0].KV.Key, events[0].KV.Value)
}

// names reports whether the operation may have caused the event. No two write the same value.
func (o *operation) names(e *kv.Event) bool {
	return slices.ContainsFunc(slices.Concat(o.write.Then, o.write.Else), func(op kv.Op) bool {
		return op.Put != nil && e.Type == kv.EventPut && string(op.Put.Value) == string(e.KV.Value) ||
			op.Delete != nil && e.Type == kv.EventDelete && op.Delete.Contains(e.KV.Key)
	})
}

// watched is what one watcher was told.
type watched struct {
	request kv.WatchRequest
	parts   []*part
}

// part is what came until the watcher had to begin again.
type part struct {
	start     kv.Revision
	responses []kv.WatchResponse
}

func (w *watched) judge(m *model.Model) error {
	for _, p := range w.parts {
		judge := m.Watch(w.request, p.start)
		for _, r := range p.responses {
			if err := judge.Take(r); err != nil {
				return err
			}
		}
	}
	return nil
}

func describeRange(r *kv.RangeResponse) string {
	if r == nil {
		return "no answer"
	}
	var b strings.Builder
	fmt.Fprintf(&b, "%d found", r.Count)
	for i := range r.KVs {
		b.WriteString(describeKey(&r.KVs[i]))
	}
	return b.String()
}

func describeKey(k *kv.KeyValue) string {
	if k == nil {
		return " nothing"
	}
	return fmt.Sprintf(" %s=%q (%d %d %d %x)", k.Key, k.Value, k.CreateRevision, k.ModRevision, k.Version, k.Lease)
}

func describeTxn(r *kv.TxnResponse) string {
	if r == nil {
		return "no answer"
	}
	var b strings.Builder
	fmt.Fprintf(&b, "revision %d, succeeded %v:", r.Revision, r.Succeeded)
	for _, op := range r.Responses {
		switch {
		case op.Range != nil:
			b.WriteString(" " + describeRange(op.Range))
		case op.Put != nil:
			b.WriteString(" replaced" + describeKey(op.Put.PrevKV))
		case op.Delete != nil:
			fmt.Fprintf(&b, " deleted %d", op.Delete.Deleted)
			for i := range op.Delete.PrevKVs {
				b.WriteString(describeKey(&op.Delete.PrevKVs[i]))
			}
		}
	}
	return b.String()
}

func describeRequest(r *kv.TxnRequest) string {
	var b strings.Builder
	for _, c := range r.If {
		fmt.Fprintf(&b, "if %s ", c.Key)
	}
	for _, op := range r.Then {
		switch {
		case op.Put != nil:
			fmt.Fprintf(&b, "put %s=%q ", op.Put.Key, op.Put.Value)
		case op.Delete != nil:
			fmt.Fprintf(&b, "delete %s ", op.Delete.Key)
		}
	}
	return strings.TrimSpace(b.String())
}
