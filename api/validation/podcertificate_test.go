package validation

import (
	"bytes"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"strings"
	"testing"
	"time"

	certificatesv1 "k8s.io/api/certificates/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestIssuedPodCertificate(t *testing.T) {
	now := time.Date(2026, 1, 1, 12, 0, 0, 0, time.UTC)
	own, other := ed25519.NewKeyFromSeed(make([]byte, 32)), ed25519.NewKeyFromSeed(bytes.Repeat([]byte{1}, 32))
	stub, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{}, own)
	if err != nil {
		t.Fatal(err)
	}
	asked := &certificatesv1.PodCertificateRequest{}
	asked.Spec.StubPKCS10Request, asked.Spec.MaxExpirationSeconds = stub, new(int32(7200))
	at := func(minutes time.Duration) *metav1.Time { return new(metav1.NewTime(now.Add(minutes * time.Minute))) }
	for _, c := range []struct {
		key                 ed25519.PrivateKey
		begin, refresh, end time.Duration // minutes from now
		want                string
	}{
		{own, 0, 30, 60, "[]"},
		{other, 0, 30, 60, "not issued to the requested public key"},
		{own, -6, 30, 60, "within 5 minutes"},
		{own, 0, 30, 59, "must be >= 1 hour"},
		{own, 0, 30, 121, "must be <= spec.maxExpirationSeconds"},
		{own, 0, 9, 60, "after status.notBefore"},
		{own, 0, 51, 60, "before status.notAfter"},
	} {
		leaf := &x509.Certificate{NotBefore: at(c.begin).Time, NotAfter: at(c.end).Time}
		der, err := x509.CreateCertificate(rand.Reader, leaf, leaf, c.key.Public(), c.key)
		if err != nil {
			t.Fatal(err)
		}
		issued := asked.DeepCopy()
		issued.Status = certificatesv1.PodCertificateRequestStatus{
			Conditions:       []metav1.Condition{{Type: "Issued", Status: metav1.ConditionTrue, Reason: "Asked", LastTransitionTime: *at(0)}},
			CertificateChain: string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})),
			NotBefore:        at(c.begin), BeginRefreshAt: at(c.refresh), NotAfter: at(c.end),
		}
		if got := fmt.Sprint(PodCertificateRequestStatus(issued, asked, now)); !strings.Contains(got, c.want) {
			t.Errorf("got %s, want %s", got, c.want)
		}
		if len(PodCertificateRequestStatus(asked, issued, now)) == 0 {
			t.Error("an answer can be taken back")
		}
	}
}
