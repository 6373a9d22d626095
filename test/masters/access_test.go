package masters

import (
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gorilla/websocket"
	authenticationv1 "k8s.io/api/authentication/v1"
	authorizationv1 "k8s.io/api/authorization/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"
	clientcmdapi "k8s.io/client-go/tools/clientcmd/api"
)

// judge knows that the token "secret" is Anna's, and lets her do anything with namespaces.
func judge(w http.ResponseWriter, r *http.Request) {
	var review struct {
		metav1.TypeMeta
		Spec struct {
			Token, User        string
			ResourceAttributes struct{ Resource string }
		} `json:"spec"`
		Status any `json:"status"`
	}
	json.NewDecoder(r.Body).Decode(&review)
	if spec := review.Spec; review.Kind == "TokenReview" {
		review.Status = authenticationv1.TokenReviewStatus{Authenticated: spec.Token == "secret", User: authenticationv1.UserInfo{Username: "anna"}}
	} else {
		review.Status = authorizationv1.SubjectAccessReviewStatus{
			Allowed: spec.User == "anna" && spec.ResourceAttributes.Resource == "namespaces", Reason: "only namespaces",
		}
	}
	json.NewEncoder(w).Encode(review)
}

// kubeconfigOf writes a file that leads to a server.
func (s *site) kubeconfigOf(server *httptest.Server) string {
	path, authority := filepath.Join(s.t.TempDir(), "config"), pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	s.check(clientcmd.WriteToFile(clientcmdapi.Config{
		Clusters:       map[string]*clientcmdapi.Cluster{"s": {Server: server.URL, CertificateAuthorityData: authority}},
		Contexts:       map[string]*clientcmdapi.Context{"c": {Cluster: "s"}},
		CurrentContext: "c",
	}, path))
	return path
}

func TestWebhooksKnowUsersAndRights(t *testing.T) {
	s := newSite(t)
	webhook := httptest.NewTLSServer(http.HandlerFunc(judge))
	defer webhook.Close()
	file := s.kubeconfigOf(webhook)
	m := s.masters(1, "--authentication-token-webhook-config-file", file, "--authorization-webhook-config-file", file, "--authorization-mode=Node,RBAC,Webhook")[0]
	get := func(token, path string) error {
		config := rest.AnonymousClientConfig(m.config)
		config.BearerToken = token
		return kubernetes.NewForConfigOrDie(config).CoreV1().RESTClient().Get().AbsPath("/api/v1", path).Do(s.ctx).Error()
	}
	s.check(get("secret", "namespaces"))
	if err := get("secret", "pods"); !apierrors.IsForbidden(err) || !strings.Contains(err.Error(), "only namespaces") {
		t.Errorf("what the webhook does not allow: %v", err)
	}
	if err := get("guess", "namespaces"); !apierrors.IsUnauthorized(err) {
		t.Errorf("a token that it does not know: %v", err)
	}

	trust, err := rest.TLSConfigFor(rest.AnonymousClientConfig(m.config))
	s.check(err)
	browser := websocket.Dialer{
		TLSClientConfig: trust,
		Subprotocols:    []string{"base64url.bearer.authorization.k8s.io." + base64.RawURLEncoding.EncodeToString([]byte("secret")), "binary.k8s.io"},
	}
	watch, _, err := browser.DialContext(s.ctx, strings.Replace(m.config.Host, "https", "wss", 1)+"/api/v1/namespaces?watch=1", nil)
	s.check(err)
	watch.Close()

	webhook.Close()
	if err := get("secret", "namespaces/default"); !apierrors.IsForbidden(err) {
		t.Errorf("a new question without the webhook: %v", err)
	}
}
