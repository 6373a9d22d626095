package scrapetoken

import (
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"
	"time"

	"github.com/xebec-io/xebec/apiserver"
	"github.com/xebec-io/xebec/apiserver/apitest"
	"github.com/xebec-io/xebec/internal/kube/token"
	"github.com/xebec-io/xebec/internal/pki"
)

func TestRevokedTokenIsReplacedButNotOften(t *testing.T) {
	_, key, _ := pki.NewKey()
	issuer, err := token.NewIssuer("https://example", key)
	if err != nil {
		t.Fatal(err)
	}
	api := apitest.Start(t, func(c *apiserver.Config) { c.Tokens = issuer })
	var seen sync.Map // The target accepts each token once.
	target := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, again := seen.LoadOrStore(r.Header.Get("Authorization"), true); again {
			w.WriteHeader(http.StatusUnauthorized)
		}
	}))
	defer target.Close()
	s := &Source{Accounts: api.CoreV1().ServiceAccounts("default"), Name: "default"}
	for i, step := range []struct {
		tried time.Time
		want  int
	}{{time.Time{}, http.StatusOK}, {time.Now().Add(time.Hour), http.StatusUnauthorized}, {time.Time{}, http.StatusOK}} {
		s.tried = step.tried
		response, err := (&http.Client{Transport: s.Wrap(target.Client().Transport)}).Get(target.URL)
		if err != nil {
			t.Fatal(err)
		}
		if response.Body.Close(); response.StatusCode != step.want {
			t.Errorf("step %d: %s", i, response.Status)
		}
	}
}
