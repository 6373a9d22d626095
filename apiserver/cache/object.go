package cache

import (
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"

	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/apiserver/codec"
	"github.com/xebec-io/xebec/apiserver/registry"
)

// Object is one state of one API object. It never changes: everybody who lists, watches or reads it shares the decoded form and the encodings,
// which are made when first needed. All methods are safe from any goroutine.
type Object struct {
	Key      string // in the store: /registry/pods/default/web
	Revision kv.Revision
	Value    []byte // as stored, but never encrypted

	resource *registry.Resource

	decoded        lazy[registry.Object]
	json, metadata lazy[[]byte]
	proto          lazy[codec.Spliced]

	made atomic.Pointer[any]
}

// lazy is a value that the first who needs it makes for all.
type lazy[T any] struct {
	atomic.Pointer[outcome[T]]
	making sync.Mutex
}

type outcome[T any] struct {
	value T
	err   error
}

func (l *lazy[T]) get(make func() (T, error)) (T, error) {
	o := l.Load()
	if o == nil {
		l.making.Lock()
		defer l.making.Unlock()
		if o = l.Load(); o == nil {
			o = &outcome[T]{}
			o.value, o.err = make()
			l.Store(o)
		}
	}
	return o.value, o.err
}

// NewObject is the object that a key of the store holds. decoded may be nil; else it becomes the object's: the caller must not change it any more.
func NewObject(r *registry.Resource, key string, revision kv.Revision, value []byte, decoded registry.Object) *Object {
	o := &Object{Key: key, Revision: revision, Value: value, resource: r}
	if decoded != nil {
		o.decoded.Store(&outcome[registry.Object]{value: o.stamp(decoded)})
	}
	return o
}

func (o *Object) stamp(obj registry.Object) registry.Object {
	obj.SetResourceVersion(version(o.Revision))
	obj.GetObjectKind().SetGroupVersionKind(schema.GroupVersionKind{})
	return obj
}

// version is a revision as clients see it. What was never written (a dry run) has none.
func version(r kv.Revision) string {
	if r == 0 {
		return ""
	}
	return strconv.FormatInt(int64(r), 10)
}

// Decoded is the object with its resourceVersion and without its kind and apiVersion. It is shared: read only.
func (o *Object) Decoded() (registry.Object, error) { return o.decoded.get(o.load) }

func (o *Object) load() (registry.Object, error) {
	obj, err := codec.Load(o.resource, o.Value)
	if err != nil {
		return nil, fmt.Errorf("decode %s at revision %d: %w", o.Key, o.Revision, err)
	}
	return o.stamp(obj), nil
}

// cheap reports whether the object may be decoded more than once. A custom one may need a webhook for it.
func (o *Object) cheap() bool { return o.resource.Unmarshal == nil }

// glance is Decoded for who only makes an encoding of it. That is no reason to keep a form which is several times as large, and all pointers.
func (o *Object) glance() (registry.Object, error) {
	if o.cheap() && o.decoded.Load() == nil {
		return o.load()
	}
	return o.Decoded()
}

// shrink lets go of the large forms of a state that is past. Who still needs them makes them again.
func (o *Object) shrink() {
	if o.cheap() {
		o.decoded.Store(nil)
		o.json.Store(nil)
		o.metadata.Store(nil)
	}
}

// Made is what make turns the object into, such as a policy with its expressions read. It is kept as long as this state of the object: make must always give the same.
func (o *Object) Made(make func(registry.Object) any) (any, error) {
	if made := o.made.Load(); made != nil {
		return *made, nil
	}
	obj, err := o.Decoded()
	if err != nil {
		return nil, err
	}
	made := make(obj)
	o.made.Store(&made)
	return made, nil
}

// JSON is the object as it stands in a list: without kind and apiVersion, beginning with {"metadata".
func (o *Object) JSON() ([]byte, error) {
	return o.json.get(func() ([]byte, error) {
		obj, err := o.glance()
		if err != nil {
			return nil, err
		}
		return json.Marshal(obj)
	})
}

// MetadataJSON is the value of the object's field metadata, which stands beside each row of a table.
func (o *Object) MetadataJSON() ([]byte, error) {
	return o.metadata.get(func() ([]byte, error) {
		obj, err := o.glance()
		if err != nil {
			return nil, err
		}
		return json.Marshal(&meta.AsPartialObjectMetadata(obj).ObjectMeta)
	})
}

// Proto is the object's protobuf message as it stands in a list: without an envelope.
func (o *Object) Proto() (codec.Spliced, error) {
	return o.proto.get(func() (codec.Spliced, error) {
		obj, err := o.glance()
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

// At is the same content as of another revision: what a watcher is told when an object is gone.
func (o *Object) At(revision kv.Revision) *Object {
	return &Object{Key: o.Key, Revision: revision, Value: o.Value, resource: o.resource}
}
