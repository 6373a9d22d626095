// Package openapi serves the OpenAPI v3 documents (one per group and version) and the OpenAPI v2
// document, which it computes from the registry's resources and their Go types. `kubectl explain`
// prints them, and `kubectl apply` uses them to find the merge strategy of lists and whether the
// server validates fields.
//
// A document is built on its first request, and only its compressed bytes are kept. The Go values
// from which it is encoded take ten times the size of its JSON.
package openapi

import (
	"reflect"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/kube-openapi/pkg/openapiconv"
	"k8s.io/kube-openapi/pkg/spec3"
	"k8s.io/kube-openapi/pkg/validation/spec"

	"github.com/xebec-io/xebec/apiserver/registry"
)

func describeV3(resources []*registry.Resource) (*spec3.OpenAPI, error) {
	document, choices, err := describe(resources, 3)
	if err != nil {
		return nil, err
	}
	converted := openapiconv.ConvertV2ToV3(document)
	for name, schema := range choices {
		converted.Components.Schemas[name] = &schema
	}
	return converted, nil
}

// root returns the URL path of a group and version.
func root(v schema.GroupVersion) string {
	if v.Group == "" {
		return "/api/" + v.Version
	}
	return "/apis/" + v.Group + "/" + v.Version
}

// describe builds the document of some resources for a version of OpenAPI. The result has the form
// of version 2; choices holds the oneOf definitions that only version 3 can express.
func describe(resources []*registry.Resource, version int) (_ *spec.Swagger, choices map[string]spec.Schema, _ error) {
	types := newTypes()
	types.version = version
	for _, r := range resources {
		if r.Types == nil || r.Schema != nil {
			continue
		}
		converter, err := r.Types()
		if err != nil {
			return nil, nil, err
		}
		obj := r.New()
		obj.GetObjectKind().SetGroupVersionKind(r.GroupVersion().WithKind(r.Kind))
		typed, err := converter.ObjectToTyped(obj)
		if err != nil {
			return nil, nil, err
		}
		types.merging = append(types.merging, typed.Schema())
	}
	paths := map[string]spec.PathItem{}
	for _, r := range resources {
		(&routes{Resource: r, types: types, paths: paths}).add()
	}
	return &spec.Swagger{SwaggerProps: spec.SwaggerProps{
		Swagger:     "2.0",
		Info:        &spec.Info{InfoProps: spec.InfoProps{Title: "Kubernetes", Version: "v1.37"}},
		Paths:       &spec.Paths{Paths: paths},
		Definitions: types.definitions,
	}}, types.choices, nil
}

// Models returns the definitions of Go types and of all that they refer to, by name.
func Models(goTypes ...reflect.Type) map[string]*spec.Schema {
	types := newTypes()
	for _, t := range goTypes {
		types.of(t)
	}
	models := map[string]*spec.Schema{}
	for name, definition := range types.definitions {
		models[name] = &definition
	}
	return models
}

// ModelName is the name of a custom kind's definition, such as com.example.v1.Widget.
func ModelName(kind schema.GroupVersionKind) string {
	parts := strings.Split(kind.Group, ".")
	slices.Reverse(parts)
	return strings.Join(parts, ".") + "." + kind.Version + "." + kind.Kind
}

// Reference returns a $ref to the definition of a Go type.
func Reference(value interface{ OpenAPIModelName() string }) *spec.Schema {
	return spec.RefSchema("#/definitions/" + value.OpenAPIModelName())
}
