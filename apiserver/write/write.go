// Package write changes API objects: create, update and delete as Kubernetes defines them, for every kind in the same way. What is special about a kind
// stands in its registry.Resource, what depends on the rest of the cluster in package admission.
//
// A change is decided on a state of the object and written in one transaction that only succeeds if that state still holds; else it is decided again on the
// newer one. The first try uses the cache, which may be behind: a refusal, or a change that changes nothing, counts only once the store has been asked.
package write

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"sync"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/apiserver/admission"
	"github.com/xebec-io/xebec/apiserver/authn"
	"github.com/xebec-io/xebec/apiserver/authz"
	"github.com/xebec-io/xebec/apiserver/cache"
	"github.com/xebec-io/xebec/apiserver/codec"
	"github.com/xebec-io/xebec/apiserver/ownership"
	"github.com/xebec-io/xebec/apiserver/registry"
	"github.com/xebec-io/xebec/apiserver/storage"
	"github.com/xebec-io/xebec/apiserver/webhook"
)

// Config is what a Writer needs.
type Config struct {
	KV     storage.KV
	Cache  *cache.Cache
	Table  *registry.Table
	Ledger *ownership.Ledger
	Now    func() time.Time // nil: time.Now
	// Webhooks calls the servers that admission has to ask.
	Webhooks *webhook.Caller
	// Policy is who may do what, for admission policies that want to know it.
	Policy authz.Cluster
	// Plugins are the rules of admission that hold.
	Plugins admission.Plugins
	// Outdated reports whether a key's value is to be stored anew at the next write, even one that changes nothing: it is encrypted with an old key. Nil: never.
	Outdated func(ctx context.Context, key string) (bool, error)
}

// Writer changes objects. All methods may be called from any goroutine.
type Writer struct {
	store  storage.KV
	cache  *cache.Cache
	table  *registry.Table
	ledger *ownership.Ledger
	now    func() time.Time
	hooks  *webhook.Caller
	policy authz.Cluster
	tills  tills

	plugins  admission.Plugins
	outdated func(context.Context, string) (bool, error)
}

// New returns a Writer.
func New(c Config) *Writer {
	if c.Now == nil {
		c.Now = time.Now
	}
	if c.Outdated == nil {
		c.Outdated = func(context.Context, string) (bool, error) { return false, nil }
	}
	return &Writer{
		store: c.KV, cache: c.Cache, table: c.Table, ledger: c.Ledger, now: c.Now,
		hooks: c.Webhooks, policy: c.Policy, plugins: c.Plugins, outdated: c.Outdated,
	}
}

// Target names what is changed.
type Target struct {
	Resource    *registry.Resource
	Subresource string // empty, status, finalize, or one that acts on the whole object
	Namespace   string
	Name        string      // empty at a creation
	User        *authn.User // who wants it; nil: the server itself
	Manager     string      // whose the changed fields are from now on; empty: the object's managedFields say it already
	Upsert      bool        // create the object if there is none, whatever its kind allows
	DryRun      bool        // decide everything, write nothing
	Admitted    bool        // the change follows from an action that has passed AdmitSent
	Warn        func(string)
	Annotate    func(key, value string) // adds something to the audit event of the request; nil: there is none
}

func (t *Target) groupResource() schema.GroupResource {
	return schema.GroupResource{Group: t.Resource.Group, Resource: t.Resource.Name}
}

func (t *Target) groupKind() schema.GroupKind {
	return schema.GroupKind{Group: t.Resource.Group, Kind: t.Resource.Kind}
}

// book writes down whose the fields are in which obj differs from old (nil: there was nothing).
func (w *Writer) book(t *Target, old, obj registry.Object) {
	if t.Manager != "" {
		w.ledger.Update(ownership.Part{GroupVersionKind: t.Resource.GroupVersion().WithKind(t.Resource.Kind), Subresource: t.Subresource}, old, obj, t.Manager)
	}
}

func (t *Target) warn(texts []string) {
	for _, text := range texts {
		t.Warn(text)
	}
}

// heldWarnings are those of one decision. Only the last one's reach the client: the others were about a state that was past.
type heldWarnings struct {
	mu    sync.Mutex // webhooks are asked at the same time
	texts []string
}

// hold collects a target's warnings until send is called.
func (h *heldWarnings) hold(t *Target) (send func()) {
	warn := t.Warn
	t.Warn = func(text string) {
		h.mu.Lock()
		defer h.mu.Unlock()
		h.texts = append(h.texts, text)
	}
	return func() {
		t.Warn = warn
		t.warn(h.texts)
	}
}

// maxValue is the size of a stored object that etcd refuses to exceed.
const maxValue = 3 << 19

// What Kubernetes passes on from its storage without a reason of its own.
var (
	errTooLarge          = unexplained("etcdserver: request is too large")
	errVersionAtCreation = unexplained("resourceVersion should not be set on objects to be created")
)

func unexplained(message string) error {
	return &apierrors.StatusError{ErrStatus: metav1.Status{Status: metav1.StatusFailure, Code: http.StatusInternalServerError, Message: message}}
}

// verdict is what becomes of an object.
type verdict struct {
	keep   bool            // it stays as it is
	object registry.Object // the new state; nil: it is removed
}

// change decides about the object that a target names and carries it out. decide gets nil when there is no such object, and may be called again.
// The answer is the object after the change, or as it was when it was removed.
func (w *Writer) change(ctx context.Context, t *Target, decide func(old *cache.Object) (verdict, error)) (result *cache.Object, removed bool, err error) {
	kind := w.cache.Kind(t.Resource)
	if kind == nil { // its definition has changed during a very long request
		return nil, false, cache.ErrEnded
	}
	key := kind.Key(t.Namespace, t.Name)
	old, latest := kind.Get(key), false
	if t.DryRun { // no transaction will notice that the cache is behind
		if old, err = w.read(ctx, t.Resource, key); err != nil {
			return nil, false, err
		}
		latest = true
	}
	var warnings heldWarnings
	defer warnings.hold(t)()
	for claimed := 0; ; {
		warnings.texts = nil
		v, err := decide(old)
		var value []byte
		if err == nil && v.object != nil {
			value, err = encode(t, v.object)
		}
		same := v.keep || v.object != nil && old != nil && bytes.Equal(value, old.Value)
		if same && !v.keep && err == nil {
			var outdated bool
			outdated, err = w.outdated(ctx, key)
			same = !outdated
		}
		var due *bill
		if err == nil && !same {
			due, err = w.charge(ctx, t, key, old, v.object)
		}
		if err != nil || same {
			if latest {
				return old, false, err
			}
			now, readErr := w.read(ctx, t.Resource, key)
			if readErr != nil {
				return nil, false, readErr
			}
			latest = true
			if sameState(old, now) {
				return old, false, err
			}
			old = now
			continue
		}
		if old == nil && v.object == nil {
			return nil, true, nil
		}
		revision := kv.Revision(0)
		if !t.DryRun {
			var now *cache.Object
			revision, now, err = w.pay(ctx, t.Resource, key, old, v.object, value, due)
			if err != nil {
				return nil, false, err
			}
			if revision == 0 {
				if sameState(old, now) { // it was a claim that somebody else holds now, or a quota that somebody else has used
					if claimed++; claimed == maxClaimTries {
						return nil, false, apierrors.NewServerTimeout(t.groupResource(), "allocate", 1)
					}
					if err := w.cache.Sync(ctx); err != nil {
						return nil, false, err
					}
				}
				old, latest = now, true
				continue
			}
		} else {
			if due != nil {
				due.paid()
			}
			if old != nil {
				revision = old.Revision
			}
		}
		if v.object == nil {
			return cache.NewObject(t.Resource, key, revision, old.Value, nil), true, nil
		}
		o := cache.NewObject(t.Resource, key, revision, value, nil) // decoded from what is stored, as everybody will see it
		if !t.DryRun {
			o = kind.Wrote(o)
		}
		if !t.DryRun && t.Resource.Terminating != nil { // admission finds the namespace in the cache: who was told of its end creates nothing in it any more
			_ = w.cache.Wait(ctx, revision) // it is written; who does not wait for the answer needs none
		}
		return o, false, nil
	}
}

// encode returns an object as it is stored. One that is only too large because of its managedFields goes without them, except after a server-side apply,
// which lives by them.
func encode(t *Target, obj registry.Object) ([]byte, error) {
	value, err := codec.Store(t.Resource, obj)
	if err == nil && len(value) > maxValue && t.Manager != "" {
		obj.SetManagedFields(nil)
		value, err = codec.Store(t.Resource, obj)
	}
	if err == nil && len(value) > maxValue {
		err = errTooLarge
	}
	return value, err
}

// maxClaimTries bounds how often a change looks for other free addresses or ports because others were faster.
const maxClaimTries = 64

func sameState(a, b *cache.Object) bool {
	if a == nil || b == nil {
		return a == b
	}
	return a.Revision == b.Revision
}

// read gets an object from the store itself. The cache's is used if it is the same, for what is already decoded there.
func (w *Writer) read(ctx context.Context, r *registry.Resource, key string) (*cache.Object, error) {
	resp, err := w.store.Range(ctx, &kv.RangeRequest{Span: kv.Span{Key: []byte(key)}})
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", key, err)
	}
	if len(resp.KVs) == 0 {
		return nil, nil
	}
	return w.object(r, &resp.KVs[0]), nil
}

func (w *Writer) object(r *registry.Resource, pair *kv.KeyValue) *cache.Object {
	if known := w.cache.Kind(r).Get(string(pair.Key)); known != nil && known.Revision == pair.ModRevision {
		return known
	}
	return cache.NewObject(r, string(pair.Key), pair.ModRevision, pair.Value, nil)
}

// Get returns an object as the store has it now.
func (w *Writer) Get(ctx context.Context, r *registry.Resource, namespace, name string) (*cache.Object, error) {
	o, err := w.read(ctx, r, w.cache.Kind(r).Key(namespace, name))
	if err != nil {
		return nil, err
	}
	if o == nil {
		return nil, apierrors.NewNotFound(schema.GroupResource{Group: r.Group, Resource: r.Name}, name)
	}
	return o, nil
}

// pay commits a change with what it costs. Who comes next in the namespace finds the new counts.
func (w *Writer) pay(ctx context.Context, r *registry.Resource, key string, old *cache.Object, object registry.Object, value []byte, due *bill) (kv.Revision, *cache.Object, error) {
	revision, now, err := w.commit(ctx, r, key, old, object, value, due)
	if due == nil {
		return revision, now, err
	}
	defer due.paid()
	if revision > 0 && len(due.entries) > 0 {
		err = w.cache.Wait(ctx, revision)
	}
	return revision, now, err
}

// commit writes the new state of a key, or removes it if object is nil, together with the names that the object claims. If the store holds another
// state than old, or a claim is taken, the revision is 0 and now is the state there.
func (w *Writer) commit(ctx context.Context, r *registry.Resource, key string, old *cache.Object, object registry.Object, value []byte, due *bill) (revision kv.Revision, now *cache.Object, err error) {
	span := kv.Span{Key: []byte(key)}
	unchanged := kv.Compare{Span: span, Target: kv.CompareMod}
	if old != nil {
		unchanged.Number = int64(old.Revision)
	}
	txn := &kv.TxnRequest{If: []kv.Compare{unchanged}, Else: []kv.Op{{Range: &kv.RangeRequest{Span: span}}}}
	if object != nil {
		txn.Then = []kv.Op{{Put: &kv.PutRequest{Key: span.Key, Value: value}}}
	} else {
		txn.Then = []kv.Op{{Delete: &kv.DeleteRequest{Span: span}}}
	}
	if r.Claims != nil {
		if err := addClaims(txn, r, key, old, object); err != nil {
			return 0, nil, err
		}
	}
	due.add(txn)
	resp, err := w.store.Txn(ctx, txn)
	if err != nil {
		return 0, nil, fmt.Errorf("write %s: %w", key, err)
	}
	if resp.Succeeded {
		return resp.Revision, nil, nil
	}
	if found := resp.Responses[0].Range.KVs; len(found) > 0 {
		now = w.object(r, &found[0])
	}
	return 0, now, nil
}

// attributes are what admission hears of a change.
func (t *Target) attributes(operation admission.Operation, obj, old registry.Object) *admission.Attributes {
	a := &admission.Attributes{
		Operation: operation, User: t.User, DryRun: t.DryRun, Admitted: t.Admitted, Manager: t.Manager, Warn: t.Warn, Annotate: t.Annotate,
		Resource: t.Resource, Subresource: t.Subresource, Namespace: t.Namespace, Name: t.Name, Object: obj, Old: old,
	}
	if t.Name == "" && obj != nil {
		a.Name = obj.GetName()
	}
	return a
}
