// Package intern lets similar read-only objects share memory (structural sharing).
//
// The pods of one Deployment differ in a few names, addresses and times. All the rest, such as
// labels, probes, resources and most of managedFields, is decoded into separate memory for each pod,
// and the garbage collector marks each copy. [Like] replaces those copies with references into a
// model, and [Models] chooses the model.
package intern

import (
	"bytes"
	"reflect"
	"sync"
	"weak"
)

// Like returns a value that is deeply equal to *obj, and that shares with *model all strings,
// pointers, slices and maps that are equal in both. It modifies neither. The result also shares
// memory with obj, so none of the three may be modified afterwards.
func Like[T any](obj, model *T) *T {
	result := *obj
	share(reflect.ValueOf(&result).Elem(), reflect.ValueOf(model).Elem())
	return &result
}

// share writes only to v itself. It copies what v refers to before it descends.
func share(v, model reflect.Value) {
	if !v.CanSet() { // an unexported field
		return
	}
	switch v.Kind() {
	case reflect.String:
		if v.String() == model.String() {
			v.Set(model)
		}
	case reflect.Struct:
		for i := range v.NumField() {
			share(v.Field(i), model.Field(i))
		}
	case reflect.Pointer, reflect.Slice, reflect.Map:
		switch {
		case v.IsNil() || model.IsNil():
		case identical(v, model):
			v.Set(model)
		case v.Kind() != reflect.Map && v.Type().Elem().Kind() == reflect.Struct:
			shareElements(v, model)
		}
	}
}

// identical is reflect.DeepEqual for values without cycles. It does not pay for detecting them.
func identical(a, b reflect.Value) bool {
	switch a.Kind() {
	case reflect.String:
		return a.String() == b.String()
	case reflect.Pointer:
		return a.UnsafePointer() == b.UnsafePointer() || !a.IsNil() && !b.IsNil() && identical(a.Elem(), b.Elem())
	case reflect.Struct:
		for i := range a.NumField() {
			if !identical(a.Field(i), b.Field(i)) {
				return false
			}
		}
		return true
	case reflect.Slice, reflect.Map:
		return a.IsNil() == b.IsNil() && a.Len() == b.Len() && (a.Len() == 0 || identicalElements(a, b))
	}
	return a.Kind() != reflect.Interface && a.Equal(b)
}

func identicalElements(a, b reflect.Value) bool {
	switch {
	case a.Kind() == reflect.Map:
		for entries := a.MapRange(); entries.Next(); {
			if other := b.MapIndex(entries.Key()); !other.IsValid() || !identical(entries.Value(), other) {
				return false
			}
		}
	case a.Type().Elem().Kind() == reflect.Uint8:
		return bytes.Equal(a.Bytes(), b.Bytes())
	default:
		for i := range a.Len() {
			if !identical(a.Index(i), b.Index(i)) {
				return false
			}
		}
	}
	return true
}

func shareElements(v, model reflect.Value) {
	if v.Kind() == reflect.Pointer {
		clone := reflect.New(v.Type().Elem())
		clone.Elem().Set(v.Elem())
		share(clone.Elem(), model.Elem())
		v.Set(clone)
		return
	}
	clone := reflect.MakeSlice(v.Type(), v.Len(), v.Len())
	reflect.Copy(clone, v)
	for i := range min(v.Len(), model.Len()) {
		share(clone.Index(i), model.Index(i))
	}
	v.Set(clone)
}

// maxModels is the number of families that have a model at the same time.
const maxModels = 1 << 14

// Models remembers one object of each family K, without keeping it alive. The zero value is ready,
// and it is safe for concurrent use.
type Models[K comparable, T any] struct {
	mu     sync.Mutex
	models map[K]weak.Pointer[T]
}

// Share returns Like(obj, the model of its family). If the family has none, obj becomes its model.
func (m *Models[K, T]) Share(family K, obj *T) *T {
	m.mu.Lock()
	model := m.models[family].Value()
	if model == nil {
		if m.models == nil || len(m.models) >= maxModels {
			m.models = map[K]weak.Pointer[T]{}
		}
		m.models[family] = weak.Make(obj)
	}
	m.mu.Unlock()
	if model == nil {
		return obj
	}
	return Like(obj, model)
}
