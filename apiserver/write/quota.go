package write

import (
	"context"
	"hash/fnv"
	"sync"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/apiserver/admission"
	"github.com/xebec-io/xebec/apiserver/cache"
	"github.com/xebec-io/xebec/apiserver/codec"
	"github.com/xebec-io/xebec/apiserver/quota"
	"github.com/xebec-io/xebec/apiserver/registry"
)

// Quota enforcement
//
// Kubernetes updates a ResourceQuota's status during admission, writes the object afterwards, and
// relies on a controller to correct the usage if that write fails or an object is deleted. Here the
// object and the new usage are written in one store transaction, so no such controller is needed:
//
//  1. charge reads the namespace's quotas from the cache and computes their new status.used. It
//     rejects the change if that exceeds a hard limit.
//  2. quotaDelta.add extends the object's transaction. It compares that each quota to be updated is
//     still at the revision that was read, and that no quota in the namespace is newer than the
//     newest one read, which detects a quota created meanwhile. It then puts the updated quotas.
//  3. Writer.commit runs it. If a comparison fails, nothing is written, and Writer.change syncs the
//     cache and starts again.
//
// For example, a quota allows 10 pods, 9 exist, and two masters each create one. Both read used=9
// at revision 100 and prepare used=10. The first transaction commits. The second fails its
// comparison with revision 100, is retried with used=10, and is rejected as Forbidden.
//
// Correctness rests on the comparisons alone. The quota lock only prevents writers on the
// same master from conflicting with each other.
//
// Every write in a namespace is guarded, even if the cache shows no quota. An update or delete that
// changes no usage according to the cache only checks that no quota has been created, so it needs
// no lock and does not conflict with changes of the usage. It can still miss a limit that was just
// added to an existing quota through another master.

// quotaDelta is the ResourceQuota updates to commit with one change, and the revisions that they
// were computed from.
type quotaDelta struct {
	resource *registry.Resource // the ResourceQuota resource
	span     kv.Span            // key range of the namespace's quotas
	newest   kv.Revision        // highest mod revision read in span
	own      string             // key of the object being changed
	entries  []entry
	lock     *sync.Mutex // the quota lock, if charge took it
}

// entry is the update of one ResourceQuota: its key, the mod revision that was read, and the
// encoded quota with the new usage.
type entry struct {
	key   string
	old   kv.Revision
	value []byte
}

// quotaLocks is the quota lock, striped by namespace. It serializes the quota-changing writes of a
// namespace on this master, because only one of several concurrent transactions could commit.
// charge acquires it and quotaDelta.unlock releases it.
type quotaLocks [64]sync.Mutex

func (l *quotaLocks) of(namespace string) *sync.Mutex {
	h := fnv.New32a()
	h.Write([]byte(namespace))
	return &l[h.Sum32()%uint32(len(l))]
}

var quotas = schema.GroupResource{Resource: "resourcequotas"}

// charge computes the quota delta of a change from old to obj, or returns Forbidden if a quota does
// not allow the change. It returns nil for a resource that quotas do not count.
//
// The result may hold the quota lock. The caller must unlock it once, directly or through commit.
func (w *Writer) charge(ctx context.Context, t *Target, key string, old *cache.Object, obj registry.Object) (*quotaDelta, error) {
	resource := w.table.View().Named(quotas)
	// Resources with a TTL (events) expire without passing through here and are not counted.
	if resource == nil || !t.Resource.Namespaced || t.Resource.Expire > 0 {
		return nil, nil
	}
	kind := w.cache.Kind(resource)
	d := &quotaDelta{resource: resource, span: kv.Prefix([]byte(kind.Key(t.Namespace, ""))), own: key}
	limited := false
	if kind.Len() > 0 {
		kind.State().Range(string(d.span.Key), "", func(*cache.Object) bool {
			limited = true
			return false
		})
	}
	if !limited {
		return d, nil // the transaction checks that no quota has been created meanwhile
	}
	var before registry.Object
	if old != nil {
		var err error
		if before, err = old.Decoded(); err != nil {
			return nil, err
		}
		if err := w.fill(ctx, d, t, before, obj); err == nil && len(d.entries) == 0 {
			return d, nil // most updates change no usage and need no lock
		}
	}
	d.lock = w.quotaLocks.of(t.Namespace)
	d.lock.Lock()
	err := w.fill(ctx, d, t, before, obj)
	if err != nil { // the cached usage may be stale: sync and check again before rejecting
		if err = w.cache.Sync(ctx); err == nil {
			err = w.fill(ctx, d, t, before, obj)
		}
	}
	if err != nil {
		d.unlock()
		return nil, err
	}
	return d, nil
}

// fill recomputes d.entries and d.newest from the cached quotas. If a quota is new or its limits
// have changed, its usage is first counted from scratch.
func (w *Writer) fill(ctx context.Context, d *quotaDelta, t *Target, before, after registry.Object) (err error) {
	d.entries, d.newest = nil, 0
	kind := w.cache.Kind(d.resource)
	kind.State().Range(string(d.span.Key), "", func(o *cache.Object) bool {
		d.newest = max(d.newest, o.Revision)
		if o.Key == d.own {
			return true // a change to a quota is not charged to that quota
		}
		var obj registry.Object
		if obj, err = o.Decoded(); err != nil {
			return false
		}
		q := obj.DeepCopyObject().(*corev1.ResourceQuota)
		if !quota.Known(q) {
			if q.Status, err = w.count(ctx, q); err != nil {
				return false
			}
		}
		var used corev1.ResourceList
		if used, err = quota.Charge(q, t.groupResource(), before, after, w.plugins.On(admission.ResourceQuota)); err != nil {
			err = apierrors.NewForbidden(t.groupResource(), t.Name, err)
			return false
		}
		if used == nil {
			return true
		}
		q.Status.Used = used
		var value []byte
		if value, err = codec.Store(d.resource, q); err == nil {
			d.entries = append(d.entries, entry{o.Key, o.Revision, value})
		}
		return err == nil
	})
	return err
}

// count computes a quota's status from the objects in its namespace. It includes every write that
// was acknowledged before the call.
func (w *Writer) count(ctx context.Context, q *corev1.ResourceQuota) (corev1.ResourceQuotaStatus, error) {
	if err := w.cache.Sync(ctx); err != nil {
		return corev1.ResourceQuotaStatus{}, err
	}
	var failed error
	status := quota.Count(q, func(yield func(schema.GroupResource, registry.Object) bool) {
		view, seen := w.table.View(), map[string]bool{}
		for _, r := range view.Rows {
			if !r.Namespaced || r.Prefix == "" || r.Expire > 0 || seen[r.Prefix] {
				continue
			}
			seen[r.Prefix] = true
			kind, more := w.cache.Kind(r), true
			kind.State().Range(kind.Key(q.Namespace, ""), "", func(o *cache.Object) bool {
				var obj registry.Object
				var err error
				if r.Unmarshal != nil {
					// Custom resources are only counted, and decoding one may call a conversion
					// webhook.
					obj = r.New()
				} else if obj, err = o.Decoded(); err != nil {
					failed, more = err, false
					return false
				}
				more = yield(schema.GroupResource{Group: r.Group, Resource: r.Name}, obj)
				return more
			})
			if !more {
				return
			}
		}
	})
	return status, failed
}

// CountQuota recomputes a quota's usage and stores it in the status. A missing quota is not an
// error.
func (w *Writer) CountQuota(ctx context.Context, namespace, name string) error {
	resource := w.table.View().Named(quotas)
	err := w.Act(ctx, Target{Resource: resource, Namespace: namespace, Name: name, Warn: func(string) {}}, func(obj registry.Object) (err error) {
		q := obj.(*corev1.ResourceQuota)
		q.Status, err = w.count(ctx, q)
		return err
	})
	if apierrors.IsNotFound(err) {
		return nil
	}
	return err
}

// add appends the comparisons and quota updates to txn. A nil delta adds nothing.
func (d *quotaDelta) add(txn *kv.TxnRequest) {
	if d == nil {
		return
	}
	nothingNewer := kv.Compare{Span: d.span, Target: kv.CompareMod, Result: kv.Less, Number: int64(d.newest) + 1}
	if d.lock == nil {
		nothingNewer.Target = kv.CompareCreate
	}
	txn.If = append(txn.If, nothingNewer)
	for _, e := range d.entries {
		key := kv.Span{Key: []byte(e.key)}
		txn.If = append(txn.If, kv.Compare{Span: key, Target: kv.CompareMod, Number: int64(e.old)})
		txn.Then = append(txn.Then, kv.Op{Put: &kv.PutRequest{Key: key.Key, Value: e.value}})
	}
}

// unlock releases the quota lock, if it is held.
func (d *quotaDelta) unlock() {
	if d != nil && d.lock != nil {
		d.lock.Unlock()
	}
}
