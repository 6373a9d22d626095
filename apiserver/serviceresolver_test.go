package apiserver_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"io"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"github.com/xebec-io/xebec/apiserver"
	"github.com/xebec-io/xebec/apiserver/aggregation"
	"github.com/xebec-io/xebec/apiserver/apitest"
	"github.com/xebec-io/xebec/apiserver/webhook"
	"github.com/xebec-io/xebec/internal/testing/waittest"
)

func TestLocalServiceTakesOverFromAnOpenConnection(t *testing.T) {
	var address atomic.Value
	address.Store("")
	s := apitest.Start(t, func(c *apiserver.Config) {
		c.Identity = &aggregation.Identity{Certificate: tls.Certificate{Leaf: &x509.Certificate{}}}
		c.LocalService = func(context.Context, webhook.Service) (string, error) { return address.Load().(string), nil }
	})
	api := s.Discovery().RESTClient()
	if err := api.Post().AbsPath("/apis/apiregistration.k8s.io/v1/apiservices").SetHeader("Content-Type", "application/yaml").Body([]byte(`
metadata: {name: v1.example.com}
spec: {group: example.com, version: v1, groupPriorityMinimum: 1, versionPriority: 1, insecureSkipTLSVerify: true, service: {namespace: default, name: a}}`)).Do(t.Context()).Error(); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"pod", "master"} {
		server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, name) }))
		server.EnableHTTP2 = true
		server.StartTLS()
		t.Cleanup(server.Close)
		address.Store(server.Listener.Addr().String())
		s.LocalServicesChanged()
		waittest.UntilTrue(t, "the "+name+" answers", func() bool {
			text, _ := api.Get().AbsPath("/apis/example.com/v1/things").DoRaw(t.Context())
			return string(text) == name
		})
	}
}
