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

// bill is what a change means for the quotas of its namespace. Their new counts are written in the transaction of the change, if they are still those that were looked at.
type bill struct {
	row     *registry.Resource // of the quotas
	span    kv.Span            // of the namespace's quotas; none may be newer than the newest that was looked at
	newest  kv.Revision
	own     string // the key that the change is about
	entries []entry
	paid    func()
}

type entry struct {
	key   string
	old   kv.Revision
	value []byte
}

// tills let the changes of one namespace on this master pay one after the other: at the same time only one could succeed.
type tills [64]sync.Mutex

func (t *tills) of(namespace string) *sync.Mutex {
	h := fnv.New32a()
	h.Write([]byte(namespace))
	return &t[h.Sum32()%uint32(len(t))]
}

var quotas = schema.GroupResource{Resource: "resourcequotas"}

// charge makes the bill of a change, or refuses it because a quota does not allow it. Nil: no quota is concerned. A bill has to be paid, whatever comes of the change.
func (w *Writer) charge(ctx context.Context, t *Target, key string, old *cache.Object, obj registry.Object) (*bill, error) {
	row := w.table.View().Named(quotas)
	if row == nil || !t.Resource.Namespaced || t.Resource.Expire > 0 || old == nil && obj == nil { // events come and go by themselves
		return nil, nil
	}
	kind := w.cache.Kind(row)
	b := &bill{row: row, span: kv.Prefix([]byte(kind.Key(t.Namespace, ""))), own: key, paid: func() {}}
	limited := false
	if kind.Len() > 0 {
		kind.State().Range(string(b.span.Key), "", func(*cache.Object) bool {
			limited = true
			return false
		})
	}
	if !limited {
		if old != nil {
			return nil, nil
		}
		return b, nil // another master may know of a quota already
	}
	var before registry.Object
	if old != nil {
		var err error
		if before, err = old.Decoded(); err != nil {
			return nil, err
		}
		if err := w.fill(ctx, b, t, before, obj); err == nil && len(b.entries) == 0 {
			return nil, nil // as most updates: they cost nothing
		}
	}
	till := w.tills.of(t.Namespace)
	till.Lock()
	b.paid = till.Unlock
	err := w.fill(ctx, b, t, before, obj)
	if err != nil { // what the cache knows may be old
		if err = w.cache.Sync(ctx); err == nil {
			err = w.fill(ctx, b, t, before, obj)
		}
	}
	if err != nil {
		b.paid()
		return nil, err
	}
	return b, nil
}

func (w *Writer) fill(ctx context.Context, b *bill, t *Target, before, after registry.Object) (err error) {
	b.entries, b.newest = nil, 0
	kind := w.cache.Kind(b.row)
	kind.State().Range(string(b.span.Key), "", func(o *cache.Object) bool {
		b.newest = max(b.newest, o.Revision)
		if o.Key == b.own {
			return true // a quota does not count its own end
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
		if value, err = codec.Store(b.row, q); err == nil {
			b.entries = append(b.entries, entry{o.Key, o.Revision, value})
		}
		return err == nil
	})
	return err
}

// count counts a quota anew, from everything that was acknowledged before the call.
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
					obj = r.New() // of custom kinds only the number counts, and decoding one may need a webhook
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

// CountQuota writes the count of a quota, as it is now.
func (w *Writer) CountQuota(ctx context.Context, namespace, name string) error {
	row := w.table.View().Named(quotas)
	err := w.Act(ctx, Target{Resource: row, Namespace: namespace, Name: name, Warn: func(string) {}}, func(obj registry.Object) (err error) {
		q := obj.(*corev1.ResourceQuota)
		q.Status, err = w.count(ctx, q)
		return err
	})
	if apierrors.IsNotFound(err) {
		return nil
	}
	return err
}

// add puts a bill into the transaction of its change.
func (b *bill) add(txn *kv.TxnRequest) {
	if b == nil {
		return
	}
	txn.If = append(txn.If, kv.Compare{Span: b.span, Target: kv.CompareMod, Result: kv.Less, Number: int64(b.newest) + 1})
	for _, e := range b.entries {
		key := kv.Span{Key: []byte(e.key)}
		txn.If = append(txn.If, kv.Compare{Span: key, Target: kv.CompareMod, Number: int64(e.old)})
		txn.Then = append(txn.Then, kv.Op{Put: &kv.PutRequest{Key: key.Key, Value: e.value}})
	}
}
