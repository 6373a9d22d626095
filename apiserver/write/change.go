package write

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/apiserver/cache"
	"github.com/xebec-io/xebec/apiserver/registry"
)

// verdict is the outcome of one attempt: keep, replace or delete the object.
type verdict struct {
	keep   bool            // leave the object unchanged
	object registry.Object // the new state; nil deletes the object
}

// mutation is a change that is ready to commit.
type mutation struct {
	key    string
	old    *cache.Object   // nil for a create
	object registry.Object // nil for a delete
	value  []byte          // object's storage encoding
	quota  *quotaDelta     // nil if quotas do not concern the change
	record *kv.PutRequest  // for the change history, or nil
}

// maxConflicts bounds the attempts of a change that keeps conflicting with other writers on an
// allocation (an IP address or port) or on a quota.
const maxConflicts = 64

// change runs the read-modify-write loop for the target object, like GuaranteedUpdate in
// kube-apiserver. It calls decide with the current object, or nil if there is none, and commits the
// verdict. After a conflict or a stale cache read it calls decide again.
//
// The result is the object after the change or, if it was removed, its last stored state.
func (w *Writer) change(ctx context.Context, t *Target, decide func(old *cache.Object) (verdict, error)) (result *cache.Object, removed bool, err error) {
	kind := w.cache.Kind(t.Resource)
	if kind == nil { // the CRD changed during a long request
		return nil, false, cache.ErrEnded
	}
	key := kind.Key(t.Namespace, t.Name)
	if t.DryRun {
		return w.dryRun(ctx, t, key, decide)
	}
	var warnings heldWarnings
	defer warnings.hold(t)()
	old, fromStore := kind.Get(key), false
	for conflicts := 0; conflicts < maxConflicts; {
		warnings.texts = nil
		m, err := w.prepare(ctx, t, key, old, decide)
		if m == nil { // a rejection or a no-op, which counts only if old is current
			if fromStore {
				return old, false, err
			}
			current, readErr := w.read(ctx, t.Resource, key)
			if readErr != nil {
				return nil, false, readErr
			}
			if sameState(old, current) {
				return old, false, err
			}
			old, fromStore = current, true
			continue
		}
		revision, current, err := w.commit(ctx, t.Resource, m)
		if err != nil {
			return nil, false, err
		}
		if revision > 0 {
			if result, removed = m.result(t.Resource, revision), m.object == nil; !removed {
				result = kind.Wrote(result)
			}
			// Admission reads from the cache, and the client's next request has to find this write there.
			if configuresAdmission(t.groupResource()) {
				_ = w.cache.Wait(ctx, revision) // the write is committed even if the wait is cancelled
			}
			return result, removed, nil
		}
		if sameState(old, current) { // the conflict was on an allocation or a quota
			conflicts++
			if err := w.cache.Sync(ctx); err != nil {
				return nil, false, err
			}
		}
		old, fromStore = current, true
	}
	return nil, false, apierrors.NewServerTimeout(t.groupResource(), "allocate", 1)
}

// dryRun is change without the commit. It reads from the store, because there is no transaction
// that would detect a stale cache.
func (w *Writer) dryRun(ctx context.Context, t *Target, key string, decide func(*cache.Object) (verdict, error)) (result *cache.Object, removed bool, err error) {
	old, err := w.read(ctx, t.Resource, key)
	if err != nil {
		return nil, false, err
	}
	m, err := w.prepare(ctx, t, key, old, decide)
	if m == nil {
		return old, false, err
	}
	m.quota.unlock()
	var revision kv.Revision
	if old != nil {
		revision = old.Revision
	}
	return m.result(t.Resource, revision), m.object == nil, nil
}

// prepare calls decide, encodes its verdict and charges the quotas. It returns nil if the change is
// rejected or there is nothing to write. The caller must commit the mutation or unlock its quota.
func (w *Writer) prepare(ctx context.Context, t *Target, key string, old *cache.Object, decide func(*cache.Object) (verdict, error)) (*mutation, error) {
	v, err := decide(old)
	if err != nil || v.keep || old == nil && v.object == nil {
		return nil, err
	}
	m := &mutation{key: key, old: old, object: v.object}
	if m.object != nil {
		if m.value, err = encode(t, m.object); err != nil {
			return nil, err
		}
	}
	if old != nil && m.object != nil && bytes.Equal(m.value, old.Value) {
		// A no-op update still rewrites a value that is encrypted with an old key.
		if stale, err := w.outdated(ctx, key); err != nil || !stale {
			return nil, err
		}
	} else if w.record != nil {
		var before registry.Object
		if old != nil {
			if before, err = old.Decoded(); err != nil {
				return nil, err
			}
		}
		m.record = w.record(t, before, m.object)
	}
	if m.quota, err = w.charge(ctx, t, key, old, m.object); err != nil {
		return nil, err
	}
	return m, nil
}

// commit runs one transaction that puts or deletes the object and updates its allocations and quota
// usage, and then releases the quota lock. The transaction fails if the key is no longer at old's
// revision, an allocation is taken, or a quota has changed. In that case revision is 0 and current
// is the object in the store, or nil.
func (w *Writer) commit(ctx context.Context, r *registry.Resource, m *mutation) (revision kv.Revision, current *cache.Object, err error) {
	defer m.quota.unlock()
	span := kv.Span{Key: []byte(m.key)}
	unchanged := kv.Compare{Span: span, Target: kv.CompareMod}
	if m.old != nil {
		unchanged.Number = int64(m.old.Revision)
	}
	txn := &kv.TxnRequest{If: []kv.Compare{unchanged}, Else: []kv.Op{{Range: &kv.RangeRequest{Span: span}}}}
	if m.object != nil {
		txn.Then = []kv.Op{{Put: &kv.PutRequest{Key: span.Key, Value: m.value}}}
	} else {
		txn.Then = []kv.Op{{Delete: &kv.DeleteRequest{Span: span}}}
	}
	if r.Claims != nil {
		if err := addClaims(txn, r, m.key, m.old, m.object); err != nil {
			return 0, nil, err
		}
	}
	m.quota.add(txn)
	if m.record != nil {
		txn.Then = append(txn.Then, kv.Op{Put: m.record})
	}
	resp, err := w.store.Txn(ctx, txn)
	if m.record != nil && m.object == nil && errors.Is(err, kv.ErrNoSpace) { // Deleting is how space is freed.
		txn.Then = txn.Then[:len(txn.Then)-1]
		resp, err = w.store.Txn(ctx, txn)
	}
	if err != nil {
		return 0, nil, fmt.Errorf("write %s: %w", m.key, err)
	}
	if !resp.Succeeded {
		if found := resp.Responses[0].Range.KVs; len(found) > 0 {
			current = w.object(r, &found[0])
		}
		return 0, current, nil
	}
	if m.quota != nil && len(m.quota.entries) > 0 {
		// The next holder of the lock should start from the new usage. If the wait is cancelled,
		// that writer conflicts and retries; this write is committed either way.
		_ = w.cache.Wait(ctx, resp.Revision)
	}
	return resp.Revision, nil, nil
}

// result returns the object as of a revision or, after a delete, its last state. It is decoded from
// the stored bytes, so that it equals what later reads return.
func (m *mutation) result(r *registry.Resource, revision kv.Revision) *cache.Object {
	if m.object == nil {
		return cache.NewObject(r, m.key, revision, m.old.Value, nil)
	}
	return cache.NewObject(r, m.key, revision, m.value, nil)
}

func sameState(a, b *cache.Object) bool {
	if a == nil || b == nil {
		return a == b
	}
	return a.Revision == b.Revision
}
