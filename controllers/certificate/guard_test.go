package certificate

import (
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"net"
	"testing"

	certificatesv1 "k8s.io/api/certificates/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/apiserver/apitest"
	"github.com/xebec-io/xebec/controllers/reconcile"
	"github.com/xebec-io/xebec/internal/pki"
	"github.com/xebec-io/xebec/internal/wellknown/identity"
)

func kubeletRequest(t *testing.T, name string, template x509.CertificateRequest) *certificatesv1.CertificateSigningRequest {
	t.Helper()
	key, _, err := pki.NewKey()
	if err != nil {
		t.Fatal(err)
	}
	template.Subject = pkix.Name{CommonName: identity.KubeletPrefix + name, Organization: []string{"system:nodes"}}
	der, err := x509.CreateCertificateRequest(rand.Reader, &template, key)
	if err != nil {
		t.Fatal(err)
	}
	r := &certificatesv1.CertificateSigningRequest{}
	r.Name, r.Spec.Request = name, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: der})
	return r
}

func TestJoinProtocolCannotBeBypassed(t *testing.T) {
	s := apitest.Start(t)
	record := &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Name: identity.HostRecordPrefix + "joined"}}
	if _, err := s.CoreV1().Secrets(metav1.NamespaceSystem).Create(t.Context(), record, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	c := &Controller{Config: reconcile.Config{Client: s}}
	for _, tc := range []struct {
		node, group string
		approved    bool
	}{{"new", "other", true}, {"joined", "other", false}, {"by-token", identity.NodeJoiners, false}} {
		r := kubeletRequest(t, tc.node, x509.CertificateRequest{})
		r.Spec.SignerName = certificatesv1.KubeAPIServerClientKubeletSignerName
		r.Spec.Usages = []certificatesv1.KeyUsage{certificatesv1.UsageDigitalSignature, certificatesv1.UsageClientAuth}
		r, err := s.CertificatesV1().CertificateSigningRequests().Create(t.Context(), r, metav1.CreateOptions{})
		if err != nil {
			t.Fatal(err)
		}
		r.Spec.Groups = append(r.Spec.Groups, tc.group) // the requester is an administrator, so RBAC allows it
		if approved, err := c.approve(t.Context(), r); approved != tc.approved || err != nil {
			t.Errorf("%+v: approved %v, %v", tc, approved, err)
		}
	}
}

func TestNamesOfTheAPIServerAreNotSigned(t *testing.T) {
	for name, signed := range map[string]bool{
		"node-1": true, "10.0.0.1": true, "Kubernetes": false, "localhost": false, "*.default.svc": false, "127.0.0.1": false,
	} {
		template := x509.CertificateRequest{DNSNames: []string{name}}
		if ip := net.ParseIP(name); ip != nil {
			template = x509.CertificateRequest{IPAddresses: []net.IP{ip}}
		}
		r := kubeletRequest(t, "node-1", template)
		r.Spec.SignerName = certificatesv1.KubeletServingSignerName
		r.Spec.Usages = []certificatesv1.KeyUsage{certificatesv1.UsageDigitalSignature, certificatesv1.UsageServerAuth}
		r.Status.Conditions = []certificatesv1.CertificateSigningRequestCondition{{Type: certificatesv1.CertificateApproved}}
		if request, _, err := order(r); (request != nil) != signed || (err == nil) != signed {
			t.Errorf("%s: want signed=%v, got error %v", name, signed, err)
		}
	}
}
