package apiserver_test

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/apiserver"
	"github.com/xebec-io/xebec/apiserver/apitest"
	"github.com/xebec-io/xebec/apiserver/storage"
	"github.com/xebec-io/xebec/internal/testing/bubbletest"
)

// stuckKV never responds for objects named "stuck".
type stuckKV struct{ storage.KV }

func (s stuckKV) Range(ctx context.Context, r *kv.RangeRequest) (*kv.RangeResponse, error) {
	if strings.HasSuffix(string(r.Key), "/stuck") {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	return s.KV.Range(ctx, r)
}

func TestClientCanOnlyShortenTheTimeout(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		s := apitest.Start(t, func(c *apiserver.Config) { c.KV = stuckKV{c.KV} })
		get := func(timeout string) error {
			return s.CoreV1().RESTClient().Get().AbsPath("/api/v1/nodes/stuck").Param("timeout", timeout).Do(t.Context()).Error()
		}
		for asked, want := range map[string]time.Duration{"2s": 2 * time.Second, "": 34 * time.Second, "1h": 34 * time.Second} {
			began := time.Now()
			if err := get(asked); !apierrors.IsTimeout(err) || time.Since(began) != want {
				t.Errorf("timeout=%s: %v after %v, want a timeout after %v", asked, err, time.Since(began), want)
			}
		}
		if err := get("soon"); !apierrors.IsBadRequest(err) {
			t.Errorf("timeout=soon: %v", err)
		}
	})
}

type deadlineRecorder struct {
	*httptest.ResponseRecorder
	deadline time.Time
}

func (d *deadlineRecorder) SetWriteDeadline(at time.Time) error {
	d.deadline = at
	return nil
}

// A client that does not read the refusal would otherwise keep its seat for ever.
func TestRefusedWatchHasADeadline(t *testing.T) {
	w := &deadlineRecorder{ResponseRecorder: httptest.NewRecorder()}
	apitest.Start(t).Handler().ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/api/v1/pods?watch=true", nil))
	if w.Code != http.StatusForbidden || w.deadline.IsZero() {
		t.Errorf("got status %d with the deadline %v", w.Code, w.deadline)
	}
}
