package intern

import (
	"reflect"
	"runtime"
	"testing"
	"unsafe"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/randfill"
)

func TestLikeChangesNoValue(t *testing.T) {
	for seed := range int64(50) {
		fill := randfill.NewWithSeed(seed).NilChance(0.2).NumElements(0, 2).MaxDepth(8)
		var model, other corev1.Pod
		fill.Fill(&model)
		fill.Fill(&other)
		// Parts are equal, parts differ, and some lists differ only in length or in one field.
		obj := model.DeepCopy()
		obj.Status, obj.Spec.Volumes = other.Status, append(obj.Spec.Volumes, other.Spec.Volumes...)
		for i := range obj.Spec.Containers {
			obj.Spec.Containers[i].Name += "x"
		}
		wantObj, wantModel := obj.DeepCopy(), model.DeepCopy()
		if got := Like(obj, &model); !reflect.DeepEqual(got, wantObj) || !reflect.DeepEqual(obj, wantObj) || !reflect.DeepEqual(&model, wantModel) {
			t.Fatalf("seed %d: the result or an argument has changed", seed)
		}
	}
}

func pod(volume string) *corev1.Pod {
	return &corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{Namespace: string([]byte("shop")), Labels: map[string]string{"app": "web"}},
		Spec: corev1.PodSpec{Containers: []corev1.Container{{
			Env:          []corev1.EnvVar{{Name: "A", Value: "b"}},
			Resources:    corev1.ResourceRequirements{Requests: corev1.ResourceList{"cpu": resource.MustParse("1")}},
			VolumeMounts: []corev1.VolumeMount{{Name: volume}},
		}}},
	}
}

func sameMemory(a, b any) bool { return reflect.ValueOf(a).Pointer() == reflect.ValueOf(b).Pointer() }

func TestLikeSharesInsideOfDifferences(t *testing.T) {
	model, obj := pod("a"), pod("b")
	got := Like(obj, model)
	ours, theirs := got.Spec.Containers[0], model.Spec.Containers[0]
	if !sameMemory(got.Labels, model.Labels) || !sameMemory(ours.Env, theirs.Env) || !sameMemory(ours.Resources.Requests, theirs.Resources.Requests) ||
		unsafe.StringData(got.Namespace) != unsafe.StringData(model.Namespace) {
		t.Error("equal parts are not shared")
	}
	if sameMemory(obj.Spec.Containers[0].Env, theirs.Env) {
		t.Error("the argument was written to, which races with its readers")
	}
}

func TestModelsKeepNothingAlive(t *testing.T) {
	var m Models[string, corev1.Pod]
	first := m.Share("web", pod("a"))
	if !sameMemory(m.Share("web", pod("b")).Labels, first.Labels) || sameMemory(m.Share("db", pod("c")).Labels, first.Labels) {
		t.Error("a pod must share with its family, and with no other")
	}
	runtime.GC()
	if next := pod("d"); m.Share("web", next) != next {
		t.Error("a model that nobody uses was not replaced")
	}
}
