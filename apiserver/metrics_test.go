package apiserver_test

import (
	"strings"
	"testing"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/xebec-io/xebec/apiserver/apitest"
)

// Who has no rights must not be able to fill the server's memory with series.
func TestMadeUpNamesAreNoLabels(t *testing.T) {
	s := apitest.Start(t)
	for _, path := range []string{"/api/v1/madeup", "/api/v1/watch/madeup", "/apis/madeup/v1/pods", "/api/v1/nodes/n/madeup", "/api/v1/\xff", "/api/v1/nodes"} {
		if err := as(s, "nobody").Discovery().RESTClient().Get().AbsPath(path).Do(t.Context()).Error(); !apierrors.IsForbidden(err) {
			t.Errorf("%q: %v", path, err)
		}
	}
	text, err := s.Discovery().RESTClient().Get().AbsPath("/metrics").DoRaw(t.Context())
	if err != nil || strings.Contains(string(text), "madeup") || !strings.Contains(string(text), "apiserver_current_inflight_requests") {
		t.Errorf("%v\n%s", err, text)
	}
}
