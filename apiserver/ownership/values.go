package ownership

import (
	"encoding/json"
	"hash/maphash"
	"reflect"
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// newValues hashes the positions at which two addressable values of one type differ. It reports
// whether they differ only in scalars that both have, outside of lists, such as a lease's renewal
// time or a label's value. In that case the positions alone determine the result of the
// managedfields library's comparison, which takes a tenth of the "renew lease" row of `make
// bench-api`. TestNewValuesTellsChangesApart checks this against the library.
func newValues(h *maphash.Hash, a, b reflect.Value) bool {
	differ := func(so bool) bool {
		maphash.WriteComparable(h, so)
		return true
	}
	if none := a.IsZero(); none || b.IsZero() {
		return none && b.IsZero() && differ(false)
	}
	switch x, y := a.Addr().Interface(), b.Addr().Interface(); x := x.(type) {
	case *metav1.Time: // compared at the precision of their JSON form
		return x.IsZero() == y.(*metav1.Time).IsZero() && differ(x.Unix() != y.(*metav1.Time).Unix())
	case *metav1.MicroTime:
		return x.IsZero() == y.(*metav1.MicroTime).IsZero() && differ(x.UnixMicro() != y.(*metav1.MicroTime).UnixMicro())
	case *map[string]string:
		return differ(true) && newStringValues(h, *x, *y.(*map[string]string))
	case json.Marshaler: // its JSON form differs from its Go fields
		return reflect.DeepEqual(x, y) && differ(false)
	}
	switch {
	case a.Kind() == reflect.Pointer:
		return differ(true) && newValues(h, a.Elem(), b.Elem())
	case a.Kind() == reflect.String || a.CanInt():
		return differ(!a.Equal(b))
	case a.Kind() == reflect.Struct:
		differ(true)
		for i := range a.NumField() {
			if !a.Field(i).CanInterface() || !newValues(h, a.Field(i), b.Field(i)) {
				return false
			}
		}
		return true
	}
	return reflect.DeepEqual(a.Addr().Interface(), b.Addr().Interface()) && differ(false)
}

// newStringValues is newValues for string maps, such as labels.
func newStringValues(h *maphash.Hash, a, b map[string]string) bool {
	if len(a) != len(b) {
		return false
	}
	var changed []string
	for key, was := range a {
		if is, ok := b[key]; !ok {
			return false
		} else if is != was {
			changed = append(changed, key)
		}
	}
	slices.Sort(changed)
	writeNumber(h, uint64(len(changed)))
	for _, key := range changed {
		writeString(h, key)
	}
	return true
}
