package custom

import (
	"math"
	"strings"

	apiextensionsv1 "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/xebec-io/xebec/apiserver/registry"
)

// path splits a simple JSONPath such as ".spec.replicas".
func path(s string) []string { return strings.Split(strings.TrimPrefix(s, "."), ".") }

func scale(s *apiextensionsv1.CustomResourceSubresourceScale) *registry.Scale {
	desired, present := path(s.SpecReplicasPath), path(s.StatusReplicasPath)
	return &registry.Scale{
		Path: desired,
		Unset: func(obj registry.Object) bool {
			_, ok, err := unstructured.NestedInt64(obj.(*Object).Content, desired...)
			return !ok || err != nil
		},
		Replicas: func(obj registry.Object) (spec, status int32, selector string) {
			content := obj.(*Object).Content
			// Validation has checked the types.
			want, _, _ := unstructured.NestedInt64(content, desired...)
			have, _, _ := unstructured.NestedInt64(content, present...)
			if s.LabelSelectorPath != nil {
				selector, _, _ = unstructured.NestedString(content, path(*s.LabelSelectorPath)...)
			}
			return int32(want), int32(have), selector
		},
		Set: func(obj registry.Object, replicas int32) {
			content := obj.(*Object).Content
			// Fails only if a parent is not an object, which the schema forbids.
			_ = unstructured.SetNestedField(content, int64(replicas), desired...)
		},
	}
}

// validateReplicas checks the fields that the scale subresource reads.
func (k *kind) validateReplicas(whole map[string]any) (errs field.ErrorList) {
	if k.version.Subresources == nil || k.version.Subresources.Scale == nil {
		return nil
	}
	s := k.version.Subresources.Scale
	for _, name := range []string{s.SpecReplicasPath, s.StatusReplicasPath} {
		n, _, err := unstructured.NestedInt64(whole, path(name)...)
		switch {
		case err != nil:
			errs = append(errs, field.Invalid(field.NewPath(name), n, err.Error()))
		case n < 0:
			errs = append(errs, field.Invalid(field.NewPath(name), n, "should be a non-negative integer"))
		case n > math.MaxInt32:
			errs = append(errs, field.Invalid(field.NewPath(name), n, "should be less than or equal to 2147483647"))
		}
	}
	if s.LabelSelectorPath != nil {
		if selector, _, err := unstructured.NestedString(whole, path(*s.LabelSelectorPath)...); err != nil {
			errs = append(errs, field.Invalid(field.NewPath(*s.LabelSelectorPath), selector, err.Error()))
		}
	}
	return errs
}
