package kubelet

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	authv1 "k8s.io/api/authentication/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	cri "k8s.io/cri-api/pkg/apis/runtime/v1"
)

// sources asks the API for what a pod refers to, for the length of one pass.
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

// tokens are the service account tokens of a pod, by audience and path. The lock of the pod's volumes guards them: only
// volumes ask for tokens.
type tokens map[string]token

type token struct {
	value string
	renew time.Time
}

// maxTokenAge is when a token is replaced even if it would live on: what leaked must not be of use for long.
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
			return t.value, nil // it is still valid for a fifth of its life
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

// registryAuth finds the credentials for an image's registry among the pod's pull secrets.
func (w *worker) registryAuth(ctx context.Context, pod *corev1.Pod, image string) (*cri.AuthConfig, error) {
	host := registryOf(image)
	for _, ref := range pod.Spec.ImagePullSecrets {
		secret, err := w.sources(ctx).Secret(pod.Namespace, ref.Name)
		if apierrors.IsNotFound(err) {
			continue // the registry will say if it was needed
		}
		if err != nil {
			return nil, err
		}
		type credentials map[string]struct{ Username, Password, Auth, IdentityToken string }
		var config struct{ Auths credentials }
		if text, ok := secret.Data[corev1.DockerConfigJsonKey]; ok {
			err = json.Unmarshal(text, &config)
		} else {
			err = json.Unmarshal(secret.Data[corev1.DockerConfigKey], &config.Auths)
		}
		if err != nil {
			return nil, fmt.Errorf("pull secret %s/%s: %w", pod.Namespace, ref.Name, err)
		}
		for server, c := range config.Auths {
			if registryOf(strings.TrimPrefix(strings.TrimPrefix(server, "https://"), "http://")+"/") == host {
				return &cri.AuthConfig{Username: c.Username, Password: c.Password, Auth: c.Auth, IdentityToken: c.IdentityToken, ServerAddress: server}, nil
			}
		}
	}
	return nil, nil
}

// registryOf returns the host that an image's name begins with; without one it is Docker Hub.
func registryOf(image string) string {
	host, _, ok := strings.Cut(image, "/")
	if !ok || !strings.ContainsAny(host, ".:") && host != "localhost" || host == "index.docker.io" {
		return "docker.io"
	}
	return host
}
