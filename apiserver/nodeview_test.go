package apiserver_test

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/xebec-io/xebec/apiserver/apitest"
	"github.com/xebec-io/xebec/internal/kube/nodeview"
	"github.com/xebec-io/xebec/internal/testing/bubbletest"
)

func TestNodesGetOnlyWhatTheyUse(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		s, ctx := apitest.Start(t), t.Context()
		must := func(_ any, err error) {
			t.Helper()
			if synctest.Wait(); err != nil {
				t.Fatal(err)
			}
		}
		config := rest.CopyConfig(s.Rest)
		config.AcceptContentTypes = runtime.ContentTypeProtobuf
		config.Wrap(nodeview.Transport)
		watch := func(fields string) (expect func(...string)) {
			w, err := kubernetes.NewForConfigOrDie(config).CoreV1().Nodes().Watch(ctx, metav1.ListOptions{FieldSelector: fields})
			must(w, err)
			t.Cleanup(w.Stop)
			events := make(chan string, 100)
			go func() {
				for e := range w.ResultChan() {
					if n, ok := e.Object.(*corev1.Node); ok {
						events <- fmt.Sprintf("%s %s%s", e.Type, n.Annotations["network.xebec.io/mode"], n.Labels["l"])
					}
				}
			}()
			return func(want ...string) {
				t.Helper()
				time.Sleep(time.Second)
				var got []string
				for len(events) > 0 {
					got = append(got, <-events)
				}
				if !slices.Equal(got, want) {
					t.Errorf("got %q, want %q", got, want)
				}
			}
		}
		nodes := s.CoreV1().Nodes()
		patch := func(format string, values ...any) {
			for _, v := range values {
				must(nodes.Patch(ctx, "n", types.MergePatchType, fmt.Appendf(nil, format, v), metav1.PatchOptions{}, "status"))
			}
		}
		const heartbeat = `{"status": {"conditions": [{"type": "Ready", "status": "True", "lastHeartbeatTime": "%d-01-01T00:00:00Z"}]}}`
		must(nodes.Create(ctx, &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "n", Labels: map[string]string{"l": "L"}}}, metav1.CreateOptions{}))
		patch(heartbeat, 2001)
		view, plain := watch(""), watch("metadata.name=n")
		watch("") // With another node, there is a pause after each batch.

		patch(heartbeat, 2002)
		view("ADDED ")
		plain("ADDED L", "MODIFIED L")

		patch(`{"metadata": {"annotations": {"network.xebec.io/mode": %q}}}`, "a", "b", "c")
		patch(heartbeat, 2003)
		view("MODIFIED a", "MODIFIED c")
		plain("MODIFIED aL", "MODIFIED bL", "MODIFIED cL", "MODIFIED cL")

		must(nil, nodes.Delete(ctx, "n", metav1.DeleteOptions{}))
		view("DELETED c")
	})
}
