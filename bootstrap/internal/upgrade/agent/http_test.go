package agent

import (
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/xebec-io/xebec/apiserver/authn"
)

func TestGuards(t *testing.T) {
	handler := Handler("n1", t.TempDir())
	post := func(guarded http.Handler, host, name, group string) int {
		r := httptest.NewRequest(http.MethodPost, pathPrefix+host, strings.NewReader(`{"action": "inspect"}`))
		r = r.WithContext(authn.WithUser(r.Context(), &authn.User{Name: name, Groups: []string{group}}))
		r.TLS = &tls.ConnectionState{}
		if name != "token" {
			r.TLS.VerifiedChains = [][]*x509.Certificate{{{Subject: pkix.Name{CommonName: name, Organization: []string{group}}}}}
		}
		mux, w := http.NewServeMux(), httptest.NewRecorder()
		mux.Handle(Route, guarded)
		mux.ServeHTTP(w, r)
		return w.Code
	}
	for _, c := range []struct {
		host, name, group string
		api, kubelet      int
	}{
		{"n1", MasterPrefix + "m1", authn.Masters, 200, 200},
		{"n2", MasterPrefix + "m1", authn.Masters, 421, 421},
		{"n1", authn.KubeletClient, authn.Masters, 200, 403}, // The API does not authenticate this one.
		{"n1", "token", authn.Masters, 200, 403},
		{"n1", MasterPrefix + "m1", "developers", 403, 403},
		{"n1", "system:node:n1", authn.Nodes, 403, 403},
	} {
		api, kubelet := post(OnlyAdministrators(handler), c.host, c.name, c.group), post(OnlyMasters(handler), c.host, c.name, c.group)
		if api != c.api || kubelet != c.kubelet {
			t.Errorf("%+v: got %d and %d", c, api, kubelet)
		}
	}
}
