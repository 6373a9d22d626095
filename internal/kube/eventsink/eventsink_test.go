package eventsink

import (
	"net/http"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/kubernetes/scheme"
	"k8s.io/client-go/rest"

	"github.com/xebec-io/xebec/internal/testing/bubbletest"
)

type hangingServer chan time.Time

func (s hangingServer) RoundTrip(r *http.Request) (*http.Response, error) {
	s <- time.Now()
	<-r.Context().Done()
	return nil, r.Context().Err()
}

// synctest also fails the test if the second request outlives the context.
func TestRequestThatHangsIsRepeated(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		requests := make(hangingServer, 10)
		events := Start(t.Context(), kubernetes.NewForConfigOrDie(&rest.Config{Transport: requests}))
		events.NewRecorder(scheme.Scheme, corev1.EventSource{}).Event(&corev1.ObjectReference{Name: "web"}, corev1.EventTypeNormal, "Started", "")
		if first, second := <-requests, <-requests; second.Sub(first) > 2*timeout {
			t.Errorf("the request was repeated after %v", second.Sub(first))
		}
	})
}
