package ownership

import (
	"fmt"
	"math/rand"
	"reflect"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	appsv1 "k8s.io/api/apps/v1"
	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/intstr"
	"sigs.k8s.io/structured-merge-diff/v6/fieldpath"
	"sigs.k8s.io/structured-merge-diff/v6/typed"

	"github.com/xebec-io/xebec/apiserver/registry"
)

// scramble changes what a random path leads to. The path comes from where, and the new value from
// what, out of few, so that many changes are equal or nearly so.
func scramble(v reflect.Value, where, what *rand.Rand) {
	pick := func(values ...any) { v.Set(reflect.ValueOf(values[what.Intn(len(values))]).Convert(v.Type())) }
	at := func(nanoseconds int64) time.Time { return time.Unix(1, nanoseconds) }
	switch v.Interface().(type) {
	case metav1.Time:
		pick(metav1.Time{}, metav1.NewTime(time.Time{}.Local()), metav1.NewTime(at(0)), metav1.NewTime(at(1e3)), metav1.NewTime(at(1e9)))
		return
	case metav1.MicroTime:
		pick(metav1.MicroTime{}, metav1.NewMicroTime(at(0)), metav1.NewMicroTime(at(1)), metav1.NewMicroTime(at(1e3)))
		return
	case resource.Quantity:
		pick(resource.Quantity{}, resource.MustParse("0"), resource.MustParse("1"), resource.MustParse("1000m"))
		return
	case intstr.IntOrString:
		pick(intstr.FromInt32(0), intstr.FromInt32(1), intstr.FromString(""))
		return
	case metav1.TypeMeta, []metav1.ManagedFieldsEntry:
		return
	}
	switch v.Kind() {
	case reflect.String:
		pick("", "a", "b", "TCP")
	case reflect.Bool:
		pick(false, true)
	case reflect.Int32, reflect.Int64, reflect.Uint8:
		pick(0, 1, 2)
	case reflect.Struct:
		scramble(v.Field(where.Intn(v.NumField())), where, what)
	case reflect.Pointer:
		if v.IsNil() {
			v.Set(reflect.New(v.Type().Elem()))
		}
		if scramble(v.Elem(), where, what); what.Intn(6) == 0 {
			v.SetZero()
		}
	case reflect.Slice:
		if v.Len() == 0 || what.Intn(4) == 0 {
			v.Set(reflect.Append(v, reflect.Zero(v.Type().Elem())))
			if item := v.Index(v.Len() - 1); item.Kind() == reflect.Struct {
				for _, key := range []string{"Name", "Type", "IP", "UID", "Port", "Protocol", "MountPath"} {
					if field := item.FieldByName(key); field.IsValid() {
						scramble(field, where, what)
					}
				}
			}
		}
		scramble(v.Index(what.Intn(v.Len())), where, what)
		pick(v.Interface(), v.Interface(), v.Interface(), v.Interface(), v.Slice(1, v.Len()).Interface(), reflect.Zero(v.Type()).Interface())
	case reflect.Map:
		if v.IsNil() {
			v.Set(reflect.MakeMap(v.Type()))
		}
		value := reflect.New(v.Type().Elem()).Elem()
		if scramble(value, where, what); what.Intn(4) == 0 {
			value = reflect.Value{}
		}
		v.SetMapIndex(reflect.ValueOf(fmt.Sprint(what.Intn(2))).Convert(v.Type().Key()), value)
	}
}

func TestChangesWithOneHashAreEqualForTheLibrary(t *testing.T) {
	f := New(registry.NewTable(nil))
	for _, kind := range []schema.GroupVersionKind{
		corev1.SchemeGroupVersion.WithKind("Pod"), corev1.SchemeGroupVersion.WithKind("Node"), corev1.SchemeGroupVersion.WithKind("Service"),
		corev1.SchemeGroupVersion.WithKind("Secret"), appsv1.SchemeGroupVersion.WithKind("Deployment"),
		coordinationv1.SchemeGroupVersion.WithKind("Lease"), discoveryv1.SchemeGroupVersion.WithKind("EndpointSlice"),
	} {
		part, what := Part{GroupVersionKind: kind}, rand.New(rand.NewSource(1))
		m, err := f.manager(part)
		if err != nil {
			t.Fatal(err)
		}
		library, repeated := map[memoKey]string{}, 0
		for try := range 4000 {
			change := func(obj registry.Object) {
				scramble(reflect.ValueOf(obj).Elem(), rand.New(rand.NewSource(int64(try/20))), what)
			}
			before, _ := f.named(part, nil)
			for range try % 3 {
				change(before)
			}
			after := before.DeepCopyObject().(registry.Object)
			change(after)
			key, vars, ok := f.changeKey(part, before, after, nil, "m")
			if !ok {
				continue
			}
			a, _ := m.types.ObjectToTyped(before, typed.AllowDuplicates)
			b, _ := m.types.ObjectToTyped(after, typed.AllowDuplicates)
			compared, err := a.Compare(b)
			if err != nil {
				continue // such a result is not memoized
			}
			sets := ""
			for _, set := range []*fieldpath.Set{compared.Added, compared.Modified, compared.Removed} {
				text, _ := set.ToJSON()
				general, _ := rename(string(text), vars.name)
				sets += general
			}
			if earlier, seen := library[key]; seen && earlier != sets {
				t.Fatalf("%s, try %d: %s was taken for %s:\n%s", kind.Kind, try, sets, earlier, cmp.Diff(before, after))
			} else if seen && !compared.IsSame() {
				repeated++
			}
			library[key] = sets
		}
		if repeated < 500 || len(library) < 40 {
			t.Errorf("%s: only %d changes, which came again %d times", kind.Kind, len(library), repeated)
		}
	}
}
