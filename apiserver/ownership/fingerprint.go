package ownership

import (
	"hash/maphash"
	"math"
	"reflect"

	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/apiserver/registry"
)

// fingerprint returns a hash that is equal for objects of one type with the same set fields, map
// keys and lists. The full content of lists is hashed, because their items are identified by key
// fields. It returns false for an object that holds values of unknown types.
//
// The managedFields of new objects are memoized by fingerprint. Most objects come from a template,
// such as the pods of a Deployment or similar events, and differ only in names and values, which
// managedFields do not contain. Comparing a new object with an empty one took a third of a create
// (BenchmarkCreate).
func (m *memo) fingerprint(obj registry.Object) (uint64, bool) {
	var h maphash.Hash
	h.SetSeed(m.seed)
	ok := hashStructure(&h, reflect.ValueOf(obj).Elem(), false)
	return h.Sum64(), ok
}

var (
	timeType      = reflect.TypeFor[metav1.Time]()
	microTimeType = reflect.TypeFor[metav1.MicroTime]()
	quantityType  = reflect.TypeFor[resource.Quantity]()
)

// hashStructure hashes whether a value is set and, inside a list, its content. Every value writes
// its own prefix, so that adjacent values cannot be confused.
func hashStructure(h *maphash.Hash, v reflect.Value, inList bool) bool {
	if v.IsZero() {
		h.WriteByte(0)
		return true
	}
	h.WriteByte(1)
	switch v.Kind() {
	case reflect.Pointer:
		return hashStructure(h, v.Elem(), inList)
	case reflect.Struct:
		switch v.Type() {
		case timeType, microTimeType, quantityType: // a scalar in JSON, and never a list key
			return true
		}
		for i := range v.NumField() {
			if !hashStructure(h, v.Field(i), inList) {
				return false
			}
		}
		return true
	case reflect.Slice:
		writeNumber(h, uint64(v.Len()))
		if v.Type().Elem().Kind() == reflect.Uint8 {
			h.Write(v.Bytes())
			return true
		}
		for i := range v.Len() {
			if !hashStructure(h, v.Index(i), true) {
				return false
			}
		}
		return true
	case reflect.Map:
		sum := uint64(0) // order-independent, because map iteration is random
		for entries := v.MapRange(); entries.Next(); {
			if entries.Key().Kind() != reflect.String {
				return false
			}
			var e maphash.Hash
			e.SetSeed(h.Seed())
			writeString(&e, entries.Key().String())
			if !hashStructure(&e, entries.Value(), inList) {
				return false
			}
			sum += e.Sum64()
		}
		writeNumber(h, uint64(v.Len()))
		writeNumber(h, sum)
		return true
	}
	if inList {
		return writeScalar(h, v)
	}
	return v.Kind() == reflect.String || v.Kind() == reflect.Bool || v.CanInt() || v.CanUint() || v.CanFloat()
}

func writeScalar(h *maphash.Hash, v reflect.Value) bool {
	switch {
	case v.Kind() == reflect.String:
		writeString(h, v.String())
	case v.Kind() == reflect.Bool: // it must be true, since it is not zero
	case v.CanInt():
		writeNumber(h, uint64(v.Int()))
	case v.CanUint():
		writeNumber(h, v.Uint())
	case v.CanFloat():
		writeNumber(h, math.Float64bits(v.Float()))
	default:
		return false
	}
	return true
}

func writeString(h *maphash.Hash, s string) {
	writeNumber(h, uint64(len(s)))
	h.WriteString(s)
}

func writeNumber(h *maphash.Hash, n uint64) { maphash.WriteComparable(h, n) }
