// Package podcert obtains the certificates of podCertificate volume projections.
//
// For each projection, [Set.Credential] generates a private key, creates a PodCertificateRequest
// and waits for the signer. Keys are held in memory only, so a restarted kubelet requests new
// certificates. The set has no goroutine. Its caller must call it again whenever the view reports a
// change, and about once a minute for renewals.
package podcert

import (
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"sync"
	"time"

	certificatesv1 "k8s.io/api/certificates/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"

	"github.com/xebec-io/xebec/kubelet/internal/objects"
)

// lostAfter is how long a request may be missing from the cache before it counts as deleted.
const lostAfter = 10 * time.Minute

// Set holds the certificates of one pod. It is safe for concurrent use.
type Set struct {
	client kubernetes.Interface
	view   *objects.View

	mu     sync.Mutex        // guards states; held during requests
	states map[string]*state // by projection
}

type state struct {
	key, chain        []byte // in PEM; nil until the first certificate is issued
	refresh, notAfter time.Time

	request    string // name of the pending request, if any
	requestKey []byte
	requested  time.Time
	refused    error // set for good once a signer has denied or failed a request
}

// New returns an empty set that watches requests through view.
func New(client kubernetes.Interface, view *objects.View) *Set {
	return &Set{client: client, view: view, states: map[string]*state{}}
}

// Credential returns the private key and the certificate chain of a projection, in PEM. While a
// renewal is pending or failing, it returns the previous certificate until that expires.
func (s *Set) Credential(ctx context.Context, pod *corev1.Pod, p *corev1.PodCertificateProjection) (key, chain []byte, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	c := s.states[p.String()]
	if c == nil {
		c = &state{}
		s.states[p.String()] = c
	}
	err = s.advance(ctx, pod, p, c)
	switch {
	case time.Now().Before(c.notAfter):
		return c.key, c.chain, nil
	case err == nil:
		err = fmt.Errorf("credential bundle is not issued yet: waiting for the signer %s", p.SignerName)
	}
	return nil, nil, err
}

func (s *Set) advance(ctx context.Context, pod *corev1.Pod, p *corev1.PodCertificateProjection, c *state) error {
	if c.refused != nil || time.Now().Before(c.refresh) {
		return c.refused
	}
	if c.request == "" {
		if err := s.request(ctx, pod, p, c); err != nil {
			return fmt.Errorf("create a PodCertificateRequest: %w", err)
		}
	}
	requests, err := objects.List[certificatesv1.PodCertificateRequest](ctx, s.view, objects.Query{
		Resource: objects.PodCertificateRequests, Namespace: pod.Namespace,
		Fields: fields.AndSelectors(fields.OneTermEqualSelector("spec.nodeName", pod.Spec.NodeName), fields.OneTermEqualSelector("spec.podName", pod.Name)).String(),
	})
	if err != nil {
		return err
	}
	for _, r := range requests {
		if r.Name == c.request {
			c.update(r)
			return c.refused
		}
	}
	if time.Since(c.requested) > lostAfter {
		c.request = ""
		return errors.New("the PodCertificateRequest was deleted before a signer answered it")
	}
	return nil
}

func (c *state) update(r *certificatesv1.PodCertificateRequest) {
	for _, condition := range r.Status.Conditions {
		switch condition.Type {
		case certificatesv1.PodCertificateRequestConditionTypeIssued:
			*c = state{key: c.requestKey, refresh: r.Status.BeginRefreshAt.Time, notAfter: r.Status.NotAfter.Time}
			// Re-encode the chain, which drops any text between the blocks.
			for block, rest := pem.Decode([]byte(r.Status.CertificateChain)); block != nil; block, rest = pem.Decode(rest) {
				c.chain = append(c.chain, pem.EncodeToMemory(&pem.Block{Type: block.Type, Bytes: block.Bytes})...)
			}
		case certificatesv1.PodCertificateRequestConditionTypeDenied, certificatesv1.PodCertificateRequestConditionTypeFailed:
			c.refused = fmt.Errorf("PodCertificateRequest %s has the condition %s: %s: %s", r.Name, condition.Type, condition.Reason, condition.Message)
		}
	}
}

func (s *Set) request(ctx context.Context, pod *corev1.Pod, p *corev1.PodCertificateProjection, c *state) error {
	account, err := s.client.CoreV1().ServiceAccounts(pod.Namespace).Get(ctx, pod.Spec.ServiceAccountName, metav1.GetOptions{})
	if err != nil {
		return err
	}
	node, err := s.client.CoreV1().Nodes().Get(ctx, pod.Spec.NodeName, metav1.GetOptions{})
	if err != nil {
		return err
	}
	key, err := generateKey(p.KeyType)
	if err != nil {
		return err
	}
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return err
	}
	// The empty request only proves possession of the key. The signer chooses the subject.
	proof, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{}, key)
	if err != nil {
		return err
	}
	created, err := s.client.CertificatesV1().PodCertificateRequests(pod.Namespace).Create(ctx, &certificatesv1.PodCertificateRequest{
		ObjectMeta: metav1.ObjectMeta{
			GenerateName: "req-", OwnerReferences: []metav1.OwnerReference{{APIVersion: "v1", Kind: "Pod", Name: pod.Name, UID: pod.UID}},
		},
		Spec: certificatesv1.PodCertificateRequestSpec{
			SignerName: p.SignerName, MaxExpirationSeconds: p.MaxExpirationSeconds, UnverifiedUserAnnotations: p.UserAnnotations,
			PodName: pod.Name, PodUID: pod.UID,
			ServiceAccountName: account.Name, ServiceAccountUID: account.UID,
			NodeName: types.NodeName(node.Name), NodeUID: node.UID,
			StubPKCS10Request: proof,
		},
	}, metav1.CreateOptions{})
	if err != nil {
		return err
	}
	c.request, c.requested, c.requestKey = created.Name, time.Now(), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der})
	return nil
}

func generateKey(keyType string) (crypto.Signer, error) {
	switch keyType {
	case "RSA3072":
		return rsa.GenerateKey(rand.Reader, 3072)
	case "RSA4096":
		return rsa.GenerateKey(rand.Reader, 4096)
	case "ECDSAP256":
		return ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	case "ECDSAP384":
		return ecdsa.GenerateKey(elliptic.P384(), rand.Reader)
	case "ECDSAP521":
		return ecdsa.GenerateKey(elliptic.P521(), rand.Reader)
	case "ED25519":
		_, key, err := ed25519.GenerateKey(rand.Reader)
		return key, err
	}
	return nil, fmt.Errorf("unknown key type %q", keyType)
}
