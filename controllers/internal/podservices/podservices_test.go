package podservices

import (
	"context"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/tools/cache"

	"github.com/xebec-io/xebec/controllers/reconcile"
	"github.com/xebec-io/xebec/internal/kube/informer"
	"github.com/xebec-io/xebec/internal/testing/bubbletest"
)

func TestOnlyAdditionsAreBatched(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		factory, web := informers.NewSharedInformerFactory(nil, 0), map[string]string{"app": "web"}
		services := informer.IndexServices(factory)
		factory.Core().V1().Services().Informer().GetStore().Add(&corev1.Service{Spec: corev1.ServiceSpec{Selector: web}})
		var syncs atomic.Int32
		loop := reconcile.NewLoop(reconcile.Config{Logger: slog.New(slog.DiscardHandler), Lifetime: t.Context()}, "", 1,
			func(context.Context, cache.ObjectName) error { syncs.Add(1); return nil })
		go loop.Run(t.Context())
		pod := func(ready corev1.ConditionStatus) *corev1.Pod {
			return &corev1.Pod{
				ObjectMeta: metav1.ObjectMeta{Labels: web, ResourceVersion: string(ready)},
				Status:     corev1.PodStatus{PodIP: "10.0.0.1", Conditions: []corev1.PodCondition{{Type: corev1.PodReady, Status: ready}}},
			}
		}
		expect := func(what string, want int32) {
			t.Helper()
			if synctest.Wait(); syncs.Load() != want {
				t.Fatalf("after %s: %d syncs, want %d", what, syncs.Load(), want)
			}
		}
		for range 50 {
			Queue(loop, services, pod("False"), pod("True"))
			synctest.Wait()
		}
		expect("50 additions", 8)
		Queue(loop, services, pod("True"), pod("False"))
		expect("a failure", 9)
		Queue(loop, services, pod("False"), nil)
		expect("a deletion", 10)
		time.Sleep(250 * time.Millisecond)
		expect("the delay", 11)
	})
}
