package openapi

import (
	"fmt"
	"reflect"
	"strings"
	"sync"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/applyconfigurations"
	"k8s.io/kube-openapi/pkg/validation/spec"
	merge "sigs.k8s.io/structured-merge-diff/v6/schema"

	"github.com/xebec-io/xebec/api/scheme"
)

// typeSet collects the definitions of Go types and of everything that they refer to.
type typeSet struct {
	version     int // the OpenAPI version, 2 or 3
	merging     []*merge.Schema
	definitions spec.Definitions
	// choices holds the oneOf definitions, for types with several JSON forms such as "1" and 1.
	// Only version 3 can express them.
	choices map[string]spec.Schema
}

// builtinMerging holds the merge rules of the built-in types. They come from client-go, which
// generates them from source comments that are not available at run time.
var builtinMerging = sync.OnceValue(func() *merge.Schema {
	pod := &corev1.Pod{TypeMeta: metav1.TypeMeta{APIVersion: "v1", Kind: "Pod"}}
	typed, err := applyconfigurations.NewTypeConverter(scheme.Scheme).ObjectToTyped(pod)
	if err != nil { // cannot fail: the schema and the pod are constants
		panic(fmt.Sprintf("read the merge rules of the built-in types: %v", err))
	}
	return typed.Schema()
})

func newTypes() *typeSet {
	return &typeSet{version: 3, merging: []*merge.Schema{builtinMerging()}, definitions: spec.Definitions{}, choices: map[string]spec.Schema{}}
}

// mergeRule returns the merge rules of a named type.
func (t *typeSet) mergeRule(name string) merge.TypeDef {
	for _, s := range t.merging {
		if rule, ok := s.FindNamedType(name); ok {
			return rule
		}
	}
	return merge.TypeDef{}
}

// Interfaces through which generated types describe themselves.
type (
	named      interface{ OpenAPIModelName() string }
	documented interface{ SwaggerDoc() map[string]string }
	// primitive types have a JSON form that differs from their Go fields. Quantities, for example,
	// are strings.
	primitive interface {
		OpenAPISchemaType() []string
		OpenAPISchemaFormat() string
	}
	choice interface{ OpenAPIV3OneOfTypes() []string }
)

// of returns the schema of a type. For a struct it adds a definition and returns a reference.
func (t *typeSet) of(goType reflect.Type) spec.Schema {
	switch goType.Kind() {
	case reflect.Pointer:
		return t.of(goType.Elem())
	case reflect.Struct:
		return t.reference(goType)
	case reflect.Slice:
		if goType.Elem().Kind() == reflect.Uint8 {
			return *spec.StrFmtProperty("byte")
		}
		element := t.of(goType.Elem())
		return *spec.ArrayProperty(&element)
	case reflect.Map:
		element := t.of(goType.Elem())
		return *spec.MapProperty(&element)
	case reflect.String:
		return *spec.StringProperty()
	case reflect.Bool:
		return *spec.BooleanProperty()
	case reflect.Int32, reflect.Uint32:
		return *spec.Int32Property()
	case reflect.Int64, reflect.Uint64, reflect.Int:
		return *spec.Int64Property()
	case reflect.Float64:
		return *spec.Float64Property()
	}
	return spec.Schema{} // any value
}

func (t *typeSet) reference(goType reflect.Type) spec.Schema {
	name := strings.ReplaceAll(goType.PkgPath(), "/", ".") + "." + goType.Name()
	value := reflect.Zero(goType).Interface()
	if n, ok := value.(named); ok {
		name = n.OpenAPIModelName()
	}
	if _, ok := t.definitions[name]; !ok {
		t.definitions[name] = spec.Schema{} // a placeholder, because types may be recursive
		t.definitions[name] = t.definition(name, goType, value)
	}
	return *spec.RefSchema("#/definitions/" + name)
}

// define adds a definition and returns a reference to it.
func (t *typeSet) define(name string, s spec.Schema) spec.Schema {
	t.definitions[name] = s
	return *spec.RefSchema("#/definitions/" + name)
}

func (t *typeSet) definition(name string, goType reflect.Type, value any) spec.Schema {
	var doc map[string]string
	if d, ok := value.(documented); ok {
		doc = d.SwaggerDoc()
	}
	s := spec.Schema{SchemaProps: spec.SchemaProps{Description: doc[""], Type: spec.StringOrArray{"object"}}}
	if p, ok := value.(primitive); ok {
		s.Type, s.Format = p.OpenAPISchemaType(), p.OpenAPISchemaFormat()
		if c, ok := value.(choice); ok {
			either := s
			either.Type = nil
			for _, kind := range c.OpenAPIV3OneOfTypes() {
				either.OneOf = append(either.OneOf, spec.Schema{SchemaProps: spec.SchemaProps{Type: spec.StringOrArray{kind}}})
			}
			t.choices[name] = either
		}
		return s
	}
	rule := t.mergeRule(name)
	if rule.Map != nil && rule.Map.ElementRelationship == merge.Atomic {
		s.AddExtension("x-kubernetes-map-type", "atomic")
	}
	t.fields(&s, name, goType, doc, mergeRules(rule))
	if object, ok := reflect.New(goType).Interface().(runtime.Object); ok {
		if kinds, _, err := scheme.Scheme.ObjectKinds(object); err == nil {
			var list []any
			for _, kind := range kinds {
				if kind.Version != runtime.APIVersionInternal {
					list = append(list, kindExtension(kind))
				}
			}
			s.AddExtension(kindKey, list)
		}
	}
	return s
}

const kindKey = "x-kubernetes-group-version-kind"

func kindExtension(kind schema.GroupVersionKind) map[string]any {
	return map[string]any{"group": kind.Group, "version": kind.Version, "kind": kind.Kind}
}

// mergeRules returns the merge rule of each field of a type, by field name.
func mergeRules(of merge.TypeDef) map[string]merge.StructField {
	rules := map[string]merge.StructField{}
	if of.Map != nil {
		for _, f := range of.Map.Fields {
			rules[f.Name] = f
		}
	}
	return rules
}

func (t *typeSet) fields(s *spec.Schema, model string, goType reflect.Type, doc map[string]string, rules map[string]merge.StructField) {
	for f := range goType.Fields() {
		name, options, _ := strings.Cut(f.Tag.Get("json"), ",")
		switch {
		case name == "-" || !f.IsExported():
			continue
		case f.Anonymous && name == "":
			inner := doc
			if d, ok := reflect.Zero(f.Type).Interface().(documented); ok {
				inner = d.SwaggerDoc()
			}
			t.fields(s, model, f.Type, inner, rules)
			continue
		}
		property := t.of(f.Type)
		property.Description = doc[name]
		if rule, ok := rules[name]; ok {
			if t.version == 3 { // as in Kubernetes, version 2 has no defaults
				property.Default = rule.Default
			}
			mergeExtensions(&property, rule.Type)
		}
		for key, tag := range map[string]string{"x-kubernetes-patch-strategy": "patchStrategy", "x-kubernetes-patch-merge-key": "patchMergeKey"} {
			if value := f.Tag.Get(tag); value != "" {
				property.AddExtension(key, value)
			}
		}
		s.SetProperty(name, property)
		if required(model, name, strings.Split(options, ",")) {
			s.AddRequired(name)
		}
	}
}

// mergeExtensions adds the list type or map type, by which server-side apply merges the field.
func mergeExtensions(property *spec.Schema, rule merge.TypeRef) {
	switch {
	case rule.Inlined.List != nil && rule.Inlined.List.ElementRelationship == merge.Atomic:
		property.AddExtension("x-kubernetes-list-type", "atomic")
	case rule.Inlined.List != nil && len(rule.Inlined.List.Keys) > 0:
		property.AddExtension("x-kubernetes-list-type", "map")
		property.AddExtension("x-kubernetes-list-map-keys", rule.Inlined.List.Keys)
	case rule.Inlined.List != nil:
		property.AddExtension("x-kubernetes-list-type", "set")
	case rule.Inlined.Map != nil && rule.Inlined.Map.ElementRelationship == merge.Atomic,
		rule.ElementRelationship != nil && *rule.ElementRelationship == merge.Atomic:
		property.AddExtension("x-kubernetes-map-type", "atomic")
	}
}
