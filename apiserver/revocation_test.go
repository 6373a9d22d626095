package apiserver_test

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/apiserver/apitest"
	"github.com/xebec-io/xebec/apiserver/authn"
	"github.com/xebec-io/xebec/internal/testing/bubbletest"
)

// stalled is a client that reads nothing until resume is closed.
type stalled struct {
	*httptest.ResponseRecorder
	resume chan struct{}
}

func (s stalled) Flush() { <-s.resume }

func TestSlowClientsGainNothingAfterARevocation(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		const path = "/api/v1/namespaces/default/secrets"
		api, resume := apitest.Start(t), make(chan struct{})
		var revoked atomic.Bool
		ctx := authn.WithUser(t.Context(), &authn.User{Name: "anna", Groups: []string{authn.Masters}, Revoked: func(context.Context) bool { return revoked.Load() }})
		var requests sync.WaitGroup
		for range 20 {
			requests.Go(func() {
				w := stalled{httptest.NewRecorder(), resume}
				if api.Handler().ServeHTTP(w, httptest.NewRequestWithContext(ctx, "GET", path+"?watch=true", nil)); w.Code != http.StatusOK || w.Body.Len() > 0 {
					t.Errorf("a watch got %d %s", w.Code, w.Body)
				}
			})
		}
		body, late := io.Pipe()
		requests.Go(func() {
			w, r := httptest.NewRecorder(), httptest.NewRequestWithContext(ctx, "POST", path, body)
			r.Header.Set("Content-Type", "application/json")
			if api.Handler().ServeHTTP(w, r); w.Code != http.StatusUnauthorized {
				t.Errorf("a late write got %d %s", w.Code, w.Body)
			}
		})
		time.Sleep(time.Second)
		revoked.Store(true)
		if err := api.CoreV1().ServiceAccounts("default").Delete(t.Context(), "default", metav1.DeleteOptions{}); err != nil {
			t.Error(err)
		}
		time.Sleep(3 * time.Second)
		if _, err := api.CoreV1().Secrets("default").Create(t.Context(), &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Name: "new"}}, metav1.CreateOptions{}); err != nil {
			t.Error(err)
		}
		synctest.Wait()
		close(resume)
		io.WriteString(late, `{"metadata":{"name":"late"}}`)
		late.Close()
		requests.Wait()
	})
}
