package ownership

import (
	"fmt"
	"strings"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"sigs.k8s.io/structured-merge-diff/v6/fieldpath"
	merge "sigs.k8s.io/structured-merge-diff/v6/schema"
	"sigs.k8s.io/structured-merge-diff/v6/typed"
	"sigs.k8s.io/structured-merge-diff/v6/value"

	"github.com/xebec-io/xebec/apiserver/registry"
)

// Merge merges a patch into an object by the rules of server-side apply, without recording an owner
// for the fields. The patch must not contain atomic lists or maps, because it would remove items
// that its author does not know about.
func (f *FieldManager) Merge(kind schema.GroupVersionKind, obj registry.Object, patch map[string]any) (registry.Object, error) {
	types, err := f.typesOf(kind, f.versions.table.View().Kind(kind))
	if err != nil {
		return nil, err
	}
	desired := &unstructured.Unstructured{Object: patch}
	desired.SetGroupVersionKind(kind)
	set, err := types.ObjectToTyped(desired)
	if err != nil {
		return nil, fmt.Errorf("failed to convert patch object to typed object: %w", err)
	}
	if whole := atomics(nil, set.Schema(), set.TypeRef(), set.AsValue()); len(whole) > 0 {
		return nil, fmt.Errorf("invalid ApplyConfiguration: may not mutate atomic arrays, maps or structs: %s", strings.Join(whole, ", "))
	}
	before, err := types.ObjectToTyped(registry.Named(obj, kind), typed.AllowDuplicates)
	if err != nil {
		return nil, fmt.Errorf("failed to convert original object to typed object: %w", err)
	}
	merged, err := before.Merge(set)
	if err != nil {
		return nil, fmt.Errorf("failed to merge patch: %w", err)
	}
	after, err := types.TypedToObject(merged)
	if err != nil {
		return nil, fmt.Errorf("failed to convert typed object to object: %w", err)
	}
	result, err := f.versions.typed(after, kind)
	if err != nil {
		return nil, err
	}
	result.GetObjectKind().SetGroupVersionKind(schema.GroupVersionKind{})
	return result, nil
}

// atomics returns the paths of the atomic lists and maps in a value.
func atomics(path fieldpath.Path, s *merge.Schema, of merge.TypeRef, v value.Value) (found []string) {
	rule, ok := s.Resolve(of)
	switch {
	case !ok:
	case v.IsMap() && rule.Map != nil:
		if rule.Map.ElementRelationship == merge.Atomic {
			found = append(found, path.String())
		}
		v.AsMap().Iterate(func(key string, item value.Value) bool {
			if field, ok := rule.Map.FindField(key); ok {
				found = append(found, atomics(append(path.Copy(), fieldpath.PathElement{FieldName: &key}), s, field.Type, item)...)
			}
			return true
		})
	case v.IsList() && rule.List != nil:
		if rule.List.ElementRelationship == merge.Atomic {
			found = append(found, path.String())
		}
		for i, items := 0, v.AsList(); i < items.Length(); i++ {
			found = append(found, atomics(append(path.Copy(), fieldpath.PathElement{Index: &i}), s, rule.List.ElementType, items.At(i))...)
		}
	}
	return found
}
