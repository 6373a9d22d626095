package health

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"k8s.io/client-go/tools/cache"

	"github.com/xebec-io/xebec/internal/testing/bubbletest"
)

func TestChecksFollowTheRules(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		s, web := New(":10256"), cache.NewObjectName("a", "web")
		expect := func(when string, name cache.ObjectName, status int, text string) {
			t.Helper()
			w := httptest.NewRecorder()
			s.handler(name).ServeHTTP(w, httptest.NewRequest("GET", "/livez", nil))
			if w.Code != status || !strings.Contains(w.Body.String(), text) {
				t.Errorf("%s: got %d %s, want %d and %s", when, w.Code, w.Body, status, text)
			}
		}
		s.Set(web, Check{Port: 31000, LocalEndpoints: 2})
		s.SyncStarted()
		expect("before the rules are written", web, http.StatusServiceUnavailable, `"localEndpoints":0`)
		s.SyncDone()
		expect("after that", web, http.StatusOK, `"localEndpoints":2`)

		for range 2 { // a retry does not restart the time
			s.SyncStarted()
			time.Sleep(syncTimeout / 2)
		}
		expect("while syncs fail", web, http.StatusServiceUnavailable, `"serviceProxyHealthy":false`)
		expect("while syncs fail", cache.ObjectName{}, http.StatusServiceUnavailable, `"healthy":false`)
		s.SyncDone()
		time.Sleep(time.Hour)
		expect("while nothing changes", cache.ObjectName{}, http.StatusOK, `"healthy":true`)
	})
}
