package codec

import (
	"bytes"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/serializer/protobuf"
	"k8s.io/client-go/kubernetes/scheme"
)

// The stored bytes are identical to those that Kubernetes stores.
func TestSealLikeKubernetes(t *testing.T) {
	kind := corev1.SchemeGroupVersion.WithKind("ConfigMap")
	obj := &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: "m", Labels: map[string]string{"a": "b", "c": "d"}}, Data: map[string]string{"k": "v"}}
	got, err := Encode(obj, kind, Protobuf)
	if err != nil {
		t.Fatal(err)
	}
	obj.SetGroupVersionKind(kind)
	var want bytes.Buffer
	if err := protobuf.NewSerializer(scheme.Scheme, scheme.Scheme).Encode(obj, &want); err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(got, want.Bytes()) {
		t.Errorf("got  %x\nwant %x", got, want.Bytes())
	}
}

// Request bodies are untrusted: decoding any input must return a result or an error.
func FuzzDecode(f *testing.F) {
	sealed, err := Encode(&corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: "p"}}, corev1.SchemeGroupVersion.WithKind("Pod"), Protobuf)
	if err != nil {
		f.Fatal(err)
	}
	f.Add(uint8(0), []byte(`{"kind":"Pod","apiVersion":"v1","metadata":{"name":"p"},"spec":{"containers":[{"name":"c","x":1}]}}`))
	f.Add(uint8(1), []byte("metadata:\n  name: p\n  name: q\n"))
	f.Add(uint8(2), sealed)
	f.Fuzz(func(t *testing.T, format uint8, data []byte) {
		body := Body{Format: Formats[int(format)%len(Formats)], Data: data, Validation: metav1.FieldValidationStrict}
		pod := &corev1.Pod{}
		if _, err := body.Decode(pod, corev1.SchemeGroupVersion.WithKind("Pod")); err == nil && body.Format == Protobuf {
			if _, err := Encode(pod, corev1.SchemeGroupVersion.WithKind("Pod"), Protobuf); err != nil {
				t.Errorf("decoded, but does not encode: %v", err)
			}
		}
	})
}
