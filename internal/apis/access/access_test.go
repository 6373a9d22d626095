package access

import (
	"encoding/pem"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"k8s.io/client-go/tools/clientcmd/api"
)

func TestConnectFailsOver(t *testing.T) {
	serve := func(code int) *httptest.Server {
		s := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(code) }))
		t.Cleanup(s.Close)
		return s
	}
	ready, noQuorum := serve(http.StatusOK), serve(http.StatusInternalServerError)
	dead := httptest.NewServer(http.NotFoundHandler()) // fails the TLS handshake
	defer dead.Close()
	deadURL := strings.Replace(dead.URL, "http:", "https:", 1)
	ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: ready.Certificate().Raw})

	for _, tc := range []struct {
		name    string
		servers []string
		want    string
	}{
		{"a ready master wins", []string{deadURL, noQuorum.URL, ready.URL}, ready.URL},
		{"else one that responds", []string{deadURL, noQuorum.URL}, noQuorum.URL},
		{"never another cluster", []string{deadURL}, ""},
	} {
		config := &api.Config{
			CurrentContext: "c", Contexts: map[string]*api.Context{"c": {Cluster: "a"}},
			Clusters: map[string]*api.Cluster{"other": {Server: ready.URL, CertificateAuthorityData: []byte("another CA")}},
		}
		for i, server := range tc.servers {
			config.Clusters[string(rune('a'+i))] = &api.Cluster{Server: server, CertificateAuthorityData: ca}
		}
		got := ""
		cluster, err := Connect(t.Context(), config)
		if err == nil {
			got = cluster.REST.Host
		}
		if got != tc.want {
			t.Errorf("%s: got %q, %v; want %q", tc.name, got, err, tc.want)
		}
	}
}

func TestNamedDirectoryNeverFallsBackToAnotherCluster(t *testing.T) {
	if _, err := (Target{Dir: t.TempDir()}).Load(); !errors.Is(err, ErrNotFound) {
		t.Errorf("got %v", err)
	}
}
