package extension

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/xebec-io/xebec/internal/pki"
)

const maxSigningRequestSize = 8 << 10

// CertificatePath is where a server that has the CA must serve [Server.IssueCertificate].
func (s *Server) CertificatePath() string {
	version, group, _ := strings.Cut(s.APIServices[0], ".")
	return "/apis/" + group + "/" + version + "/certificates"
}

// nodeHostname is the name in the certificate of a confined pod. A node's own name may be too long.
func (s *Server) nodeHostname(node string) string {
	return fmt.Sprintf("%.16x.%s", sha256.Sum256([]byte(node)), s.hostname())
}

// IssueCertificate answers a confined pod's signing request. The certificate names the node of the
// pod's token, and is of no use to a client.
func (s *Server) IssueCertificate(w http.ResponseWriter, r *http.Request) error {
	user := UserFrom(r.Context())
	node := user.Extra["authentication.kubernetes.io/node-name"]
	if user.Username != "system:serviceaccount:"+s.Namespace+":"+s.Name || len(node) != 1 {
		return apierrors.NewForbidden(schema.GroupResource{Resource: "certificates"}, "", errors.New("they are for the add-on's own pods"))
	}
	der, readErr := io.ReadAll(io.LimitReader(r.Body, maxSigningRequestSize))
	request, err := x509.ParseCertificateRequest(der)
	if err = errors.Join(readErr, err); err != nil {
		return apierrors.NewBadRequest(err.Error())
	}
	request = &x509.CertificateRequest{
		RawTBSCertificateRequest: request.RawTBSCertificateRequest, Signature: request.Signature, SignatureAlgorithm: request.SignatureAlgorithm,
		PublicKey: request.PublicKey, DNSNames: []string{s.nodeHostname(node[0])},
	}
	order := pki.Order{Usage: x509.KeyUsageDigitalSignature, Purposes: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}, Lifetime: pki.DefaultLifetime}
	certificate, err := s.trust.Load().authority.Sign(request, order, time.Now())
	if err != nil {
		return apierrors.NewBadRequest(err.Error())
	}
	_, _ = w.Write(certificate) // fails only if the pod has gone
	return nil
}

// syncConfined takes the CA from the APIService, and asks the masters for a certificate of it.
func (s *Server) syncConfined(ctx context.Context) error {
	service, err := s.readAPIService(ctx, s.APIServices[0])
	if err != nil {
		return err
	}
	ca, err := pki.ParseTrust(service.Spec.CABundle)
	if err != nil {
		return fmt.Errorf("the masters have not published a CA in the APIService %s: %w", s.APIServices[0], err)
	}
	if s.trust.Load().isCurrent(service.Spec.CABundle) {
		return nil
	}
	certificate, err := s.requestCertificate(ctx)
	if err != nil {
		return fmt.Errorf("get a certificate from the masters: %w", err)
	} else if !ca.Signed(certificate.Leaf) {
		return errors.New("the masters are replacing the add-on's CA")
	}
	s.trust.Store(&trust{ca: service.Spec.CABundle, roots: ca.Roots, certificate: certificate, proxyCAs: x509.NewCertPool()})
	return nil
}

func (s *Server) requestCertificate(ctx context.Context) (tls.Certificate, error) {
	key, keyPEM, err := pki.NewKey()
	if err != nil {
		return tls.Certificate{}, err
	}
	request, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{}, key)
	if err != nil {
		return tls.Certificate{}, err
	}
	certificate, err := s.Client.Discovery().RESTClient().Post().AbsPath(s.CertificatePath()).SetHeader("Content-Type", "application/pkcs10").Body(request).DoRaw(ctx)
	if err != nil {
		return tls.Certificate{}, err
	}
	return tls.X509KeyPair(certificate, keyPEM)
}
