package certificate

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"

	certificatesv1 "k8s.io/api/certificates/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/api/certificate"
	"github.com/xebec-io/xebec/internal/wellknown/identity"
)

// needsPerson reports whether a request for a node's client certificate must not be approved
// automatically, whatever RBAC allows. The join protocol checks names and pins keys; neither its
// tokens nor the names of its hosts may get around that here.
func (c *Controller) needsPerson(ctx context.Context, r *certificatesv1.CertificateSigningRequest) (bool, error) {
	if slices.Contains(r.Spec.Groups, identity.NodeJoiners) || slices.Contains(r.Spec.Groups, identity.MasterJoiners) {
		return true, nil
	}
	request, err := certificate.Parse(r.Spec.Request)
	if err != nil {
		return false, err
	}
	name := strings.TrimPrefix(request.Subject.CommonName, identity.KubeletPrefix)
	if strings.ContainsAny(name, "/%") { // not the name of any object
		return true, nil
	}
	_, err = c.Client.CoreV1().Secrets(metav1.NamespaceSystem).Get(ctx, identity.HostRecordPrefix+name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return false, nil
	}
	return true, err
}

// checkReserved rejects a certificate that could pass as a master, even if its request was approved.
func checkReserved(request *x509.CertificateRequest) error {
	if slices.Contains(request.Subject.Organization, identity.InProcess) {
		return fmt.Errorf("the group %s is reserved for the masters' own components", identity.InProcess)
	}
	// Clients verify the API server by these names. VerifyHostname also knows wildcards and case.
	names := &x509.Certificate{DNSNames: request.DNSNames}
	for _, name := range []string{
		identity.APIServerName, "localhost", "kubernetes.default", "kubernetes.default.svc", "kubernetes.default.svc.cluster.local",
	} {
		if names.VerifyHostname(name) == nil {
			return fmt.Errorf("the name %s is reserved for the API server", name)
		}
	}
	if slices.ContainsFunc(request.IPAddresses, net.IP.IsLoopback) {
		return errors.New("loopback addresses are reserved for the API server")
	}
	return nil
}
