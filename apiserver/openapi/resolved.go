package openapi

import (
	"reflect"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/kube-openapi/pkg/validation/spec"

	"github.com/xebec-io/xebec/apiserver/registry"
)

// Resolved returns the schema of a resource with all references inlined. A recursive reference
// becomes an object without properties.
func Resolved(r *registry.Resource) *spec.Schema {
	if r.Schema != nil {
		return resolve(r.Schema(3), Models(reflect.TypeFor[metav1.ObjectMeta]()), nil)
	}
	goType := reflect.TypeOf(r.New()).Elem()
	types := newTypes()
	root := types.of(goType)
	models := map[string]*spec.Schema{}
	for name, definition := range types.definitions {
		models[name] = &definition
	}
	return resolve(&root, models, nil)
}

// resolve returns a copy of a schema with its references inlined. within holds the enclosing
// definitions, to detect recursion.
func resolve(s *spec.Schema, models map[string]*spec.Schema, within map[string]bool) *spec.Schema {
	if s == nil {
		return nil
	}
	if ref := s.Ref.String(); ref != "" {
		name := ref[len("#/definitions/"):]
		if within[name] || models[name] == nil {
			return &spec.Schema{SchemaProps: spec.SchemaProps{Type: spec.StringOrArray{"object"}}}
		}
		deeper := map[string]bool{name: true}
		for outer := range within {
			deeper[outer] = true
		}
		return resolve(models[name], models, deeper)
	}
	whole := *s
	if s.Properties != nil {
		whole.Properties = make(map[string]spec.Schema, len(s.Properties))
		for name, property := range s.Properties {
			whole.Properties[name] = *resolve(&property, models, within)
		}
	}
	if s.Items != nil {
		whole.Items = &spec.SchemaOrArray{Schema: resolve(s.Items.Schema, models, within)}
	}
	if s.AdditionalProperties != nil {
		whole.AdditionalProperties = &spec.SchemaOrBool{Allows: s.AdditionalProperties.Allows, Schema: resolve(s.AdditionalProperties.Schema, models, within)}
	}
	return &whole
}
