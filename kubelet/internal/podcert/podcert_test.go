package podcert

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"strings"
	"testing"
	"time"

	certificatesv1 "k8s.io/api/certificates/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/apiserver/apitest"
	"github.com/xebec-io/xebec/kubelet/internal/objects"
)

// answer issues or denies the one request that has no answer yet.
func answer(t *testing.T, server *apitest.Server, condition string) {
	t.Helper()
	api := server.CertificatesV1().PodCertificateRequests("default")
	list, err := api.List(t.Context(), metav1.ListOptions{})
	if err != nil {
		t.Fatal(err)
	}
	var pending []certificatesv1.PodCertificateRequest
	for _, r := range list.Items {
		if len(r.Status.Conditions) == 0 {
			pending = append(pending, r)
		}
	}
	if len(pending) != 1 || pending[0].Spec.UnverifiedUserAnnotations["example.com/a"] != "b" {
		t.Fatalf("pending requests: %v", pending)
	}
	r, now := &pending[0], time.Now().Truncate(time.Second)
	r.Status.Conditions = []metav1.Condition{{Type: condition, Status: metav1.ConditionTrue, Reason: "Test", LastTransitionTime: metav1.NewTime(now)}}
	if condition == "Issued" {
		proof, err := x509.ParseCertificateRequest(r.Spec.StubPKCS10Request)
		if err != nil {
			t.Fatal(err)
		}
		template := &x509.Certificate{NotBefore: now, NotAfter: now.Add(2 * time.Hour)}
		der, err := x509.CreateCertificate(rand.Reader, template, template, proof.PublicKey, ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize)))
		if err != nil {
			t.Fatal(err)
		}
		r.Status.CertificateChain = string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}))
		r.Status.NotBefore, r.Status.NotAfter = new(metav1.NewTime(now)), new(metav1.NewTime(template.NotAfter))
		r.Status.BeginRefreshAt = new(metav1.NewTime(now.Add(time.Hour)))
	}
	if _, err := api.UpdateStatus(t.Context(), r, metav1.UpdateOptions{}); err != nil {
		t.Fatal(err)
	}
}

func TestIssueRenewAndDeny(t *testing.T) {
	server := apitest.Start(t)
	if _, err := server.CoreV1().Nodes().Create(t.Context(), &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "n"}}, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	changed := make(chan struct{}, 100)
	view := objects.New(server).View(func() { changed <- struct{}{} })
	defer view.Close()
	set := New(server, view)
	pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: "p", Namespace: "default", UID: "u"}, Spec: corev1.PodSpec{NodeName: "n", ServiceAccountName: "default"}}
	projection := &corev1.PodCertificateProjection{SignerName: "example.com/s", KeyType: "ECDSAP256", UserAnnotations: map[string]string{"example.com/a": "b"}}
	// await returns the first result that contains want and is not old.
	await := func(want, old string) string {
		for ; ; <-changed {
			key, chain, err := set.Credential(t.Context(), pod, projection)
			got := string(chain)
			if err != nil {
				got = err.Error()
			} else if _, err := tls.X509KeyPair(chain, key); err != nil {
				t.Fatal(err)
			}
			if strings.Contains(got, want) && got != old {
				return got
			}
			t.Log(got)
		}
	}

	await("not issued yet", "")
	answer(t, server, "Issued")
	first := await("CERTIFICATE", "")

	state := set.states[projection.String()]
	state.refresh = time.Now()
	await(first, "") // It is still served while the renewal is pending.
	answer(t, server, "Issued")
	await("CERTIFICATE", first)

	state.refresh, state.notAfter = time.Now(), time.Now()
	await("not issued yet", "")
	answer(t, server, "Denied")
	await("has the condition Denied", "")
}
