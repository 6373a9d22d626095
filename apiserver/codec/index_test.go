package codec_test

import (
	"strings"
	"testing"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/xebec-io/xebec/apiserver/codec"
	"github.com/xebec-io/xebec/apiserver/registry"
)

// The protobuf field numbers of a resource's index lead to the named field. Otherwise a field
// selector would match nothing.
func TestIndexPaths(t *testing.T) {
	for _, r := range registry.All(registry.Options{}) {
		if r.Index == "" {
			continue
		}
		fields, obj := map[string]any{}, r.New()
		if err := unstructured.SetNestedField(fields, "ahoy", strings.Split(r.Index, ".")...); err != nil {
			t.Fatal(err)
		}
		if err := runtime.DefaultUnstructuredConverter.FromUnstructured(fields, obj); err != nil {
			t.Fatal(err)
		}
		value, err := codec.Store(r, obj)
		if got, _ := codec.Text(value, r.IndexPath); err != nil || got != "ahoy" {
			t.Errorf("%s: %s is %q: %v", r.Kind, r.Index, got, err)
		}
	}
}
