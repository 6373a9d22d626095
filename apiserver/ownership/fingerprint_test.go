package ownership

import (
	"fmt"
	"math/rand"
	"reflect"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"sigs.k8s.io/randfill"

	"github.com/xebec-io/xebec/apiserver/registry"
)

// Objects with the same fingerprint have the same managedFields: changing any value either changes
// the fingerprint or has no effect on them.
func TestShape(t *testing.T) {
	resources := registry.All(registry.Options{})
	l := New(registry.NewTable(resources))
	random := rand.New(rand.NewSource(1))
	fill := randfill.NewWithSeed(1).NilChance(0.3).NumElements(1, 2).MaxDepth(8).Funcs(
		func(raw *runtime.RawExtension, c randfill.Continue) {
			raw.Raw = fmt.Appendf(nil, `{"a%d":1}`, c.Intn(3))
		},
		func(_ *metav1.FieldsV1, _ randfill.Continue) {},
	)
	same := 0
	for _, r := range resources {
		part := Part{GroupVersionKind: r.GroupVersion().WithKind(r.Kind)}
		for range 4 {
			first := r.New()
			fill.Fill(first)
			first.SetManagedFields(nil)
			first.GetObjectKind().SetGroupVersionKind(part.GroupVersionKind)
			var values []reflect.Value
			second := first.DeepCopyObject().(registry.Object)
			collect(reflect.ValueOf(second).Elem(), &values)
			shape, ok := l.creations.fingerprint(first)
			want := l.accountOf(part, first)
			for range 12 {
				v := values[random.Intn(len(values))]
				kept := reflect.New(v.Type()).Elem()
				kept.Set(v)
				if random.Intn(2) == 0 {
					v.SetZero()
				} else {
					fill.Fill(v.Addr().Interface())
				}
				second.GetObjectKind().SetGroupVersionKind(part.GroupVersionKind)
				second.SetManagedFields(nil)
				changed, _ := l.creations.fingerprint(second)
				if ok && changed == shape {
					same++
					if got := l.accountOf(part, second); got != want {
						t.Errorf("%s: a %s that became %v changes the account, but not the shape:\n%s\n%s", r.Kind, v.Type(), v, want, got)
					}
				}
				v.Set(kept)
			}
		}
	}
	if same == 0 {
		t.Error("no change left a shape as it was")
	}
}

// accountOf returns the managedFields that the slow path computes for a new object.
func (l *FieldManager) accountOf(p Part, obj registry.Object) string {
	obj = obj.DeepCopyObject().(registry.Object)
	l.compare(p, nil, obj, "ann")
	if len(obj.GetManagedFields()) == 0 {
		return ""
	}
	return obj.GetManagedFields()[0].FieldsV1.String()
}

// collect finds the settable values nested in a value.
func collect(v reflect.Value, into *[]reflect.Value) {
	if !v.CanSet() {
		return
	}
	*into = append(*into, v)
	switch v.Kind() {
	case reflect.Pointer:
		if !v.IsNil() {
			collect(v.Elem(), into)
		}
	case reflect.Struct:
		switch v.Type() {
		case timeType, microTimeType, quantityType, reflect.TypeFor[runtime.RawExtension]():
			return
		}
		for i := range v.NumField() {
			collect(v.Field(i), into)
		}
	case reflect.Slice:
		for i := range v.Len() {
			collect(v.Index(i), into)
		}
	}
}

func examplePod() *corev1.Pod {
	return &corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{Name: "p", Labels: map[string]string{"app": "x"}},
		Spec: corev1.PodSpec{RestartPolicy: "Always", Containers: []corev1.Container{{
			Name: "c", Image: "example", Env: []corev1.EnvVar{{Name: "A", Value: "b"}}, Ports: []corev1.ContainerPort{{ContainerPort: 80, Protocol: "TCP"}},
		}}},
	}
}

func BenchmarkCreate(b *testing.B) {
	l := New(registry.NewTable(nil))
	part := Part{GroupVersionKind: corev1.SchemeGroupVersion.WithKind("Pod")}
	pod := examplePod()
	pod.SetGroupVersionKind(part.GroupVersionKind)
	l.Prepare()
	for name, book := range map[string]func(Part, registry.Object, registry.Object, string){"known shape": l.Update, "new shape": func(p Part, old, obj registry.Object, manager string) { l.compare(p, old, obj, manager) }} {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				pod.ManagedFields = nil
				pod.SetGroupVersionKind(part.GroupVersionKind)
				book(part, nil, pod, "ann")
			}
		})
	}
}

func BenchmarkUpdateStatus(b *testing.B) {
	l := New(registry.NewTable(nil))
	part := Part{GroupVersionKind: corev1.SchemeGroupVersion.WithKind("Pod")}
	old := examplePod()
	l.Update(part, nil, old, "ann")
	part.Subresource = "status"
	old.UID = "1"
	pod := old.DeepCopy()
	pod.Status.Phase = corev1.PodRunning
	b.ReportAllocs()
	for b.Loop() {
		l.Update(part, old, pod, "kubelet")
	}
}
