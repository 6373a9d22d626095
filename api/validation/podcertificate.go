package validation

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/rsa"
	"crypto/x509"
	"fmt"
	"net/mail"
	"strings"
	"time"

	certificatesv1 "k8s.io/api/certificates/v1"
	corev1 "k8s.io/api/core/v1"
	apivalidation "k8s.io/apimachinery/pkg/api/validation"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	metavalidation "k8s.io/apimachinery/pkg/apis/meta/v1/validation"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/apimachinery/pkg/util/validation/field"
	"k8s.io/utils/ptr"

	"github.com/xebec-io/xebec/api/semantic"
)

// PodCertificateRequest validates a node's certificate request on behalf of a pod. Its spec is
// immutable.
func PodCertificateRequest(r, old *certificatesv1.PodCertificateRequest) field.ErrorList {
	path, spec := field.NewPath("spec"), &r.Spec
	if old != nil {
		return immutable(path, r.Spec, old.Spec)
	}
	f := errorList{signerName(path.Child("signerName"), spec.SignerName)}
	party := func(role, name, uid string) {
		f.add(dnsSubdomain(path.Child(role+"Name"), name)...)
		f.invalidIf(uid == "", path.Child(role+"UID"), uid, "must not be empty")
		f.tooLong(path.Child(role+"UID"), len(uid), 128)
	}
	party("pod", spec.PodName, string(spec.PodUID))
	party("serviceAccount", spec.ServiceAccountName, string(spec.ServiceAccountUID))
	party("node", string(spec.NodeName), string(spec.NodeUID))
	f.userAnnotations(path.Child("unverifiedUserAnnotations"), spec.UnverifiedUserAnnotations)
	least, most := certificateLife(spec.SignerName)
	n := *spec.MaxExpirationSeconds
	f.invalidIf(n < least || n > most, path.Child("maxExpirationSeconds"), n, "must be in the range [%d, %d]", least, most)
	const noKey = "exactly one of (stubPKCS10Request) or (pkixPublicKey, proofOfPossession) must be set"
	if !f.invalidIf(len(spec.StubPKCS10Request) == 0, path, field.OmitValueType{}, noKey) {
		f.podKey(path.Child("stubPKCS10Request"), spec.StubPKCS10Request)
	}
	return f.errs
}

// certificateProjection validates a podCertificate source of a projected volume.
func certificateProjection(path *field.Path, p *corev1.PodCertificateProjection) field.ErrorList {
	f := errorList{signerName(path.Child("signerName"), p.SignerName)}
	f.userAnnotations(path.Child("userAnnotations"), p.UserAnnotations)
	f.add(supportedValue(path.Child("keyType"), p.KeyType, "RSA3072", "RSA4096", "ECDSAP256", "ECDSAP384", "ECDSAP521", "ED25519")...)
	least, most := certificateLife(p.SignerName)
	at, n := path.Child("maxExpirationSeconds"), ptr.Deref(p.MaxExpirationSeconds, least)
	f.invalidIf(n < least, at, n, "if provided, maxExpirationSeconds must be >= %d", least)
	f.invalidIf(n > most, at, n, "if provided, maxExpirationSeconds must be <= %d", most)
	return f.errs
}

// certificateLife returns the bounds, in seconds, of the certificate lifetime that a pod may
// request from a signer.
func certificateLife(signer string) (least, most int32) {
	const hour = 60 * 60
	if domain, _, _ := strings.Cut(signer, "/"); strings.HasSuffix("."+domain, ".kubernetes.io") {
		return hour, 24 * hour
	}
	return hour, 91 * 24 * hour
}

func (f *errorList) userAnnotations(path *field.Path, notes map[string]string) {
	size := 0
	for key, value := range notes {
		f.add(validation.IsDomainPrefixedKey(path, strings.ToLower(key))...)
		size += len(key) + len(value)
	}
	f.tooLong(path, size, apivalidation.TotalAnnotationSizeLimitB)
}

// podKey validates the key's strength, and the proof that the requester holds the private key.
func (f *errorList) podKey(path *field.Path, der []byte) {
	if f.tooLong(path, len(der), 10<<10) {
		return
	}
	request, err := x509.ParseCertificateRequest(der)
	if f.invalidIf(err != nil, path, field.OmitValueType{}, "must be a valid PKCS#10 CSR") {
		return
	}
	weak := false
	switch key := request.PublicKey.(type) {
	case *rsa.PublicKey:
		bits := 8 * key.Size()
		weak = f.invalidIf(bits != 3072 && bits != 4096, path, fmt.Sprint(bits, "-bit modulus"), "RSA keys must have modulus size 3072 or 4096")
	case *ecdsa.PublicKey:
		curve := key.Params()
		weak = f.invalidIf(curve.BitSize < 256, path, "curve "+curve.Name, "elliptic public keys must use curve P256, P384, or P521")
	default:
		_, known := key.(ed25519.PublicKey)
		weak = f.invalidIf(!known, path, field.OmitValueType{}, "unknown public key type; supported types are Ed25519, ECDSA, and RSA")
	}
	f.invalidIf(!weak && request.CheckSignature() != nil, path, field.OmitValueType{}, "invalid signature")
}

// PodCertificateRequestStatus validates a signer's response, which can be written only once.
func PodCertificateRequestStatus(r, old *certificatesv1.PodCertificateRequest, now time.Time) field.ErrorList {
	path, s := field.NewPath("status"), &r.Status
	f := errorList{metavalidation.ValidateConditions(s.Conditions, path.Child("conditions"))}
	for i, c := range s.Conditions {
		at := path.Child("conditions", fmt.Sprintf("[%d]", i))
		unknown := supportedValue(at.Child("type"), c.Type, "Issued", "Denied", "Failed")
		if f.add(unknown...); unknown == nil {
			f.invalidIf(i > 0, at.Child("type"), c.Type, `There may be at most one condition with type "Issued", "Denied", or "Failed"`)
			f.add(supportedValue(at.Child("status"), c.Status, metav1.ConditionTrue)...)
		}
	}
	mustBe := func(want certificatesv1.PodCertificateRequestStatus, refusal string) {
		f.invalidIf(!semantic.Equal(*s, want), path, field.OmitValueType{}, "%s", refusal)
	}
	switch {
	case len(f.errs) > 0:
	case len(old.Status.Conditions) > 0:
		mustBe(old.Status, "immutable after PodCertificateRequest is issued, denied, or failed")
	case len(s.Conditions) == 0:
		mustBe(old.Status, `status is immutable unless transitioning to "Issued", "Denied", or "Failed"`)
	case s.Conditions[0].Type != certificatesv1.PodCertificateRequestConditionTypeIssued:
		mustBe(certificatesv1.PodCertificateRequestStatus{Conditions: s.Conditions},
			"non-condition status fields must be empty when denying or failing the PodCertificateRequest")
	case !f.tooLong(path.Child("certificateChain"), len(s.CertificateChain), 100<<10):
		leaf, flaw := issuedLeaf(s.CertificateChain, r.Spec.StubPKCS10Request)
		if !f.invalidIf(leaf == nil, path.Child("certificateChain"), s.CertificateChain, "%s", flaw) {
			f.leafNames(path.Child("certificateChain"), leaf)
			f.leafTimes(path, r, leaf, now)
		}
	}
	return f.errs
}

// issuedLeaf returns the first certificate of a chain, or the reason why the chain is not valid for
// the request.
func issuedLeaf(chain string, request []byte) (leaf *x509.Certificate, flaw string) {
	for i, block := range pemBlocks(chain) {
		switch c, err := x509.ParseCertificate(block.Bytes); {
		case block.Type != "CERTIFICATE":
			return nil, "issued certificate chain must consist entirely of CERTIFICATE PEM blocks"
		case err != nil && i == 0:
			return nil, "leaf certificate does not parse as valid X.509"
		case err != nil:
			return nil, "intermediate certificate does not parse as valid X.509"
		case i == 0:
			leaf = c
		}
	}
	if leaf == nil {
		return nil, "issued certificate chain must contain at least one certificate"
	}
	asked, err := x509.ParseCertificateRequest(request)
	if err != nil || !bytes.Equal(asked.RawSubjectPublicKeyInfo, leaf.RawSubjectPublicKeyInfo) {
		return nil, "leaf certificate was not issued to the requested public key"
	}
	return leaf, ""
}

func (f *errorList) leafNames(path *field.Path, leaf *x509.Certificate) {
	for _, name := range leaf.DNSNames {
		f.invalidIf(name == "", path, name, "leaf certificate should not contain empty DNSName")
		f.invalidIf(strings.Contains(name, ".."), path, name, "leaf certificate's DNSName should not contain '..'")
		f.invalidIf(strings.Trim(name, ".") != name, path, name, "leaf certificate's DNSName should not start or end with '.'")
	}
	for _, address := range leaf.EmailAddresses {
		_, err := mail.ParseAddress(address)
		f.invalidIf(err != nil, path, address, "leaf certificate should not contain invalid EmailAddress")
	}
}

// leafTimes validates that the times in the status match the certificate, and leave the node time
// to renew it.
func (f *errorList) leafTimes(path *field.Path, r *certificatesv1.PodCertificateRequest, leaf *x509.Certificate, now time.Time) {
	const margin, skew = 10 * time.Minute, 5 * time.Minute
	s, chain := &r.Status, path.Child("certificateChain")
	begin, end, refresh := path.Child("notBefore"), path.Child("notAfter"), path.Child("beginRefreshAt")
	f.requiredIf(s.NotBefore == nil, begin, "must be present and consistent with the issued certificate")
	f.requiredIf(s.NotAfter == nil, end, "must be present and consistent with the issued certificate")
	f.requiredIf(s.BeginRefreshAt == nil, refresh, "must be present and in the range [notbefore+10min, notafter-10min]")
	switch life, longest := leaf.NotAfter.Sub(leaf.NotBefore), *r.Spec.MaxExpirationSeconds; {
	case len(f.errs) > 0:
	case !leaf.NotBefore.Equal(s.NotBefore.Time):
		f.add(field.Invalid(begin, s.NotBefore, "must be set to the NotBefore time encoded in the leaf certificate"))
	case now.Sub(leaf.NotBefore).Abs() >= skew:
		f.add(field.Invalid(begin, s.NotBefore, "must be set to within 5 minutes of kube-apiserver's current time"))
	case !leaf.NotAfter.Equal(s.NotAfter.Time):
		f.add(field.Invalid(end, s.NotAfter, "must be set to the NotAfter time encoded in the leaf certificate"))
	case life < time.Hour:
		f.add(field.Invalid(chain, life, "leaf certificate lifetime must be >= 1 hour"))
	case life.Seconds() > float64(longest):
		f.add(field.Invalid(chain, life, fmt.Sprintf("leaf certificate lifetime must be <= spec.maxExpirationSeconds (%d)", longest)))
	case s.BeginRefreshAt.Sub(leaf.NotBefore) < margin:
		f.add(field.Invalid(refresh, s.BeginRefreshAt, "must be at least 10 minutes after status.notBefore"))
	case leaf.NotAfter.Sub(s.BeginRefreshAt.Time) < margin:
		f.add(field.Invalid(refresh, s.BeginRefreshAt, "must be at least 10 minutes before status.notAfter"))
	}
}
