package apiserver_test

import (
	"fmt"
	"sync/atomic"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/apiserver/apitest"
)

func newPod(name string) *corev1.Pod {
	return &corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{Name: name, Labels: map[string]string{"app": "x"}},
		Spec:       corev1.PodSpec{Containers: []corev1.Container{{Name: "c", Image: "example"}}},
	}
}

// Measures a pod request end to end, with client-go in the same process and the real store in
// memory.
func BenchmarkCreatePod(b *testing.B) {
	s := apitest.Start(b)
	var n atomic.Int64
	b.ReportAllocs()
	b.RunParallel(func(pb *testing.PB) {
		for pb.Next() {
			if _, err := s.CoreV1().Pods("default").Create(b.Context(), newPod(fmt.Sprint("p", n.Add(1))), metav1.CreateOptions{}); err != nil {
				b.Fatal(err)
			}
		}
	})
}

// 1000 pods as kubectl and controllers list them. The client's decoding is not part of it.
func BenchmarkListPods(b *testing.B) {
	s := apitest.Start(b)
	for i := range 1000 {
		if _, err := s.CoreV1().Pods("default").Create(b.Context(), newPod(fmt.Sprint("p", i)), metav1.CreateOptions{}); err != nil {
			b.Fatal(err)
		}
	}
	for _, accept := range []string{"application/json", "application/vnd.kubernetes.protobuf"} {
		b.Run(accept[len("application/"):], func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				body, err := s.CoreV1().RESTClient().Get().AbsPath("/api/v1/pods").SetHeader("Accept", accept).DoRaw(b.Context())
				if err != nil {
					b.Fatal(err)
				}
				b.SetBytes(int64(len(body)))
			}
		})
	}
}
