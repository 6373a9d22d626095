package rest

import (
	"encoding/json"
	"reflect"
	"strings"

	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"

	"github.com/xebec-io/xebec/apiserver/registry"
)

// patched returns old with the patch applied, as an object that fresh makes.
func (p *patch) patched(old registry.Object, fresh func() registry.Object, kind schema.GroupVersionKind) (registry.Object, error) {
	if obj := fresh(); p.applyNarrowly(old, obj, kind) {
		return obj, nil
	}
	obj := fresh()
	return obj, p.apply(old, obj, kind)
}

// applyNarrowly is apply without the way through JSON for the large fields that a merge patch does not name. That way was two fifths of
// the row "patch pod" of `make bench-api`. It leaves errors to apply, whose messages quote the whole object. TestNarrowPatchEqualsWhole
// compares the two.
func (p *patch) applyNarrowly(old, obj registry.Object, kind schema.GroupVersionKind) (done bool) {
	if p.kind == types.JSONPatchType || p.unmarshal != nil {
		return false
	}
	aside := unnamed(p.data)
	if len(aside) == 0 {
		return false
	}
	narrow := registry.Named(old, old.GetObjectKind().GroupVersionKind())
	copyFields(narrow, obj, aside) // which is empty
	if p.apply(narrow, obj, kind) != nil {
		return false
	}
	copyFields(obj, old.DeepCopyObject(), aside)
	return true
}

// unnamed returns the Go names of the large fields that a merge patch cannot change.
func unnamed(patch []byte) (fields []string) {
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

// plainKeys reads a JSON object that has no directives, such as $patch, which concern keys that it does not have.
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

// copyFields assigns those of the fields that the objects' type has.
func copyFields(to, from any, names []string) {
	for _, name := range names {
		if field, ok := reflect.TypeOf(to).Elem().FieldByName(name); ok {
			reflect.ValueOf(to).Elem().FieldByIndex(field.Index).Set(reflect.ValueOf(from).Elem().FieldByIndex(field.Index))
		}
	}
}
