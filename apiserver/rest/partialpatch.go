package rest

import (
	"encoding/json"
	"reflect"
	"strings"

	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"

	"github.com/xebec-io/xebec/apiserver/registry"
)

// patched returns the result of applying the patch to old, in a new object from fresh.
func (p *patch) patched(old registry.Object, fresh func() registry.Object, kind schema.GroupVersionKind) (registry.Object, error) {
	if obj := fresh(); p.applyPartial(old, obj, kind) {
		return obj, nil
	}
	obj := fresh()
	return obj, p.apply(old, obj, kind)
}

// applyPartial is a fast path for apply that skips the JSON round trip for the large fields that a
// merge patch does not mention. That round trip took two fifths of the "patch pod" row of `make
// bench-api`. It leaves errors to apply, whose messages quote the whole object.
// TestNarrowPatchEqualsWhole compares the two.
func (p *patch) applyPartial(old, obj registry.Object, kind schema.GroupVersionKind) (done bool) {
	if p.kind == types.JSONPatchType || p.unmarshal != nil {
		return false
	}
	aside := untouchedFields(p.data)
	if len(aside) == 0 {
		return false
	}
	narrow := registry.Named(old, old.GetObjectKind().GroupVersionKind())
	copyFields(narrow, obj, aside) // obj is empty, so this clears the fields
	if p.apply(narrow, obj, kind) != nil {
		return false
	}
	copyFields(obj, old.DeepCopyObject(), aside)
	return true
}

// untouchedFields returns the Go names of the large fields that a merge patch does not change.
func untouchedFields(patch []byte) (fields []string) {
	top, ok := plainKeys(patch)
	if !ok {
		return nil
	}
	if top["spec"] == nil {
		fields = append(fields, "Spec")
	}
	if top["status"] == nil {
		fields = append(fields, "Status")
	}
	if meta, ok := plainKeys(top["metadata"]); top["metadata"] == nil || ok && meta["managedFields"] == nil {
		fields = append(fields, "ManagedFields")
	}
	return fields
}

// plainKeys decodes a JSON object, unless it has a directive such as $patch, which affects keys
// that the object does not mention.
func plainKeys(data []byte) (object map[string]json.RawMessage, ok bool) {
	if json.Unmarshal(data, &object) != nil {
		return nil, false
	}
	for key := range object {
		if strings.HasPrefix(key, "$") {
			return nil, false
		}
	}
	return object, object != nil
}

// copyFields copies the named fields, skipping those that the objects' type lacks.
func copyFields(to, from any, names []string) {
	for _, name := range names {
		if field, ok := reflect.TypeOf(to).Elem().FieldByName(name); ok {
			reflect.ValueOf(to).Elem().FieldByIndex(field.Index).Set(reflect.ValueOf(from).Elem().FieldByIndex(field.Index))
		}
	}
}
