package validation

import (
	"crypto/x509"
	"encoding/pem"
	"strings"

	certificatesv1 "k8s.io/api/certificates/v1"
	apivalidation "k8s.io/apimachinery/pkg/api/validation"
	"k8s.io/apimachinery/pkg/util/validation/field"
)

// ClusterTrustBundle validates a bundle's CA certificates and its name, which must start with its
// signer's name.
func ClusterTrustBundle(b, old *certificatesv1.ClusterTrustBundle) field.ErrorList {
	var f errorList
	meta, signer := field.NewPath("metadata"), field.NewPath("spec", "signerName")
	if b.GenerateName != "" {
		f.add(invalid(meta.Child("generateName"), b.GenerateName, bundleName(b.Spec.SignerName, b.GenerateName, true))...)
	}
	if b.Name != "" {
		f.add(invalid(meta.Child("name"), b.Name, bundleName(b.Spec.SignerName, b.Name, false))...)
	}
	if b.Spec.SignerName != "" {
		f.add(signerName(signer, b.Spec.SignerName)...)
	}
	if old != nil {
		f.add(immutable(signer, b.Spec.SignerName, old.Spec.SignerName)...)
	}
	if old == nil || old.Spec.TrustBundle != b.Spec.TrustBundle {
		f.add(trustAnchors(field.NewPath("spec", "trustBundle"), b.Spec.TrustBundle)...)
	}
	return f.errs
}

func bundleName(signer, name string, generated bool) []string {
	head := strings.ReplaceAll(signer+"/", "/", ":")
	own, headed := strings.CutPrefix(name, head)
	switch {
	case signer == "" && strings.Contains(name, ":"):
		return []string{`ClusterTrustBundle without signer name must not have ":" in its name`}
	case signer != "" && !headed:
		return []string{"ClusterTrustBundle for signerName " + signer + " must be named with prefix " + head}
	}
	return apivalidation.NameIsDNSSubdomain(own, generated)
}

func trustAnchors(path *field.Path, text string) field.ErrorList {
	var f errorList
	if f.tooLong(path, len(text), 1<<20) {
		return f.errs
	}
	places := map[string][]int{}
	for i, block := range pemBlocks(text) {
		flaw := anchorFlaw(block)
		f.invalidIf(flaw != "", path, omitted, "entry %d %s", i, flaw)
		places[string(block.Bytes)] = append(places[string(block.Bytes)], i)
	}
	f.invalidIf(len(places) == 0, path, omitted, "at least one trust anchor must be provided")
	for _, at := range places {
		f.invalidIf(len(at) > 1, path, omitted, "duplicate trust anchor (indices %v)", at)
	}
	return f.errs
}

func anchorFlaw(block *pem.Block) string {
	switch c, err := x509.ParseCertificate(block.Bytes); {
	case block.Type != "CERTIFICATE":
		return "has bad block type: " + block.Type
	case len(block.Headers) > 0:
		return "has PEM block headers"
	case err != nil:
		return "does not parse as X.509"
	case !c.IsCA:
		return "does not have the CA bit set"
	}
	return ""
}

func pemBlocks(text string) (blocks []*pem.Block) {
	for block, rest := pem.Decode([]byte(text)); block != nil; block, rest = pem.Decode(rest) {
		blocks = append(blocks, block)
	}
	return blocks
}
