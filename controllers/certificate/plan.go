// Package certificate handles CertificateSigningRequests for Kubernetes' built-in signers. It
// approves the requests that nodes make for themselves, signs approved requests and deletes old
// ones. Requests for other signers are left alone until they are old enough to delete.
package certificate

import (
	"crypto/x509"
	"encoding/pem"
	"slices"
	"time"

	certificatesv1 "k8s.io/api/certificates/v1"

	"github.com/xebec-io/xebec/api/certificate"
	"github.com/xebec-io/xebec/internal/pki"
)

// How long a request is kept after it was decided or, if it never is, after its creation.
const (
	keepAnswered = time.Hour
	keepPending  = 24 * time.Hour
)

// longest is the maximum and default validity of a certificate.
const longest = 365 * 24 * time.Hour

func condition(r *certificatesv1.CertificateSigningRequest, kind certificatesv1.RequestConditionType) *certificatesv1.CertificateSigningRequestCondition {
	if i := slices.IndexFunc(r.Status.Conditions, func(c certificatesv1.CertificateSigningRequestCondition) bool { return c.Type == kind }); i >= 0 {
		return &r.Status.Conditions[i]
	}
	return nil
}

// expiry is when a request is to be removed. An approved one waits for its signer.
func expiry(r *certificatesv1.CertificateSigningRequest) (time.Time, bool) {
	approved, denied, failed := condition(r, certificatesv1.CertificateApproved), condition(r, certificatesv1.CertificateDenied), condition(r, certificatesv1.CertificateFailed)
	switch {
	case failed != nil:
		return failed.LastUpdateTime.Add(keepAnswered), true
	case denied != nil:
		return denied.LastUpdateTime.Add(keepAnswered), true
	case approved == nil:
		return r.CreationTimestamp.Add(keepPending), true
	case len(r.Status.Certificate) == 0:
		return time.Time{}, false
	}
	end := approved.LastUpdateTime.Add(keepAnswered)
	if block, _ := pem.Decode(r.Status.Certificate); block != nil {
		if c, err := x509.ParseCertificate(block.Bytes); err == nil && c.NotAfter.Before(end) {
			end = c.NotAfter
		}
	}
	return end, true
}

// rights returns the subresources that authorize automatic approval of a node's request: the
// requester must be allowed to create one of them. It is empty for other requests, and for those
// already approved or denied.
func rights(r *certificatesv1.CertificateSigningRequest) []string {
	const signer = certificatesv1.KubeAPIServerClientKubeletSignerName
	if r.Spec.SignerName != signer || len(r.Status.Certificate) > 0 || condition(r, certificatesv1.CertificateApproved) != nil || condition(r, certificatesv1.CertificateDenied) != nil {
		return nil
	}
	request, err := certificate.Parse(r.Spec.Request)
	if err != nil || certificate.Signers[signer](request, r.Spec.Usages) != nil {
		return nil
	}
	if request.Subject.CommonName == r.Spec.Username {
		return []string{"selfnodeclient", "nodeclient"}
	}
	return []string{"nodeclient"}
}

// order parses an approved request for a built-in signer. An error means that it cannot be signed,
// and is reported to the requester.
func order(r *certificatesv1.CertificateSigningRequest) (*x509.CertificateRequest, pki.Order, error) {
	check := certificate.Signers[r.Spec.SignerName]
	if check == nil || condition(r, certificatesv1.CertificateApproved) == nil || condition(r, certificatesv1.CertificateFailed) != nil || len(r.Status.Certificate) > 0 {
		return nil, pki.Order{}, nil
	}
	request, err := certificate.Parse(r.Spec.Request)
	if err == nil {
		err = check(request, r.Spec.Usages)
	}
	if err == nil {
		err = checkReserved(request)
	}
	if err != nil {
		return nil, pki.Order{}, err
	}
	o := pki.Order{Lifetime: longest}
	if s := r.Spec.ExpirationSeconds; s != nil {
		o.Lifetime = min(time.Duration(*s)*time.Second, longest)
	}
	for _, u := range r.Spec.Usages { // those that the signers allow
		switch u {
		case certificatesv1.UsageDigitalSignature:
			o.Usage |= x509.KeyUsageDigitalSignature
		case certificatesv1.UsageKeyEncipherment:
			o.Usage |= x509.KeyUsageKeyEncipherment
		case certificatesv1.UsageClientAuth:
			o.Purposes = append(o.Purposes, x509.ExtKeyUsageClientAuth)
		case certificatesv1.UsageServerAuth:
			o.Purposes = append(o.Purposes, x509.ExtKeyUsageServerAuth)
		}
	}
	return request, o, nil
}
