package codec

import (
	"bytes"
	"sync"

	"google.golang.org/protobuf/encoding/protowire"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
)

// Spliced is a protobuf message in two pieces. The second shares memory with a stored value.
type Spliced struct{ Own, Shared []byte }

// Len is the size of the message.
func (s Spliced) Len() int { return len(s.Own) + len(s.Shared) }

var scratch = sync.Pool{New: func() any { return new(bytes.Buffer) }}

// Splice encodes a message and shares its common suffix with the stored value that it was decoded
// from. Unless a default was missing in the store, only the bytes up to the resourceVersion differ:
// about 100 bytes, whatever the size of the object.
func Splice(m runtime.ProtobufReverseMarshaller, value []byte) (Spliced, error) {
	buffer, size := scratch.Get().(*bytes.Buffer), m.Size()
	defer scratch.Put(buffer)
	buffer.Grow(size)
	message := buffer.AvailableBuffer()[:size]
	if _, err := m.MarshalToSizedBuffer(message); err != nil {
		return Spliced{}, err
	}
	value = bytes.TrimSuffix(value, tail)
	const step = 32
	own, shared := len(message), len(value)
	for min(own, shared) >= step && bytes.Equal(message[own-step:own], value[shared-step:shared]) {
		own, shared = own-step, shared-step
	}
	return Spliced{Own: bytes.Clone(message[:own]), Shared: value[shared:]}, nil
}

// Text extracts one string field from a stored object without decoding it. path holds the protobuf
// field numbers. ok is false if the value is not protobuf or lacks the field.
func Text(value []byte, path []protowire.Number) (text string, ok bool) {
	if value, ok = bytes.CutPrefix(value, magic); !ok {
		return "", false
	}
	value = content(value, objectField)
	for _, number := range path {
		value = content(value, number)
	}
	return string(value), value != nil
}

// Metadata decodes only the metadata of a stored object, which is field 1 in every kind. It returns
// nil if the value is not protobuf or is damaged.
func Metadata(value []byte) *metav1.PartialObjectMetadata {
	value, ok := bytes.CutPrefix(value, magic)
	if !ok {
		return nil
	}
	var partial metav1.PartialObjectMetadata
	if field := content(content(value, objectField), 1); field == nil || partial.ObjectMeta.Unmarshal(field) != nil {
		return nil
	}
	return &partial
}

// content returns the bytes of a field of a message, or nil.
func content(message []byte, field protowire.Number) []byte {
	for {
		number, kind, size := protowire.ConsumeField(message)
		if size < 0 {
			return nil
		}
		if number == field && kind == protowire.BytesType {
			_, _, tag := protowire.ConsumeTag(message)
			b, _ := protowire.ConsumeBytes(message[tag:])
			return b
		}
		message = message[size:]
	}
}
