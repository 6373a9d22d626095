package gatewaycrd

import (
	"fmt"
	"reflect"
	"slices"
	"strings"

	apiextensions "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

type schema = apiextensions.JSONSchemaProps

// schemaOf describes the JSON form of a type, with the rules for the type and for its fields.
func schemaOf(t reflect.Type) (s schema) {
	switch kind := t.Kind(); {
	case kind == reflect.Pointer:
		return schemaOf(t.Elem())
	case t == reflect.TypeFor[metav1.ObjectMeta]():
		s.Type = "object"
	case t == reflect.TypeFor[metav1.Time]():
		s.Type, s.Format = "string", "date-time"
	case kind == reflect.Struct:
		s.Type, s.Properties = "object", map[string]schema{}
		addFields(&s, t)
	case kind == reflect.Slice:
		s.Type, s.Items = "array", &apiextensions.JSONSchemaPropsOrArray{Schema: new(schemaOf(t.Elem()))}
	case kind == reflect.Map:
		s.Type, s.AdditionalProperties = "object", &apiextensions.JSONSchemaPropsOrBool{Allows: true, Schema: new(schemaOf(t.Elem()))}
	case kind == reflect.String:
		s.Type = "string"
	case kind == reflect.Bool:
		s.Type = "boolean"
	case kind == reflect.Int32:
		// One number that overflowed its Go type would make the whole list unreadable.
		s.Type, s.Format = "integer", "int32"
		between(0, 1<<31-1)(&s)
	case kind == reflect.Int || kind == reflect.Int64:
		s.Type, s.Format = "integer", "int64"
	default:
		panic(fmt.Sprintf("no schema for %v", t))
	}
	apply(&s, t.Name())
	return s
}

func addFields(s *schema, t reflect.Type) {
	for f := range t.Fields() {
		name, options, _ := strings.Cut(f.Tag.Get("json"), ",")
		path := t.Name() + "." + name
		switch {
		case name == "":
			addFields(s, f.Type)
		case !slices.Contains(experimental, name):
			field := schemaOf(f.Type)
			apply(&field, "."+name, path)
			s.Properties[name] = field
			if options == "" || slices.Contains(required, path) {
				s.Required = append(s.Required, name)
			}
		}
	}
}

func apply(s *schema, keys ...string) {
	for _, key := range keys {
		for _, rule := range rules[key] {
			rule(s)
		}
	}
}

type rule func(*schema)

func byDefault(json string) rule {
	return func(s *schema) { s.Default = &apiextensions.JSON{Raw: []byte(json)} }
}

func oneOf(values ...any) rule {
	return func(s *schema) {
		s.Enum = nil
		for _, v := range values {
			s.Enum = append(s.Enum, apiextensions.JSON{Raw: fmt.Appendf(nil, "%#v", v)})
		}
	}
}

func between(least, most float64) rule {
	return func(s *schema) { s.Minimum, s.Maximum = &least, &most }
}

// text limits a string. The pattern may be empty.
func text(longest int64, pattern string) rule {
	return func(s *schema) {
		if s.MaxLength = &longest; pattern != "" {
			s.Pattern = "^(" + pattern + ")$"
		}
	}
}

func items(least, most int64) rule {
	return func(s *schema) {
		if s.MinItems, s.MaxItems = nil, &most; least > 0 {
			s.MinItems = &least
		}
	}
}

// keyed makes a list a map for server-side apply, and its keys unique.
func keyed(key string) rule {
	return func(s *schema) { s.XListType, s.XListMapKeys = new("map"), []string{key} }
}
