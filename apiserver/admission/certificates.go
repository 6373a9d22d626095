package admission

import (
	"context"
	"maps"
	"slices"
	"strings"

	certificatesv1 "k8s.io/api/certificates/v1"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/xebec-io/xebec/api/certificate"
	"github.com/xebec-io/xebec/api/semantic"
	"github.com/xebec-io/xebec/apiserver/authn"
	"github.com/xebec-io/xebec/apiserver/authz"
)

// guardSubject implements CertificateSubjectRestriction: it rejects a CSR for a client certificate
// in the group system:masters.
func guardSubject(_ context.Context, a *Attributes, _ Cluster) error {
	spec := &a.Object.(*certificatesv1.CertificateSigningRequest).Spec
	wanted, err := certificate.Parse(spec.Request)
	if err != nil {
		return forbidden(a, "failed to parse CSR: %v", err)
	}
	if spec.SignerName == certificatesv1.KubeAPIServerClientSignerName && slices.Contains(wanted.Subject.Organization, authn.Masters) {
		return forbidden(a, "use of %s signer with system:masters group is not allowed", spec.SignerName)
	}
	return nil
}

// guardApproval implements CertificateApproval: approving a CSR requires the "approve" permission
// on its signer.
func guardApproval(_ context.Context, a *Attributes, cluster Cluster) error {
	old, ok := a.Old.(*certificatesv1.CertificateSigningRequest)
	if ok && a.Subresource == "approval" && !mayUseSigner(a, cluster, "approve", old.Spec.SignerName) {
		return forbidden(a, "user not permitted to approve requests with signerName %q", old.Spec.SignerName)
	}
	return nil
}

// guardSigning implements CertificateSigning: changing the status of a CSR requires the "sign"
// permission on its signer.
func guardSigning(_ context.Context, a *Attributes, cluster Cluster) error {
	old, ok := a.Old.(*certificatesv1.CertificateSigningRequest)
	if !ok || a.Subresource != "status" {
		return nil
	}
	same := semantic.Equal(a.Object.(*certificatesv1.CertificateSigningRequest).Status, old.Status)
	if !same && !mayUseSigner(a, cluster, "sign", old.Spec.SignerName) {
		return forbidden(a, "user not permitted to sign requests with signerName %q", old.Spec.SignerName)
	}
	return nil
}

// guardPodCertificate is guardSigning for PodCertificateRequests.
func guardPodCertificate(_ context.Context, a *Attributes, cluster Cluster) error {
	old, ok := a.Old.(*certificatesv1.PodCertificateRequest)
	if !ok || semantic.Equal(a.Object.(*certificatesv1.PodCertificateRequest).Status, old.Status) {
		return nil
	}
	if signer := old.Spec.SignerName; !mayUseSigner(a, cluster, "sign", signer) {
		return invalid(a, field.NewPath("spec", "signerName"), `User %q is not permitted to "sign" for signer %q`, a.User.Name, signer)
	}
	return nil
}

// guardTrustBundle implements ClusterTrustBundleAttest: writing a signer's trust bundle requires
// the "attest" permission. Label changes need it too, because pods select bundles by label. Changes
// to owner references and finalizers do not, because the garbage collector makes them.
func guardTrustBundle(_ context.Context, a *Attributes, cluster Cluster) error {
	b := a.Object.(*certificatesv1.ClusterTrustBundle)
	old, _ := a.Old.(*certificatesv1.ClusterTrustBundle)
	same := old != nil && b.Spec == old.Spec && maps.Equal(b.Labels, old.Labels) && maps.Equal(b.Annotations, old.Annotations)
	if signer := b.Spec.SignerName; signer != "" && !same && !mayUseSigner(a, cluster, "attest", signer) {
		return forbidden(a, "user not permitted to attest for signerName %q", signer)
	}
	return nil
}

// mayUseSigner reports whether the user has a permission on a signer or on the signer's whole
// domain.
func mayUseSigner(a *Attributes, cluster Cluster, verb, signer string) bool {
	if a.User == nil {
		return true
	}
	domain, _, _ := strings.Cut(signer, "/")
	for _, name := range []string{signer, domain + "/*"} {
		if ok, _ := cluster.Allowed(authz.Attributes{User: a.User, Verb: verb, Group: certificatesv1.GroupName, Resource: "signers", Name: name}); ok {
			return true
		}
	}
	return false
}
