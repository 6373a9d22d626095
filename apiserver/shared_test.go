package apiserver_test

import (
	"context"
	"fmt"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/apis/meta/internalversion"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/tools/cache"

	"github.com/xebec-io/xebec/apiserver/apitest"
	"github.com/xebec-io/xebec/internal/kube/informer"
	"github.com/xebec-io/xebec/internal/testing/bubbletest"
)

func TestInformersShareDecodedPods(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	s := apitest.Start(t)
	pods := s.CoreV1().Pods("default")
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	must(pods.Create(ctx, &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: "a"}, Spec: corev1.PodSpec{Containers: []corev1.Container{{Name: "c", Image: "i"}}}}, metav1.CreateOptions{}))
	var seen [2]chan *corev1.Pod
	for i := range seen {
		seen[i] = make(chan *corev1.Pod, 10)
		standby := informer.Standby{Client: s, Transform: informer.Trim, Source: s.Shared(), Request: func(factory informers.SharedInformerFactory) error {
			return second(informer.Watch(ctx, factory.Core().V1().Pods().Informer(), func(_, now *corev1.Pod) { seen[i] <- now }))
		}}
		t.Cleanup(standby.Close)
		must(nil, standby.Open(ctx))
	}
	next := func() *corev1.Pod {
		var got [2]*corev1.Pod
		for i := range seen {
			select {
			case got[i] = <-seen[i]:
			case <-ctx.Done():
				t.Fatal("an event is missing")
			}
		}
		if got[0] != got[1] {
			t.Errorf("the informers have different objects: %p and %p", got[0], got[1])
		}
		return got[0]
	}
	if p := next(); p.Name != "a" || len(p.ManagedFields) == 0 {
		t.Errorf("the listed pod was changed: %v", p)
	}
	must(pods.Patch(ctx, "a", types.MergePatchType, []byte(`{"metadata":{"labels":{"k":"v"}}}`), metav1.PatchOptions{}))
	if p := next(); fmt.Sprint(p.Labels) != "map[k:v]" {
		t.Errorf("after a patch: %v", p)
	}
	must(nil, pods.Delete(ctx, "a", metav1.DeleteOptions{}))
	for next() != nil { // a deletion may first set the timestamp
	}
}

func TestSharedPodsShareMemory(t *testing.T) {
	s := apitest.Start(t)
	for range 2 {
		pod := &corev1.Pod{
			ObjectMeta: metav1.ObjectMeta{GenerateName: "web-"},
			Spec:       corev1.PodSpec{Containers: []corev1.Container{{Name: "c", Image: "i", Args: []string{"serve"}}}},
		}
		if _, err := s.CoreV1().Pods("default").Create(t.Context(), pod, metav1.CreateOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	list, err := cache.ToListerWithContext(s.SharedPods()).ListWithContext(t.Context(), metav1.ListOptions{})
	if err != nil {
		t.Fatal(err)
	}
	pods := list.(*internalversion.List).Items
	a, b := pods[0].(*corev1.Pod), pods[1].(*corev1.Pod)
	if a.Name == b.Name || &a.Spec.Containers[0].Args[0] != &b.Spec.Containers[0].Args[0] {
		t.Errorf("%s and %s have separate copies of equal fields", a.Name, b.Name)
	}
}

func TestPredecodedPodsAreListedWithoutDecoding(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		const pods = 100
		s := apitest.Start(t)
		go s.PredecodePods(t.Context())
		for range pods {
			pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{GenerateName: "web-"}, Spec: corev1.PodSpec{Containers: []corev1.Container{{Name: "c", Image: "i"}}}}
			if _, err := s.CoreV1().Pods("default").Create(t.Context(), pod, metav1.CreateOptions{}); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(11 * time.Second) // on the simulated clock
		synctest.Wait()
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		if _, err := cache.ToListerWithContext(s.SharedPods()).ListWithContext(t.Context(), metav1.ListOptions{}); err != nil {
			t.Fatal(err)
		}
		if runtime.ReadMemStats(&after); after.Mallocs-before.Mallocs > 5*pods {
			t.Errorf("listing %d pods took %d allocations", pods, after.Mallocs-before.Mallocs)
		}
	})
}
