package cache

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"weak"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/apiserver/codec"
	"github.com/xebec-io/xebec/apiserver/registry"
)

// Object is one immutable revision of an API object. All readers share its decoded form and its
// encodings, which are computed on first use. It is safe for concurrent use.
type Object struct {
	Key      string // the store key, such as /registry/pods/default/web
	Revision kv.Revision
	Value    []byte // as stored, but never encrypted

	resource *registry.Resource

	derived atomic.Pointer[forms] // nil until one is needed, and after shrink

	memo   atomic.Pointer[any]
	shared atomic.Bool // the decoded form is kept for informers while this revision is current
}

// forms holds what is computed from an object's stored bytes. Most cached objects need none of it,
// such as events and superseded revisions.
type forms struct {
	decoded        lazy[registry.Object]
	json, metadata lazy[[]byte]
	proto          lazy[codec.Spliced]
	view           lazy[*NodeView]
	fields         lazy[fields.Set]
	labels         lazy[map[string]string] // of a large object
}

func (o *Object) forms() *forms {
	for {
		if f := o.derived.Load(); f != nil {
			return f
		}
		o.derived.CompareAndSwap(nil, new(forms))
	}
}

// lazy is a value that is computed by its first user and shared with the others.
type lazy[T any] struct {
	atomic.Pointer[outcome[T]]
	making    sync.Mutex               // held while computing; guards transient
	transient weak.Pointer[outcome[T]] // in place of Pointer, for a value that is too large to keep
}

type outcome[T any] struct {
	value T
	err   error
}

// get returns the value. Unless keep is set, it is shared only until the next garbage collection,
// which is long enough for the watchers of one event.
func (l *lazy[T]) get(keep bool, compute func() (T, error)) (T, error) {
	o := l.Load()
	if o != nil {
		return o.value, o.err
	}
	l.making.Lock()
	defer l.making.Unlock()
	if o = cmp.Or(l.Load(), l.transient.Value()); o == nil {
		o = &outcome[T]{}
		if o.value, o.err = compute(); !keep {
			l.transient = weak.Make(o)
		}
	}
	if keep {
		l.Store(o)
	}
	return o.value, o.err
}

// NewObject returns the Object for a stored value. It takes ownership of decoded, which may be nil.
func NewObject(r *registry.Resource, key string, revision kv.Revision, value []byte, decoded registry.Object) *Object {
	o := &Object{Key: key, Revision: revision, Value: value, resource: r}
	if decoded != nil {
		o.forms().decoded.Store(&outcome[registry.Object]{value: o.stamp(decoded)})
	}
	return o
}

func (o *Object) stamp(obj registry.Object) registry.Object {
	obj.SetResourceVersion(version(o.Revision))
	obj.GetObjectKind().SetGroupVersionKind(schema.GroupVersionKind{})
	return obj
}

// version formats a resourceVersion. The result of a dry run has none.
func version(r kv.Revision) string {
	if r == 0 {
		return ""
	}
	return strconv.FormatInt(int64(r), 10)
}

// Decoded returns the decoded object, with its resourceVersion but without kind and apiVersion. It
// is shared and must not be modified.
func (o *Object) Decoded() (registry.Object, error) {
	return o.forms().decoded.get(!o.large(), o.load)
}

// Shared is Decoded for a caller that keeps the result for as long as this revision is current. The
// first call replaces the decoded form with the result of compact, an equal object that needs less
// memory. compact must not modify its argument.
func (o *Object) Shared(compact func(registry.Object) registry.Object) (registry.Object, error) {
	obj, err := o.Decoded()
	if err != nil {
		return nil, err
	}
	decoded := &o.forms().decoded
	decoded.making.Lock()
	defer decoded.making.Unlock()
	if !o.shared.Swap(true) {
		obj = compact(obj)
		decoded.Store(&outcome[registry.Object]{value: obj})
	} else if current := decoded.Load(); current != nil {
		obj = current.value // another caller may have compacted it meanwhile
	}
	return obj, nil
}

func (o *Object) load() (registry.Object, error) {
	obj, err := codec.Load(o.resource, o.Value)
	if err != nil {
		return nil, fmt.Errorf("decode %s at revision %d: %w", o.Key, o.Revision, err)
	}
	return o.stamp(obj), nil
}

// cheap reports whether the object may be decoded more than once. A custom resource may need a
// conversion webhook call each time.
func (o *Object) cheap() bool { return o.resource.Unmarshal == nil }

// largeBytes is the stored size from which an opaque object is kept in no other form. The usual case
// is a Helm release, which would otherwise be in memory three times.
const largeBytes = 32 << 10

func (o *Object) large() bool {
	return o.resource.Large || o.resource.Opaque && len(o.Value) >= largeBytes
}

// decodeOnce is Decoded for callers that only encode the result. It does not keep the decoded form,
// which is several times as large and full of pointers. A reader that follows at once still finds it.
func (o *Object) decodeOnce() (registry.Object, error) {
	if o.cheap() {
		return o.forms().decoded.get(false, o.load)
	}
	return o.Decoded()
}

// shrink releases the large forms of an old revision. They are recomputed if needed.
func (o *Object) shrink() {
	if o.cheap() {
		o.derived.Store(nil)
	}
}

// Made memoizes a value derived from the object, such as a policy with compiled expressions. All
// callers for one resource must pass the same function.
func (o *Object) Made(make func(registry.Object) any) (any, error) {
	if made := o.memo.Load(); made != nil {
		return *made, nil
	}
	obj, err := o.Decoded()
	if err != nil {
		return nil, err
	}
	made := make(obj)
	o.memo.Store(&made)
	return made, nil
}

// JSON returns the object encoded as a list item: without kind and apiVersion, beginning with
// {"metadata".
func (o *Object) JSON() ([]byte, error) {
	return o.forms().json.get(!o.large(), func() ([]byte, error) {
		obj, err := o.decodeOnce()
		if err != nil {
			return nil, err
		}
		return json.Marshal(obj)
	})
}

// Metadata returns the object's metadata. It decodes the rest only if it must, and does not keep
// that. The maps and lists are shared and must not be modified.
func (o *Object) Metadata() (*metav1.PartialObjectMetadata, error) {
	asStored := !o.resource.DefaultsMetadata && o.resource.FromStore == nil
	if f := o.derived.Load(); asStored && (f == nil || f.decoded.Load() == nil) {
		if partial := codec.Metadata(o.Value); partial != nil {
			partial.ResourceVersion = version(o.Revision)
			return partial, nil
		}
	}
	obj, err := o.decodeOnce()
	if err != nil {
		return nil, err
	}
	return meta.AsPartialObjectMetadata(obj), nil
}

// MetadataJSON returns the encoded metadata, which accompanies each row of a Table.
func (o *Object) MetadataJSON() ([]byte, error) {
	return o.forms().metadata.get(true, func() ([]byte, error) {
		partial, err := o.Metadata()
		if err != nil {
			return nil, err
		}
		return json.Marshal(&partial.ObjectMeta)
	})
}

// Proto returns the object's protobuf message as a list item, without an envelope.
func (o *Object) Proto() (codec.Spliced, error) {
	return o.forms().proto.get(true, func() (codec.Spliced, error) {
		obj, err := o.decodeOnce()
		if err != nil {
			return codec.Spliced{}, err
		}
		m, ok := obj.(runtime.ProtobufReverseMarshaller)
		if !ok {
			return codec.Spliced{}, errors.New("the kind has no protobuf form")
		}
		return codec.Splice(m, o.Value)
	})
}

// At returns the same content with another revision, as in the event for a deletion.
func (o *Object) At(revision kv.Revision) *Object {
	return &Object{Key: o.Key, Revision: revision, Value: o.Value, resource: o.resource}
}
