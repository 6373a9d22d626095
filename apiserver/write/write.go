// Package write implements create, update and delete of API objects with Kubernetes' semantics. It
// corresponds to the generic registry store of kube-apiserver. Behaviour specific to a kind is in
// its registry.Resource; rules that depend on other objects are in package admission.
//
// A [Writer] changes the object that a [Target] names, with optimistic concurrency: it computes the
// new state from the current one, commits it with a compare-and-swap on the key's mod revision, and
// recomputes on a conflict. The first attempt starts from the watch cache, which may be stale, so a
// rejection or a no-op is returned only after the object has been read from the store.
//
// The transaction that writes an object also writes its allocations (cluster IPs and node ports,
// see claims.go) and the ResourceQuota usage of its namespace (see quota.go). Either all are
// committed or none is.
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

// Config holds the dependencies of a Writer.
type Config struct {
	KV     storage.KV
	Cache  *cache.Cache
	Table  *registry.Table
	Ledger *ownership.Ledger
	Now    func() time.Time // nil: time.Now
	// Webhooks calls admission webhooks.
	Webhooks *webhook.Caller
	// Policy is the authorization state behind the CEL authorizer of admission policies.
	Policy authz.Cluster
	// Plugins is the set of enabled admission plugins.
	Plugins admission.Plugins
	// Outdated reports whether a key's stored value is stale, that is, encrypted with an old key. A
	// stale value is rewritten even by a no-op update. Nil means that no value is stale.
	Outdated func(ctx context.Context, key string) (bool, error)
}

// Writer creates, updates and deletes objects. It is safe for concurrent use.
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

// Target identifies the object to change and carries the options of the request.
type Target struct {
	Resource    *registry.Resource
	Subresource string // "", "status", "finalize", or one that acts on the whole object
	Namespace   string
	Name        string      // empty for a create
	User        *authn.User // the requester; nil for the server itself
	Manager     string      // field manager; if empty, managedFields is left as it is
	Upsert      bool        // create a missing object even without CreateOnUpdate
	DryRun      bool        // run all checks but write nothing
	Admitted    bool        // the subresource request has already passed AdmitSent
	Warn        func(string)
	// Annotate adds an annotation to the request's audit event. It is nil if there is no event.
	Annotate func(key, value string)
}

func (t *Target) groupResource() schema.GroupResource {
	return schema.GroupResource{Group: t.Resource.Group, Resource: t.Resource.Name}
}

func (t *Target) groupKind() schema.GroupKind {
	return schema.GroupKind{Group: t.Resource.Group, Kind: t.Resource.Kind}
}

// book records in managedFields that t.Manager owns the fields in which obj differs from old. For a
// create, old is nil.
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

// heldWarnings buffers the warnings of one attempt. Only those of the last attempt reach the
// client, because earlier attempts worked on a stale object.
type heldWarnings struct {
	mu    sync.Mutex // guards texts; webhooks are called concurrently
	texts []string
}

// hold buffers the target's warnings until send is called.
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

// maxValue is the size limit of a stored object: etcd's default request limit of 1.5 MiB.
const maxValue = 3 << 19

// Storage errors that kube-apiserver returns as status 500 without a reason.
var (
	errTooLarge          = unexplained("etcdserver: request is too large")
	errVersionAtCreation = unexplained("resourceVersion should not be set on objects to be created")
)

func unexplained(message string) error {
	return &apierrors.StatusError{ErrStatus: metav1.Status{Status: metav1.StatusFailure, Code: http.StatusInternalServerError, Message: message}}
}

// verdict is the outcome of one attempt: keep, replace or delete the object.
type verdict struct {
	keep   bool            // leave the object unchanged
	object registry.Object // the new state; nil deletes the object
}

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
	old, latest := kind.Get(key), false
	if t.DryRun { // a dry run has no transaction that would detect a stale cache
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
				// If the object itself is unchanged, the conflict was on an allocation or a quota.
				// Let the cache catch up before the retry.
				if sameState(old, now) {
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
		// Decode the result from the stored bytes, so that it equals what later reads return.
		o := cache.NewObject(t.Resource, key, revision, value, nil)
		if !t.DryRun {
			o = kind.Wrote(o)
		}
		// Admission reads namespaces from the cache. Wait for it, so that a client that has seen a
		// namespace terminating cannot create objects in it through this server.
		if !t.DryRun && t.Resource.Terminating != nil {
			_ = w.cache.Wait(ctx, revision) // the write is committed even if the wait is cancelled
		}
		return o, false, nil
	}
}

// encode returns the storage encoding of obj. If that exceeds maxValue, it drops managedFields and
// tries again, except after a server-side apply (t.Manager is empty), which depends on them.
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

// maxClaimTries bounds the attempts of a change that keeps conflicting with other writers on an
// allocation (an IP address or port) or on a quota.
const maxClaimTries = 64

func sameState(a, b *cache.Object) bool {
	if a == nil || b == nil {
		return a == b
	}
	return a.Revision == b.Revision
}

// read fetches an object from the store, or nil if there is none. If the cache has the same
// revision, it returns the cached object, which may already be decoded.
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

// Get reads an object from the store, bypassing the cache.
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

// pay commits the object and its quota usage in one transaction and releases the quota lock that
// charge took. If the usage changed, it first waits until the cache shows it, so that the next
// writer in the namespace starts from the new usage. The results are those of commit, except that a
// failed wait returns an error although the write is committed.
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

// commit runs one transaction that puts the key, or deletes it if object is nil, and updates the
// object's allocations and quota usage. The transaction fails if the key is no longer at old's
// revision, an allocation is taken, or a quota has changed. In that case revision is 0 and now is
// the object currently in the store, or nil.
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

// attributes returns the admission attributes of a change to the target.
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
