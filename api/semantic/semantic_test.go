package semantic

import (
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"
)

func TestEqualsLibrary(t *testing.T) {
	now := time.Now()
	limits := func(cpu string) *corev1.Container {
		return &corev1.Container{Resources: corev1.ResourceRequirements{Limits: corev1.ResourceList{"cpu": resource.MustParse(cpu)}}}
	}
	values := []any{
		nil, (*corev1.Pod)(nil), &corev1.Pod{}, corev1.Pod{}, &corev1.Node{},
		limits("1"), limits("1000m"), limits("2"),
		&corev1.Container{}, &corev1.Container{Args: []string{}}, &corev1.Container{Args: []string{""}}, &corev1.Container{Args: []string{"", "a"}},
		&corev1.Container{Args: []string{"", "b"}}, &corev1.Container{TTY: true}, &corev1.Container{SecurityContext: &corev1.SecurityContext{}},
		&corev1.Container{SecurityContext: &corev1.SecurityContext{Privileged: new(false)}},
		&corev1.Container{SecurityContext: &corev1.SecurityContext{Privileged: new(true)}},
		metav1.ObjectMeta{}, metav1.ObjectMeta{Labels: map[string]string{}}, metav1.ObjectMeta{Labels: map[string]string{"a": ""}},
		metav1.ObjectMeta{Labels: map[string]string{"b": ""}}, metav1.ObjectMeta{Labels: map[string]string{"a": "", "b": ""}},
		metav1.NewTime(now), metav1.NewTime(now.UTC()), metav1.NewTime(now.Add(1)), metav1.NewMicroTime(now), metav1.NewMicroTime(now.UTC()),
		metav1.NewFieldsV1("{}"), metav1.NewFieldsV1(`{"f:spec":{}}`), intstr.FromInt32(1), intstr.FromString("1"),
		[]byte(nil), []byte{}, []byte("a"), []byte("b"),
		map[string]any{"a": nil}, map[string]any{"b": nil}, map[string]any{"a": int64(1)}, map[string]any{"a": 1.0},
		map[string]any{"a": []any{}}, map[string]any{"a": []any(nil)}, map[string]any{"a": map[string]any{}},
	}
	for _, a := range values {
		for _, b := range values {
			if got, want := Equal(a, b), equality.Semantic.DeepEqual(a, b); got != want {
				t.Errorf("%#v and %#v: %t, want %t", a, b, got, want)
			}
		}
	}
}
