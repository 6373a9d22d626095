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
// see allocations.go), the ResourceQuota usage of its namespace (see quota.go) and its record in the
// change history. Either all are committed or none is.
package write

import (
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
	Ledger *ownership.FieldManager
	Now    func() time.Time // nil: time.Now
	// Webhooks calls admission webhooks.
	Webhooks *webhook.Caller
	// Policy is the authorization state behind the CEL authorizer of admission policies.
	Policy authz.Cluster
	// Plugins is the set of enabled admission plugins.
	Plugins admission.Plugins
	// Warnings adds to those of an object's resource. It may be nil.
	Warnings func(metav1.Object) []string
	// Outdated reports whether a key's stored value is stale, that is, encrypted with an old key. A
	// stale value is rewritten even by a no-op update. Nil means that no value is stale.
	Outdated func(ctx context.Context, key string) (bool, error)
	// Record returns a put to commit with a change, or nil. old is nil for a create, and obj for a
	// removal. Record itself may be nil.
	Record func(t *Target, old, obj registry.Object) *kv.PutRequest
}

// Writer creates, updates and deletes objects. It is safe for concurrent use.
type Writer struct {
	store        storage.KV
	cache        *cache.Cache
	table        *registry.Table
	fieldManager *ownership.FieldManager
	now          func() time.Time
	hooks        *webhook.Caller
	policy       authz.Cluster
	quotaLocks   quotaLocks

	plugins  admission.Plugins
	outdated func(context.Context, string) (bool, error)
	warnings func(metav1.Object) []string
	record   func(*Target, registry.Object, registry.Object) *kv.PutRequest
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
		store: c.KV, cache: c.Cache, table: c.Table, fieldManager: c.Ledger, now: c.Now,
		hooks: c.Webhooks, policy: c.Policy, plugins: c.Plugins, outdated: c.Outdated, warnings: c.Warnings, record: c.Record,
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
	Applier     string      // field manager of a server-side apply, which has updated managedFields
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

// trackFields records in managedFields that t.Manager owns the fields in which obj differs from
// old. For a create, old is nil.
func (w *Writer) trackFields(t *Target, old, obj registry.Object) {
	if t.Manager != "" {
		w.fieldManager.Update(ownership.Part{GroupVersionKind: t.Resource.GroupVersion().WithKind(t.Resource.Kind), Subresource: t.Subresource}, old, obj, t.Manager)
	}
}

// warnOf sends the warnings for an object that has passed admission. old is nil for a new one.
func (w *Writer) warnOf(t *Target, obj, old registry.Object) {
	if t.Resource.Warnings != nil {
		t.warn(t.Resource.Warnings(obj, old))
	}
	if w.warnings != nil {
		t.warn(w.warnings(obj))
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
