package codec

import "k8s.io/apimachinery/pkg/runtime"

// Seal is the former name of Wrap.
//
// Deprecated: Use [Wrap].
func Seal(m runtime.ProtobufReverseMarshaller, meta runtime.TypeMeta) ([]byte, error) {
	return Wrap(m, meta)
}

// Unseal is the former name of Unwrap.
//
// Deprecated: Use [Unwrap].
func Unseal(b []byte) (runtime.TypeMeta, []byte, error) { return Unwrap(b) }
