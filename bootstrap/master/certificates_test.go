package master

import (
	"crypto/tls"
	"errors"
	"log/slog"
	"net/netip"
	"path/filepath"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/xebec-io/xebec/bootstrap/internal/certs"
	"github.com/xebec-io/xebec/internal/pki"
	"github.com/xebec-io/xebec/internal/testing/bubbletest"
)

func TestCertificatesAtStartAndFilesOfFlags(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		must := func(errs ...error) {
			t.Helper()
			if err := errors.Join(errs...); err != nil {
				t.Fatal(err)
			}
		}
		dir := t.TempDir()
		m := &master{metrics: prometheus.NewRegistry(), Config: Config{
			Name: "m1", Address: netip.MustParseAddr("192.0.2.1"), CertDir: dir, CertificateLifetime: time.Hour,
			Logger: slog.New(slog.DiscardHandler),
			Files: Files{
				TLSCert: filepath.Join(dir, "public.crt"), TLSKey: filepath.Join(dir, "public.key"),
				KubeletCert: filepath.Join(dir, "kubelet-client.crt"),
			},
		}}
		public, err := pki.NewAuthority("public", time.Now())
		must(err, certs.CreateCAs(dir, time.Now()), m.certificateSpec().Ensure(dir, time.Now()))
		issue := func(name string) pki.Pair {
			pair, err := public.Issue(pki.Subject{User: name, DNSNames: []string{"api.example.com"}}, time.Now())
			must(err)
			return pair
		}
		must(issue("first").Write(dir, "public"))

		time.Sleep(2 * time.Hour)
		must(m.openCertificates(t.Context()))
		for name, r := range m.certificates {
			if expired := time.Now().After(r.Current().Leaf.NotAfter); expired != (name == certs.KubeletClient) {
				t.Errorf("%s: expired is %v, but only the file that a flag names is left alone", name, expired)
			}
		}

		serves := func(serverName, want string) {
			t.Helper()
			time.Sleep(time.Second)
			got, err := m.servingCertificate(&tls.ClientHelloInfo{ServerName: serverName})
			if must(err); got.Leaf.Subject.CommonName != want {
				t.Errorf("for %s: got %s, want %s", serverName, got.Leaf.Subject, want)
			}
		}
		serves("kubernetes", "kube-apiserver")
		second := issue("second")
		must(pki.WriteCertificate(dir, "public", second.Cert)) // its key follows later
		serves("api.example.com", "first")
		must(second.Write(dir, "public"))
		serves("api.example.com", "second")
	})
}
