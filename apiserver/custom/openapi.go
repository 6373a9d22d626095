package custom

import (
	"fmt"
	"reflect"
	"strings"

	structural "k8s.io/apiextensions-apiserver/pkg/apiserver/schema"
	openapiv2 "k8s.io/apiextensions-apiserver/pkg/controller/openapi/v2"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/managedfields"
	"k8s.io/kube-openapi/pkg/validation/spec"

	"github.com/xebec-io/xebec/apiserver/openapi"
)

// openAPI returns the resource's schema for a version of OpenAPI. Each call builds a new one.
func (k *kind) openAPI(version int) *spec.Schema {
	anything := &spec.Schema{SchemaProps: spec.SchemaProps{Type: spec.StringOrArray{"object"}}}
	props, err := k.loadSchema()
	if err != nil || props == nil {
		return anything
	}
	schema, err := structural.NewStructural(props)
	if err != nil {
		return anything // requests for the resource report the error
	}
	schema = schema.Unfold()
	if version == 2 {
		if schema.XPreserveUnknownFields {
			return anything // kubectl would reject fields that are not listed
		}
		schema = openapiv2.ToStructuralOpenAPIV2(schema)
		(&structural.Visitor{Structural: func(s *structural.Structural) bool {
			s.Default = structural.JSON{} // as in Kubernetes, version 2 has no defaults
			return true
		}}).Visit(schema)
	}
	s := schema.ToKubeOpenAPI()
	addMeta(s)
	addEmbedded(s, version)
	var selectable []any
	for _, f := range k.version.SelectableFields {
		selectable = append(selectable, map[string]any{"fieldPath": strings.TrimPrefix(f.JSONPath, ".")})
	}
	if selectable != nil {
		s.AddExtension("x-kubernetes-selectable-fields", selectable)
	}
	return s
}

var typeMetaDoc, objectDoc = metav1.TypeMeta{}.SwaggerDoc(), metav1.PartialObjectMetadata{}.SwaggerDoc()

// addMeta adds the fields that every object has.
func addMeta(s *spec.Schema) {
	s.SetProperty("apiVersion", *spec.StringProperty().WithDescription(typeMetaDoc["apiVersion"]))
	s.SetProperty("kind", *spec.StringProperty().WithDescription(typeMetaDoc["kind"]))
	s.SetProperty("metadata", *openapi.Reference(metav1.ObjectMeta{}).WithDescription(objectDoc["metadata"]))
}

// addEmbedded adds those fields to embedded resources.
func addEmbedded(s *spec.Schema, version int) {
	if s == nil {
		return
	}
	for name, property := range s.Properties {
		addEmbedded(&property, version)
		s.Properties[name] = property
	}
	if s.Items != nil {
		addEmbedded(s.Items.Schema, version)
	}
	if s.AdditionalProperties != nil {
		addEmbedded(s.AdditionalProperties.Schema, version)
	}
	if open, _ := s.Extensions.GetBool("x-kubernetes-preserve-unknown-fields"); open && version == 2 {
		return
	}
	if embedded, _ := s.Extensions.GetBool("x-kubernetes-embedded-resource"); embedded {
		addMeta(s)
		for _, name := range []string{"apiVersion", "kind"} {
			s.AddRequired(name)
		}
	}
}

// mergeTypes returns the type converter from which server-side apply learns how each version's
// lists merge.
func (d *Definition) mergeTypes() (managedfields.TypeConverter, error) {
	models := openapi.Models(reflect.TypeFor[metav1.ObjectMeta]())
	for _, k := range d.versions {
		schema := k.openAPI(3)
		schema.AddExtension("x-kubernetes-group-version-kind", []any{map[string]any{"group": k.Group, "version": k.Version, "kind": k.Kind}})
		models[openapi.ModelName(k.GroupVersionKind)] = schema
	}
	converter, err := managedfields.NewTypeConverter(models, false)
	if err != nil {
		return nil, fmt.Errorf("build the type converter for %s: %w", d.stored.GroupVersionKind, err)
	}
	return converter, nil
}
