package apiserver_test

import (
	"context"
	"fmt"
	"sync"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	dynamicclient "k8s.io/client-go/dynamic"
	"k8s.io/client-go/dynamic/dynamicinformer"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/metadata"
	"k8s.io/client-go/metadata/metadatainformer"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/cache"

	"github.com/xebec-io/xebec/apiserver/apitest"
)

// An informer starts with a watch list or a paginated list. It must see every object and every
// change, in JSON and protobuf.
func TestInformer(t *testing.T) {
	s := apitest.Start(t)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	for i := range 3 {
		makePod(t, ctx, s, fmt.Sprint("old-", i))
	}
	json := s.HTTP(t)
	proto := rest.CopyConfig(json)
	proto.ContentType, proto.AcceptContentTypes = "application/vnd.kubernetes.protobuf", "application/vnd.kubernetes.protobuf,application/json"
	for name, config := range map[string]*rest.Config{"in process": s.Rest, "json": json, "protobuf": proto} {
		t.Run(name, func(t *testing.T) {
			ctx, stop := context.WithCancel(ctx)
			defer stop()
			factory := informers.NewSharedInformerFactoryWithOptions(kubernetes.NewForConfigOrDie(config), 0, informers.WithNamespace("default"))
			added := make(chan string, 100)
			pods := factory.Core().V1().Pods().Informer()
			pods.AddEventHandler(cache.ResourceEventHandlerFuncs{AddFunc: func(obj any) { added <- obj.(*corev1.Pod).Name }})
			factory.Start(ctx.Done())
			defer factory.Shutdown()
			defer stop()
			if !cache.WaitForCacheSync(ctx.Done(), pods.HasSynced) {
				t.Fatal("the informer did not become synced")
			}
			fresh := "new"
			makePod(t, ctx, s, fresh)
			defer s.CoreV1().Pods("default").Delete(ctx, fresh, metav1.DeleteOptions{})
			seen := map[string]bool{}
			for !seen[fresh] {
				select {
				case name := <-added:
					seen[name] = true
				case <-ctx.Done():
					t.Fatalf("the informer has seen only %v", seen)
				}
			}
			if len(seen) != 4 {
				t.Errorf("the informer has seen %v, want 3 old and 1 new", seen)
			}
		})
	}
}

func makePod(t *testing.T, ctx context.Context, s *apitest.Server, name string) *corev1.Pod {
	t.Helper()
	pod, err := s.CoreV1().Pods("default").Create(ctx, &corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{Name: name, Labels: map[string]string{"app": name}},
		Spec:       corev1.PodSpec{Containers: []corev1.Container{{Name: "c", Image: "example"}}},
	}, metav1.CreateOptions{})
	if err != nil {
		t.Fatalf("make pod %s: %v", name, err)
	}
	return pod
}

// The garbage collector watches only metadata, and dynamic clients watch unstructured objects.
func TestUntypedInformers(t *testing.T) {
	s := apitest.Start(t)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	pod := makePod(t, ctx, s, "p")
	pods := corev1.SchemeGroupVersion.WithResource("pods")
	plain := metadatainformer.NewSharedInformerFactory(metadata.NewForConfigOrDie(s.Rest), 0)
	dynamic := dynamicinformer.NewDynamicSharedInformerFactory(dynamicclient.NewForConfigOrDie(s.HTTP(t)), 0)
	for name, informer := range map[string]cache.SharedIndexInformer{
		"metadata": plain.ForResource(pods).Informer(), "dynamic": dynamic.ForResource(pods).Informer(),
	} {
		t.Run(name, func(t *testing.T) {
			ctx, stop := context.WithCancel(ctx)
			var ended sync.WaitGroup
			ended.Go(func() { informer.RunWithContext(ctx) })
			defer ended.Wait()
			defer stop()
			if !cache.WaitForCacheSync(ctx.Done(), informer.HasSynced) {
				t.Fatal("the informer did not become synced")
			}
			found, ok, err := informer.GetStore().GetByKey("default/p")
			if err != nil || !ok {
				t.Fatalf("the pod is not there: %v", err)
			}
			if got := found.(metav1.Object); got.GetUID() != pod.UID || got.GetLabels()["app"] != "p" {
				t.Errorf("the informer has %+v", found)
			}
		})
	}
}
