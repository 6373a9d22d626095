package ownership

import (
	"hash/maphash"
	"math"
	"reflect"

	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/apiserver/registry"
)

// shape is the same for objects of a type that have the same fields, the same keys in their maps and the same lists. Lists count with all that is in them,
// because their items are known by some of it. It has no answer for objects that hold values of unknown types.
//
// The accounts of new objects are remembered by it. Most are made from a template and differ in names and values only, which no account
// mentions: the pods of a deployment, the events of a kind. To compare a new object with nothing took a third of its creation (BenchmarkCreate).
func (m *memory) shape(obj registry.Object) (uint64, bool) {
	var h maphash.Hash
	h.SetSeed(m.seed)
	ok := outline(&h, reflect.ValueOf(obj).Elem(), false)
	return h.Sum64(), ok
}

var (
	timeType      = reflect.TypeFor[metav1.Time]()
	microTimeType = reflect.TypeFor[metav1.MicroTime]()
	quantityType  = reflect.TypeFor[resource.Quantity]()
)

// outline hashes what matters of a value: whether it is set and, in a list, what it is. Every value writes a prefix of its own, so that neighbours cannot be confused.
func outline(h *maphash.Hash, v reflect.Value, inList bool) bool {
	if v.IsZero() {
		h.WriteByte(0)
		return true
	}
	h.WriteByte(1)
	switch v.Kind() {
	case reflect.Pointer:
		return outline(h, v.Elem(), inList)
	case reflect.Struct:
		switch v.Type() {
		case timeType, microTimeType, quantityType: // one value in JSON, and never a key
			return true
		}
		for i := range v.NumField() {
			if !outline(h, v.Field(i), inList) {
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
			if !outline(h, v.Index(i), true) {
				return false
			}
		}
		return true
	case reflect.Map:
		sum := uint64(0) // the order of a map is random
		for entries := v.MapRange(); entries.Next(); {
			if entries.Key().Kind() != reflect.String {
				return false
			}
			var e maphash.Hash
			e.SetSeed(h.Seed())
			writeString(&e, entries.Key().String())
			if !outline(&e, entries.Value(), inList) {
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
	case v.Kind() == reflect.Bool: // it is true, or it would be zero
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
