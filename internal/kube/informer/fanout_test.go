package informer

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/tools/cache"
	framework "k8s.io/client-go/tools/cache/testing"

	"github.com/xebec-io/xebec/internal/testing/bubbletest"
)

// Handlers join while the cache changes. Each must see an unbroken history that ends with its content.
func TestLateHandlersSeeEachChangeOnce(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		source := framework.NewFakeControllerSource()
		i := newFanOut(cache.NewSharedIndexInformer(source, &corev1.Pod{}, 0, nil))
		var running sync.WaitGroup
		running.Go(func() { i.RunWithContext(t.Context()) })
		t.Cleanup(func() {
			running.Wait() // first, because client-go follows a failed watch with a sleep that outlasts the test
			source.Broadcaster.Shutdown()
		})
		synctest.Wait()
		pod := func(n int) *corev1.Pod { return &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: fmt.Sprint(n)}} }
		var seen []map[string]string
		exists := map[int]bool{}
		for step := range 3000 {
			n := rand.IntN(10)
			if exists[n] = !exists[n] || rand.IntN(3) > 0; exists[n] {
				source.Modify(pod(n))
			} else {
				source.Delete(pod(n))
			}
			if runtime.Gosched(); step%30 > 0 {
				continue
			}
			versions := map[string]string{}
			seen = append(seen, versions)
			_, err := Watch(t.Context(), i, func(old, new *corev1.Pod) {
				switch {
				case new == nil && versions[old.Name] != "":
					delete(versions, old.Name)
				case new != nil && (old == nil && versions[new.Name] == "" || old != nil && versions[new.Name] == old.ResourceVersion):
					versions[new.Name] = new.ResourceVersion
				default:
					t.Errorf("after %v came a change from %v to %v", versions, old, new)
				}
			})
			if err != nil {
				t.Fatal(err)
			}
		}
		source.Modify(pod(0))
		synctest.Wait()
		source.DeleteDropWatch(pod(0))
		source.ResetWatch()
		time.Sleep(time.Minute)
		synctest.Wait()
		want := map[string]string{}
		for _, p := range List[corev1.Pod](i) {
			want[p.Name] = p.ResourceVersion
		}
		if want["0"] != "" || len(i.subscribers) == 0 {
			t.Fatalf("the cache has %v, with %d subscribers", want, len(i.subscribers))
		}
		for _, got := range seen {
			if !maps.Equal(got, want) {
				t.Fatalf("a handler has %v, want %v", got, want)
			}
		}
	})
}
