package certificate_test

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"log/slog"
	"strings"
	"testing"
	"time"

	certificatesv1 "k8s.io/api/certificates/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes"

	"github.com/xebec-io/xebec/apiserver/apitest"
	"github.com/xebec-io/xebec/apiserver/authn"
	"github.com/xebec-io/xebec/client"
	"github.com/xebec-io/xebec/controllers/certificate"
	"github.com/xebec-io/xebec/controllers/reconcile"
	"github.com/xebec-io/xebec/internal/pki"
)

const patience = 2 * time.Minute

func request(t *testing.T, name, signer string, subject pkix.Name, dns ...string) *certificatesv1.CertificateSigningRequest {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	der, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{Subject: subject, DNSNames: dns}, key)
	if err != nil {
		t.Fatal(err)
	}
	purpose := certificatesv1.UsageClientAuth
	if len(dns) > 0 {
		purpose = certificatesv1.UsageServerAuth
	}
	return &certificatesv1.CertificateSigningRequest{ObjectMeta: metav1.ObjectMeta{Name: name}, Spec: certificatesv1.CertificateSigningRequestSpec{
		Request: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: der}), SignerName: signer, Usages: []certificatesv1.KeyUsage{certificatesv1.UsageDigitalSignature, purpose},
	}}
}

func node(name string) pkix.Name {
	return pkix.Name{CommonName: "system:node:" + name, Organization: []string{authn.Nodes}}
}

// await returns a request once it is as wanted.
func await(ctx context.Context, t *testing.T, k kubernetes.Interface, name string, is func(*certificatesv1.CertificateSigningRequest) bool) *certificatesv1.CertificateSigningRequest {
	t.Helper()
	w, err := k.CertificatesV1().CertificateSigningRequests().Watch(ctx, metav1.ListOptions{FieldSelector: "metadata.name=" + name})
	if err != nil {
		t.Fatal(err)
	}
	defer w.Stop()
	for e := range w.ResultChan() {
		if r, ok := e.Object.(*certificatesv1.CertificateSigningRequest); ok && is(r) {
			return r
		}
	}
	t.Fatalf("request %s did not become as it should", name)
	return nil
}

func TestRequestsAreAnswered(t *testing.T) {
	s := apitest.Start(t)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	ca, err := pki.NewAuthority("ca", time.Now())
	if err != nil {
		t.Fatal(err)
	}
	manager := kubernetes.NewForConfigOrDie(client.InProcess(s.Handler(), &authn.User{Name: "system:kube-controller-manager", Groups: []string{authn.Authenticated}}))
	factory := informers.NewSharedInformerFactory(manager, 0)
	c, err := certificate.New(reconcile.Config{Client: manager, Informers: factory, Logger: slog.New(slog.DiscardHandler)}, ca)
	if err != nil {
		t.Fatal(err)
	}
	running, stop := context.WithCancel(ctx)
	ended := make(chan error, 1)
	factory.Start(running.Done())
	go func() { ended <- c.Run(running) }()
	defer func() {
		stop()
		factory.Shutdown()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	}()

	self := kubernetes.NewForConfigOrDie(client.InProcess(s.Handler(), &authn.User{Name: "system:node:a", Groups: []string{authn.Nodes, authn.Authenticated}})).CertificatesV1().CertificateSigningRequests()
	requests := s.CertificatesV1().CertificateSigningRequests()

	// A node's request for its own certificate is approved automatically.
	if _, err := self.Create(ctx, request(t, "own", certificatesv1.KubeAPIServerClientKubeletSignerName, node("a")), metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	signed := await(ctx, t, s, "own", func(r *certificatesv1.CertificateSigningRequest) bool { return len(r.Status.Certificate) > 0 })
	block, _ := pem.Decode(signed.Status.Certificate)
	cert, err := x509.ParseCertificate(block.Bytes)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := cert.Verify(x509.VerifyOptions{Roots: ca.Pool(), KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}}); err != nil || cert.Subject.CommonName != "system:node:a" {
		t.Errorf("the certificate is for %v: %v", cert.Subject, err)
	}
	if signed.Spec.Username != "system:node:a" {
		t.Errorf("the request is said to come from %q", signed.Spec.Username)
	}

	// A node cannot get another node's certificate, and no user can get one for system:masters.
	if _, err := self.Create(ctx, request(t, "other", certificatesv1.KubeAPIServerClientKubeletSignerName, node("b")), metav1.CreateOptions{}); !apierrors.IsForbidden(err) {
		t.Errorf("a request for another node: %v", err)
	}
	master := request(t, "master", certificatesv1.KubeAPIServerClientSignerName, pkix.Name{CommonName: "x", Organization: []string{authn.Masters}})
	if _, err := requests.Create(ctx, master, metav1.CreateOptions{}); !apierrors.IsForbidden(err) || !strings.Contains(err.Error(), "system:masters group is not allowed") {
		t.Errorf("a request for the masters' group: %v", err)
	}

	// A serving certificate waits for a person; what the signer may not sign fails.
	for name, r := range map[string]*certificatesv1.CertificateSigningRequest{
		"serving": request(t, "serving", certificatesv1.KubeletServingSignerName, node("a"), "a"),
		"wrong":   request(t, "wrong", certificatesv1.KubeletServingSignerName, pkix.Name{CommonName: "a"}, "a"),
	} {
		made, err := requests.Create(ctx, r, metav1.CreateOptions{})
		if err != nil {
			t.Fatal(err)
		}
		made.Status.Conditions = []certificatesv1.CertificateSigningRequestCondition{{Type: certificatesv1.CertificateApproved, Status: corev1.ConditionTrue, Reason: "Test"}}
		if _, err := self.UpdateApproval(ctx, name, made, metav1.UpdateOptions{}); !apierrors.IsForbidden(err) {
			t.Errorf("a node approves %s: %v", name, err)
		}
		if _, err := requests.UpdateApproval(ctx, name, made, metav1.UpdateOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	await(ctx, t, s, "serving", func(r *certificatesv1.CertificateSigningRequest) bool { return len(r.Status.Certificate) > 0 })
	await(ctx, t, s, "wrong", func(r *certificatesv1.CertificateSigningRequest) bool {
		last := r.Status.Conditions[max(len(r.Status.Conditions)-1, 0):]
		return len(last) == 1 && last[0].Type == certificatesv1.CertificateFailed && last[0].Message == "subject organization is not system:nodes"
	})
}
