package rest

import (
	"fmt"
	"testing"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/xebec-io/xebec/apiserver/registry"
)

func TestNarrowPatchEqualsWhole(t *testing.T) {
	kind := corev1.SchemeGroupVersion.WithKind("Pod")
	old := &corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{Name: "p", ManagedFields: []metav1.ManagedFieldsEntry{{Manager: "ann"}}},
		Spec:       corev1.PodSpec{Containers: []corev1.Container{{Name: "c", Image: "one"}}},
		Status:     corev1.PodStatus{Phase: corev1.PodRunning},
	}
	for data, aside := range map[string]int{
		`{}`:                                                3,
		`{"metadata":{"labels":{"a":"b"}}}`:                 3,
		`{"metadata":{"labels":1}}`:                         3,
		`{"Spec":{"nodeName":"n"}}`:                         3,
		`{"spec":{"containers":[{"name":"d"}]}}`:            2,
		`{"st\u0061tus":{"message":"m"}}`:                   2,
		`{"status":null}`:                                   2,
		`{"metadata":null}`:                                 2,
		`{"metadata":{"managedFields":[{}]}}`:               2,
		`{"metadata":{"$patch":"replace"}}`:                 2,
		`{"metadata":{"managedFields":null},"metadata":{}}`: 3,
		`{"$patch":"replace"}`:                              0,
		`{"$retainKeys":["spec"]}`:                          0,
		`null`:                                              0,
		`[]`:                                                0,
	} {
		if got := untouchedFields([]byte(data)); len(got) != aside {
			t.Errorf("%s leaves %q aside, want %d fields", data, got, aside)
		}
		for _, how := range []types.PatchType{types.MergePatchType, types.StrategicMergePatchType} {
			p, want := &patch{kind: how, data: []byte(data), warn: func(string) {}}, &corev1.Pod{}
			wantErr := p.apply(old, want, kind)
			got, err := p.patched(old, func() registry.Object { return &corev1.Pod{} }, kind)
			if diff := cmp.Diff(want, got); diff != "" || fmt.Sprint(err) != fmt.Sprint(wantErr) {
				t.Errorf("%s %s: %v, want %v (-whole +narrow):\n%s", how, data, err, wantErr, diff)
			}
		}
	}
}
