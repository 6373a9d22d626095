package phase

import (
	"crypto/tls"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"k8s.io/client-go/kubernetes"

	"github.com/xebec-io/xebec/bootstrap/internal/certs"
	"github.com/xebec-io/xebec/internal/pki"
	"github.com/xebec-io/xebec/internal/wellknown/identity"
)

// A master checks the certificate on every request, so a connection is of no use once that expires.
func TestClientPresentsTheRenewedCertificate(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	dir, now := t.TempDir(), time.Now()
	ca, err := pki.OpenAuthority(dir, certs.ClusterCA, now.Add(-time.Hour))
	must(err)
	issue := func(name string, s pki.Subject, at time.Time) {
		pair, err := ca.Issue(s, at)
		must(err)
		must(pair.Write(dir, name))
	}
	issue(certs.APIServer, pki.Subject{User: "master", DNSNames: []string{identity.APIServerName}}, now)
	serving, err := pki.ReadTLS(dir, certs.APIServer)
	must(err)
	master := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, r.TLS.PeerCertificates[0].Subject.CommonName)
	}))
	master.EnableHTTP2, master.TLS = true, &tls.Config{Certificates: []tls.Certificate{serving}, ClientAuth: tls.RequireAnyClientCert}
	master.StartTLS()
	defer master.Close()

	issue(certs.Admin, pki.Subject{User: "expired", Lifetime: time.Minute}, now.Add(-time.Hour))
	direct, config, err := Client(master.Listener.Addr().String(), dir, certs.Admin)
	must(err)
	clients := []*kubernetes.Clientset{direct, kubernetes.NewForConfigOrDie(config)}
	presents := func(want string) {
		t.Helper()
		for i, k := range clients {
			if got, err := k.RESTClient().Get().DoRaw(t.Context()); err != nil || string(got) != want {
				t.Errorf("client %d presents %q (%v), want %q", i, got, err, want)
			}
		}
	}
	presents("expired")
	issue(certs.Admin, pki.Subject{User: "renewed"}, now)
	presents("renewed")
}
