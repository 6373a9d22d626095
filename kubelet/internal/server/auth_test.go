package server

import (
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	authenticationv1 "k8s.io/api/authentication/v1"
	authorizationv1 "k8s.io/api/authorization/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/kubernetes/fake"
	clienttesting "k8s.io/client-go/testing"

	"github.com/xebec-io/xebec/internal/testing/bubbletest"
)

// fixture is a guard whose API server takes the token "valid USER", and lets the user VERB-SUBRESOURCE
// do just that on the node n1.
type fixture struct {
	*guard
	client *fake.Clientset
	down   bool
}

func newFixture() *fixture {
	f := &fixture{client: fake.NewSimpleClientset()}
	f.client.PrependReactor("create", "*", func(action clienttesting.Action) (bool, runtime.Object, error) {
		object := action.(clienttesting.CreateAction).GetObject()
		switch review := object.(type) {
		case *authenticationv1.TokenReview:
			review.Status.User.Username, review.Status.Authenticated = strings.CutPrefix(review.Spec.Token, "valid ")
		case *authorizationv1.SubjectAccessReview:
			a := review.Spec.ResourceAttributes
			review.Status.Allowed = a.Resource == "nodes" && a.Name == "n1" && review.Spec.User == a.Verb+"-"+a.Subresource
		}
		if f.down {
			return true, nil, errors.New("connection refused")
		}
		return true, object, nil
	})
	f.guard = newGuard(Config{
		Client: f.client, NodeName: "n1", Handler: http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}), Logger: slog.New(slog.DiscardHandler),
		Trusted: func(c *x509.Certificate) bool { return slices.Contains(c.Subject.Organization, "system:masters") },
	})
	return f
}

// expect sends "METHOD PATH" with a token or, for "cert NAME GROUP", a verified certificate.
func (f *fixture) expect(t *testing.T, request, credentials string, want int) {
	t.Helper()
	method, path, _ := strings.Cut(request, " ")
	r := httptest.NewRequest(method, path, nil)
	r.TLS = &tls.ConnectionState{}
	if words := strings.Fields(credentials); len(words) > 1 && words[0] == "cert" {
		r.TLS.VerifiedChains = [][]*x509.Certificate{{{Subject: pkix.Name{CommonName: words[1], Organization: words[2:]}}}}
	} else if credentials != "" {
		r.Header.Set("Authorization", "Bearer "+credentials)
	}
	w := httptest.NewRecorder()
	if f.ServeHTTP(w, r); w.Code != want {
		t.Errorf("%s as %q: %d %s, want %d", request, credentials, w.Code, w.Body, want)
	}
}

func TestAccess(t *testing.T) {
	for _, tc := range []struct {
		request, credentials string
		want                 int
	}{
		{"GET /healthz", "", 401},
		{"GET /healthz", "forged", 401},
		{"GET /healthz", "valid nobody", 403},
		{"GET /healthz", "valid get-healthz", 200},
		{"GET /healthz", "valid get-proxy", 200},
		{"GET /configz", "valid get-configz", 200},
		{"GET /pods", "valid get-pods", 200},
		{"GET /stats/summary", "valid get-stats", 200},
		{"GET /metrics/resource", "valid get-metrics", 200},
		{"GET /metrics/resource", "cert get-metrics", 200},
		{"GET /metrics", "valid get-proxy", 403},
		{"GET /metrics/../pods", "valid get-metrics", 403},
		{"GET /containerLogs/a/b/c", "valid get-proxy", 200},
		{"GET /exec/a/b/c", "valid get-proxy", 403},
		{"GET /exec/a/b/c", "valid create-proxy", 200},
		{"POST /images", "valid get-proxy", 403},
		{"POST /exec/a/b/c", "cert system:node:n2 system:nodes", 403},
		{"POST /exec/a/b/c", "cert apiserver system:masters", 200},
		{"POST /exec/a/b/c", "cert kubernetes-admin system:masters", 401},
		{"GET /pods", "valid system:serviceaccount:xebec-users:anna", 401},
	} {
		newFixture().expect(t, tc.request, tc.credentials, tc.want)
	}
}

func TestReviewsAreCachedAndExpire(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		f := newFixture()
		f.expect(t, "GET /metrics", "valid get-metrics", 200)
		f.down = true
		f.expect(t, "GET /metrics", "valid get-metrics", 200)
		time.Sleep(limits.TokenTTL + time.Second)
		f.expect(t, "GET /metrics", "valid get-metrics", 503)
		f.expect(t, "GET /metrics", "cert apiserver system:masters", 200)
		f.down = false
		f.expect(t, "GET /metrics", "valid get-metrics", 200) // The failure was not cached.
	})
}

func TestReviewsAreBounded(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		f := newFixture()
		for i := range limits.Burst {
			f.expect(t, "GET /metrics", fmt.Sprint("forged", i), 401)
		}
		f.expect(t, "GET /metrics", "one more", 429)
		if n := len(f.client.Actions()); n != limits.Burst {
			t.Errorf("%d reviews, want %d", n, limits.Burst)
		}
		f.expect(t, "GET /metrics", "cert get-metrics", 200)
	})
}
