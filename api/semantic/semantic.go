// Package semantic implements semantic equality of API objects.
package semantic

import (
	"bytes"
	"reflect"

	"k8s.io/apimachinery/pkg/api/equality"
)

// Equal is a faster equality.Semantic.DeepEqual for values without cycles: an empty slice or map
// equals nil, and quantities and times are compared by value. The library guards against cycles and
// panics at every field, which took a sixth of the "patch pod" row of `make bench-api`.
// TestEqualsLibrary checks that the two agree.
func Equal(a, b any) bool { return equalAny(reflect.ValueOf(a), reflect.ValueOf(b)) }

func equalAny(a, b reflect.Value) bool {
	if !a.IsValid() || !b.IsValid() {
		return a.IsValid() == b.IsValid()
	}
	return a.Type() == b.Type() && equal(a, b)
}

// equal compares two values of one type.
func equal(a, b reflect.Value) bool {
	switch a.Kind() {
	case reflect.Pointer, reflect.Interface:
		return equalAny(a.Elem(), b.Elem())
	case reflect.Struct:
		if special, ok := equality.Semantic.Equalities[a.Type()]; ok {
			return special.Call([]reflect.Value{a, b})[0].Bool()
		}
		for i := range a.NumField() {
			if !equal(a.Field(i), b.Field(i)) {
				return false
			}
		}
		return true
	case reflect.Slice:
		return a.Len() == b.Len() && equalElements(a, b)
	case reflect.Map:
		for entries := a.MapRange(); entries.Next(); {
			if !equalAny(entries.Value(), b.MapIndex(entries.Key())) {
				return false
			}
		}
		return a.Len() == b.Len()
	}
	return a.Equal(b)
}

func equalElements(a, b reflect.Value) bool {
	if a.Type().Elem().Kind() == reflect.Uint8 {
		return bytes.Equal(a.Bytes(), b.Bytes())
	}
	for i := range a.Len() {
		if !equal(a.Index(i), b.Index(i)) {
			return false
		}
	}
	return true
}
