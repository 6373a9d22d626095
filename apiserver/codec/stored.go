// Package codec encodes and decodes API objects for storage, request bodies and responses. It
// produces the same bytes as Kubernetes.
//
// In the store and in protobuf responses, an object is wrapped in an envelope that names its kind:
//
//	6b 38 73 00            "k8s" and the version of the envelope
//	0a len TypeMeta        { 0a len apiVersion, 12 len kind }
//	12 len object          the object's own message
//	1a 00 22 00            no content encoding, no content type
//
// This is a magic number followed by runtime.Unknown of k8s.io/apimachinery. The object's bytes can
// be kept separately from the envelope, so that one encoding serves gets, lists and watches.
package codec

import (
	"bytes"
	"encoding/json"
	"fmt"

	"google.golang.org/protobuf/encoding/protowire"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/xebec-io/xebec/apiserver/registry"
)

// Message is the interface of the generated protobuf code of Kubernetes types.
type Message interface {
	runtime.ProtobufReverseMarshaller
	Reset()
	Unmarshal([]byte) error
}

var (
	magic = []byte("k8s\x00")
	tail  = []byte{0x1a, 0, 0x22, 0}
)

// AppendHead appends the part of the envelope that precedes an object of size bytes.
func AppendHead(dst []byte, meta runtime.TypeMeta, size int) []byte {
	dst = append(dst, magic...)
	dst = protowire.AppendTag(dst, 1, protowire.BytesType)
	dst = protowire.AppendVarint(dst, uint64(protowire.SizeTag(1)+protowire.SizeBytes(len(meta.APIVersion))+protowire.SizeTag(2)+protowire.SizeBytes(len(meta.Kind))))
	dst = protowire.AppendTag(dst, 1, protowire.BytesType)
	dst = protowire.AppendString(dst, meta.APIVersion)
	dst = protowire.AppendTag(dst, 2, protowire.BytesType)
	dst = protowire.AppendString(dst, meta.Kind)
	dst = protowire.AppendTag(dst, 2, protowire.BytesType)
	return protowire.AppendVarint(dst, uint64(size))
}

// AppendTail appends the part of the envelope that follows the object.
func AppendTail(dst []byte) []byte { return append(dst, tail...) }

// Wrap encodes a message in its envelope.
func Wrap(m runtime.ProtobufReverseMarshaller, meta runtime.TypeMeta) ([]byte, error) {
	size := m.Size()
	b := AppendHead(make([]byte, 0, size+len(meta.APIVersion)+len(meta.Kind)+32), meta, size)
	b = b[:len(b)+size]
	if _, err := m.MarshalToSizedBuffer(b[len(b)-size:]); err != nil {
		return nil, fmt.Errorf("encode %s: %w", meta.Kind, err)
	}
	return AppendTail(b), nil
}

// objectField is the number of the object in its envelope.
const objectField = 2

// Unwrap decodes an envelope. The object's bytes share memory with b.
func Unwrap(b []byte) (runtime.TypeMeta, []byte, error) {
	if !bytes.HasPrefix(b, magic) {
		return runtime.TypeMeta{}, nil, fmt.Errorf("provided data does not appear to be a protobuf message, expected prefix %v", magic)
	}
	// Unknown.Unmarshal would copy the object, so it gets only the other fields.
	var u runtime.Unknown
	var raw []byte
	for b = b[len(magic):]; len(b) > 0; {
		number, kind, size := protowire.ConsumeField(b)
		if size < 0 {
			size = len(b) // Unmarshal words the error as Kubernetes does
		}
		if number == objectField && kind == protowire.BytesType {
			raw = content(b[:size], objectField)
		} else if err := u.Unmarshal(b[:size]); err != nil {
			return runtime.TypeMeta{}, nil, err
		}
		b = b[size:]
	}
	return u.TypeMeta, raw, nil
}

// Encrypted is the prefix of every encrypted value. Package encryption defines the rest.
const Encrypted = "k8s:enc:"

// Unreadable returns a placeholder for a value that cannot be decrypted. Load fails on it with the
// given error text.
func Unreadable(why error) []byte { return append([]byte(Encrypted), why.Error()...) }

// Store encodes an object for storage. It omits the resourceVersion, which is the key's revision.
func Store(r *registry.Resource, obj registry.Object) (_ []byte, err error) {
	meta := runtime.TypeMeta{APIVersion: r.GroupVersion().String(), Kind: r.Kind}
	if r.StoreAs != nil {
		if obj, err = r.StoreAs(obj); err != nil {
			return nil, err
		}
		if gvk := obj.GetObjectKind().GroupVersionKind(); gvk.Kind != "" {
			meta.APIVersion, meta.Kind = gvk.ToAPIVersionAndKind()
		}
	}
	version := obj.GetResourceVersion()
	obj.SetResourceVersion("")
	defer obj.SetResourceVersion(version)
	if m, ok := obj.(runtime.ProtobufReverseMarshaller); ok {
		return Wrap(m, meta)
	}
	return json.Marshal(obj)
}

// Load decodes a value that Store or kube-apiserver wrote, and applies defaults.
func Load(r *registry.Resource, value []byte) (_ registry.Object, err error) {
	if why, ok := bytes.CutPrefix(value, []byte(Encrypted)); ok {
		return nil, fmt.Errorf("the stored value is encrypted and cannot be read: %.200q", why)
	}
	obj := r.New()
	if r.StoreAs != nil {
		if obj, err = r.StoreAs(obj); err != nil { // an empty object of the stored type
			return nil, err
		}
	}
	if m, ok := obj.(Message); ok && bytes.HasPrefix(value, magic) {
		_, raw, err := Unwrap(value)
		if err != nil {
			return nil, err
		}
		m.Reset()
		if err := m.Unmarshal(raw); err != nil {
			return nil, err
		}
	} else if err := json.Unmarshal(value, obj); err != nil {
		return nil, err
	}
	if r.FromStore != nil {
		if obj, err = r.FromStore(obj); err != nil {
			return nil, err
		}
	}
	if r.Default != nil && r.Unmarshal == nil {
		// FromStore defaults a custom resource, in its stored version.
		r.Default(obj)
	}
	return obj, nil
}
