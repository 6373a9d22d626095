package volume

import (
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
)

// trustBundles adds a file with the deduplicated certificates of the ClusterTrustBundles selected
// by name, or by signer and labels.
func (p *projector) trustBundles(b *corev1.ClusterTrustBundleProjection) error {
	texts, err := p.trusted(b)
	if err != nil {
		return fmt.Errorf("cluster trust bundles for %s: %w", b.Path, err)
	}
	if len(texts) == 0 && (b.Optional == nil || !*b.Optional) {
		return errors.New("there is no cluster trust bundle for " + b.Path)
	}
	var certificates []string
	for block, rest := pem.Decode([]byte(strings.Join(texts, "\n"))); block != nil; block, rest = pem.Decode(rest) {
		certificates = append(certificates, string(pem.EncodeToMemory(block)))
	}
	slices.Sort(certificates)
	return p.addPrivate(b.Path, []byte(strings.Join(slices.Compact(certificates), "")))
}

func (p *projector) trusted(b *corev1.ClusterTrustBundleProjection) ([]string, error) {
	if b.Name != nil {
		return p.from.TrustBundles(metav1.ListOptions{FieldSelector: fields.OneTermEqualSelector("metadata.name", *b.Name).String()})
	}
	// A nil label selector matches nothing, and an empty one matches everything.
	if b.SignerName == nil || b.LabelSelector == nil {
		return nil, nil
	}
	labels, err := metav1.LabelSelectorAsSelector(b.LabelSelector)
	if err != nil {
		return nil, err
	}
	signer := fields.OneTermEqualSelector("spec.signerName", *b.SignerName)
	return p.from.TrustBundles(metav1.ListOptions{FieldSelector: signer.String(), LabelSelector: labels.String()})
}
