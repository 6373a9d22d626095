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

// guardSubject refuses to ask for a certificate of the group that may do everything.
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

// guardApproval asks of who approves a request the right to "approve" its signer.
func guardApproval(_ context.Context, a *Attributes, cluster Cluster) error {
	old, ok := a.Old.(*certificatesv1.CertificateSigningRequest)
	if ok && a.Subresource == "approval" && !mayUseSigner(a, cluster, "approve", old.Spec.SignerName) {
		return forbidden(a, "user not permitted to approve requests with signerName %q", old.Spec.SignerName)
	}
	return nil
}

// guardSigning asks of who answers a request the right to "sign".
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

// guardPodCertificate is guardSigning for the requests of pods.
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

// guardTrustBundle asks of who says which authorities are a signer's the right to "attest". Labels count, since pods
// choose bundles by them; owners and finalizers are the garbage collector's business.
func guardTrustBundle(_ context.Context, a *Attributes, cluster Cluster) error {
	b := a.Object.(*certificatesv1.ClusterTrustBundle)
	old, _ := a.Old.(*certificatesv1.ClusterTrustBundle)
	same := old != nil && b.Spec == old.Spec && maps.Equal(b.Labels, old.Labels) && maps.Equal(b.Annotations, old.Annotations)
	if signer := b.Spec.SignerName; signer != "" && !same && !mayUseSigner(a, cluster, "attest", signer) {
		return forbidden(a, "user not permitted to attest for signerName %q", signer)
	}
	return nil
}

// mayUseSigner reports whether the user has a right to a signer, or to all of its domain.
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
