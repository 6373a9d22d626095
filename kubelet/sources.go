package kubelet

import (
	"context"
	"time"

	authv1 "k8s.io/api/authentication/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// sources fetches the API objects that a pod refers to. It is valid for one pod sync.
type sources struct {
	ctx    context.Context
	worker *worker
}

func (w *worker) sources(ctx context.Context) sources { return sources{ctx, w} }

func (s sources) ConfigMap(namespace, name string) (*corev1.ConfigMap, error) {
	ctx, cancel := context.WithTimeout(s.ctx, apiTimeout)
	defer cancel()
	return s.worker.kubelet.Client.CoreV1().ConfigMaps(namespace).Get(ctx, name, metav1.GetOptions{})
}

func (s sources) Secret(namespace, name string) (*corev1.Secret, error) {
	ctx, cancel := context.WithTimeout(s.ctx, apiTimeout)
	defer cancel()
	return s.worker.kubelet.Client.CoreV1().Secrets(namespace).Get(ctx, name, metav1.GetOptions{})
}

func (s sources) TrustBundles(selected metav1.ListOptions) (texts []string, _ error) {
	ctx, cancel := context.WithTimeout(s.ctx, apiTimeout)
	defer cancel()
	list, err := s.worker.kubelet.Client.CertificatesV1().ClusterTrustBundles().List(ctx, selected)
	if err != nil {
		return nil, err
	}
	for i := range list.Items {
		texts = append(texts, list.Items[i].Spec.TrustBundle)
	}
	return texts, nil
}

// tokens caches a pod's service account tokens by audience and path. Only volumes request tokens,
// so the lock of the pod's volume.Set guards it.
type tokens map[string]token

type token struct {
	value string
	renew time.Time
}

// maxTokenAge is the age at which a token is refreshed even if it is far from expiring, so that
// pods do not keep using a long-lived token that may have leaked.
const maxTokenAge = 24 * time.Hour

func (s sources) Token(pod *corev1.Pod, p *corev1.ServiceAccountTokenProjection) (string, error) {
	w := s.worker
	key := p.Audience + "\x00" + p.Path
	if t, ok := w.tokens[key]; ok && time.Now().Before(t.renew) {
		return t.value, nil
	}
	r := &authv1.TokenRequest{Spec: authv1.TokenRequestSpec{
		ExpirationSeconds: p.ExpirationSeconds,
		BoundObjectRef:    &authv1.BoundObjectReference{APIVersion: "v1", Kind: "Pod", Name: pod.Name, UID: pod.UID},
	}}
	if p.Audience != "" {
		r.Spec.Audiences = []string{p.Audience}
	}
	account := pod.Spec.ServiceAccountName
	if account == "" {
		account = "default"
	}
	ctx, cancel := context.WithTimeout(s.ctx, apiTimeout)
	defer cancel()
	now := time.Now()
	issued, err := w.kubelet.Client.CoreV1().ServiceAccounts(pod.Namespace).CreateToken(ctx, account, r, metav1.CreateOptions{})
	if err != nil {
		if t, ok := w.tokens[key]; ok {
			// Use the cached token. At least a fifth of its lifetime was left when the refresh
			// became due.
			return t.value, nil
		}
		return "", err
	}
	if w.tokens == nil {
		w.tokens = tokens{}
	}
	life := issued.Status.ExpirationTimestamp.Sub(now)
	w.tokens[key] = token{issued.Status.Token, now.Add(min(life*4/5, maxTokenAge))}
	return issued.Status.Token, nil
}
