package ownership

import (
	"bytes"
	"cmp"
	"encoding/json"
	"reflect"
	"slices"
	"strings"
	"sync"

	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// likeness tells how two Go values compare. The managedfields library mostly compares JSON forms, but
// inside an atomic list it compares structs with reflect.DeepEqual.
type likeness byte

const (
	same      likeness = iota // deeply equal
	similar                   // not deeply equal, but the JSON forms may be
	different                 // in their JSON form
)

func sameIf(equal bool) likeness {
	if equal {
		return same
	}
	return different
}

// compareValues compares two values of one type without encoding them.
func compareValues(a, b reflect.Value) likeness {
	switch a.Kind() {
	case reflect.String:
		return sameIf(a.String() == b.String())
	case reflect.Pointer:
		switch {
		case a.UnsafePointer() == b.UnsafePointer():
			return same
		case !a.IsNil() && !b.IsNil():
			return compareValues(a.Elem(), b.Elem())
		case layoutOf(a.Type().Elem()).opaque && compareValues(elemOrZero(a), elemOrZero(b)) != different:
			return similar // it may encode as null
		}
		return different
	case reflect.Struct:
		return compareStructs(a, b)
	case reflect.Slice, reflect.Map:
		switch {
		case a.Len() != b.Len():
			return different
		case a.IsNil() != b.IsNil():
			return similar
		}
		return compareElements(a, b)
	case reflect.Interface:
		return similar
	}
	return sameIf(a.Equal(b))
}

func elemOrZero(pointer reflect.Value) reflect.Value {
	if pointer.IsNil() {
		return reflect.Zero(pointer.Type().Elem())
	}
	return pointer.Elem()
}

func compareStructs(a, b reflect.Value) (result likeness) {
	l := layoutOf(a.Type())
	if l.opaque {
		return compareOpaque(a, b)
	}
	for i := 0; i < len(l.fields) && result != different; i++ {
		result = max(result, l.fields[i].compare(a, b))
	}
	return result
}

func compareOpaque(a, b reflect.Value) likeness {
	switch a.Type() {
	case timeType:
		return compareScalars(a, b, func(x, y metav1.Time) bool { return x.IsZero() == y.IsZero() && x.Unix() == y.Unix() })
	case microTimeType:
		return compareScalars(a, b, func(x, y metav1.MicroTime) bool { return x.IsZero() == y.IsZero() && x.UnixMicro() == y.UnixMicro() })
	case quantityType:
		return compareScalars(a, b, func(x, y resource.Quantity) bool { return x.String() == y.String() })
	}
	if reflect.DeepEqual(a.Interface(), b.Interface()) {
		return same
	}
	return similar
}

// compareScalars returns similar only for values with the same JSON form.
func compareScalars[T comparable](a, b reflect.Value, sameJSON func(x, y T) bool) likeness {
	x, _ := reflect.TypeAssert[T](a)
	y, _ := reflect.TypeAssert[T](b)
	switch {
	case x == y:
		return same
	case sameJSON(x, y):
		return similar
	}
	return different
}

// compareElements compares two slices or maps of one length.
func compareElements(a, b reflect.Value) (result likeness) {
	switch {
	case a.Len() == 0:
	case a.Kind() == reflect.Map:
		for entries := a.MapRange(); result != different && entries.Next(); {
			other := b.MapIndex(entries.Key())
			if !other.IsValid() {
				return different
			}
			result = max(result, compareValues(entries.Value(), other))
		}
	case a.Type().Elem().Kind() == reflect.Uint8:
		return sameIf(bytes.Equal(a.Bytes(), b.Bytes()))
	default:
		for i := 0; i < a.Len() && result != different; i++ {
			result = max(result, compareValues(a.Index(i), b.Index(i)))
		}
	}
	return result
}

// layout describes the JSON form of a struct.
type layout struct {
	opaque bool        // the form does not follow from the fields
	fields []jsonField // including those of inlined structs
}

type jsonField struct {
	name  string
	index []int
}

// compare compares this field of two structs.
func (f *jsonField) compare(a, b reflect.Value) likeness {
	return compareValues(a.FieldByIndex(f.index), b.FieldByIndex(f.index))
}

var layouts sync.Map // of *layout, by reflect.Type

func layoutOf(t reflect.Type) *layout {
	if known, ok := layouts.Load(t); ok {
		return known.(*layout)
	}
	l := &layout{opaque: reflect.PointerTo(t).Implements(reflect.TypeFor[json.Marshaler]())}
	if t.Kind() == reflect.Struct && !l.opaque {
		l.addFields(t, nil)
	}
	layouts.Store(t, l)
	return l
}

func (l *layout) addFields(t reflect.Type, at []int) {
	for f := range t.Fields() {
		name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		index, kind := slices.Concat(at, f.Index), f.Type.Kind()
		switch inlined := f.Anonymous && name == ""; {
		case !f.IsExported(), name == "-", inlined && kind != reflect.Struct:
			l.opaque = true
		case inlined:
			l.addFields(f.Type, index)
		default:
			l.fields = append(l.fields, jsonField{cmp.Or(name, f.Name), index})
		}
	}
}
