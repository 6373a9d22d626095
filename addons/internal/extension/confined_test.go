package extension

import (
	"bytes"
	"context"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/xebec-io/xebec/apiserver"
	"github.com/xebec-io/xebec/apiserver/aggregation"
	"github.com/xebec-io/xebec/apiserver/apitest"
	"github.com/xebec-io/xebec/apiserver/authn"
	"github.com/xebec-io/xebec/apiserver/webhook"
	"github.com/xebec-io/xebec/client"
	"github.com/xebec-io/xebec/internal/pki"
	"github.com/xebec-io/xebec/internal/testing/waittest"
)

func TestConfinedPodsAnswerOnlyMasters(t *testing.T) {
	listen := func() net.Listener { return must(net.Listen("tcp", "127.0.0.1:0")) }
	ofMaster, ofB, proxyCA := listen(), listen(), must(pki.NewAuthority("proxy", time.Now()))
	api := apitest.Start(t, func(c *apiserver.Config) {
		c.Identity = &aggregation.Identity{Certificate: must(must(proxyCA.Issue(pki.Subject{User: aggregation.User}, time.Now())).TLS()), Authority: proxyCA.Cert}
		c.LocalService = func(context.Context, webhook.Service) (string, error) { return ofMaster.Addr().String(), nil }
	})
	must(api.Discovery().RESTClient().Post().AbsPath(apiServices).SetHeader("Content-Type", "application/yaml").Body([]byte(
		"metadata: {name: v1.example.com}\nspec: {group: example.com, version: v1, groupPriorityMinimum: 1, versionPriority: 1, service: {namespace: default, name: addon}}")).DoRaw(t.Context()))
	empty := &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Name: "addon-tls"}}
	must(api.CoreV1().Secrets("default").Create(t.Context(), empty, metav1.CreateOptions{}))

	start := func(account, node string, listener net.Listener) *Server {
		user := &authn.User{Name: "system:serviceaccount:default:" + account, Groups: []string{authn.Masters}, Extra: map[string][]string{"authentication.kubernetes.io/node-name": {node}}}
		s, ended := New(Config{
			Client: kubernetes.NewForConfigOrDie(client.InProcess(api.Handler(), user)), Confined: listener != ofMaster,
			Namespace: "default", Name: "addon", APIServices: []string{"v1.example.com"}, Logger: slog.New(slog.NewTextHandler(t.Output(), nil)),
		}), make(chan error)
		go func() {
			ended <- s.Serve(t.Context(), listener, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if r.URL.Path == s.CertificatePath() {
					if err := s.IssueCertificate(w, r); err != nil {
						WriteError(w, err)
					}
				}
			}))
		}()
		t.Cleanup(func() { must(0, <-ended) })
		waittest.UntilTrue(t, node+" has a certificate", func() bool { return s.trust.Load() != nil })
		return s
	}
	master, a, b := start("other", "master", ofMaster), start("addon", "a", listen()), start("addon", "b", ofB)
	callB := func(from *Server, as string) string {
		dial := func(ctx context.Context, network, address string) (net.Conn, error) {
			return from.DialNode(ctx, as, network, address)
		}
		response, err := (&http.Client{Transport: &http.Transport{DialTLSContext: dial, DisableKeepAlives: true}}).Get("https://" + ofB.Addr().String())
		if err != nil {
			return err.Error()
		}
		response.Body.Close()
		return response.Status
	}
	expect := func(what, got, want string) {
		t.Helper()
		if !strings.Contains(got, want) {
			t.Errorf("%s: got %q, want %q", what, got, want)
		}
	}
	expect("a master", callB(master, "b"), "200 OK")
	expect("another node", callB(a, "b"), "401 Unauthorized")
	expect("b answers for a", callB(master, "a"), "certificate is valid for")
	if _, err := master.requestCertificate(t.Context()); !apierrors.IsForbidden(err) {
		t.Errorf("another account asks for a certificate: %v", err)
	}

	old := *master.trust.Load()
	must(api.CoreV1().Secrets("default").Update(t.Context(), empty, metav1.UpdateOptions{}))
	waittest.UntilTrue(t, "the CA is replaced", func() bool { return !bytes.Equal(b.trust.Load().ca, old.ca) })
	expect("a master with the new CA", callB(master, "b"), "200 OK")
	holder := New(master.Config)
	old.roots = b.trust.Load().roots
	holder.trust.Store(&old)
	expect("the old CA", callB(holder, "b"), "401 Unauthorized")
}
