package relay

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync"
	"testing"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/xebec-io/xebec/apiserver"
	"github.com/xebec-io/xebec/apiserver/aggregation"
	"github.com/xebec-io/xebec/apiserver/apitest"
	"github.com/xebec-io/xebec/internal/apis/relayapi"
	"github.com/xebec-io/xebec/internal/pki"
	"github.com/xebec-io/xebec/internal/testing/waittest"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func TestRequired(t *testing.T) {
	const refused = "refused"
	for target, want := range map[string]string{
		"/apis/apps/v1":                                   "",
		"/api/v1/namespaces/shop/pods":                    "list /pods/ shop",
		"/api/v1/namespaces/shop/pods?watch=1":            "list /pods/ shop, watch /pods/ shop",
		"/api/v1/namespaces/shop/pods/web/log":            "get /pods/log shop",
		"/api/v1/namespaces/shop":                         "get /namespaces/ shop",
		"/api/v1/namespaces/local/pods":                   "list /pods/ ",
		"/apis/apps/v1/deployments":                       "list apps/deployments/ ",
		"/api/v1/namespaces/shop/secrets/key":             "get /secrets/ shop",
		"/apis/logs.xebec.io/v1alpha1/sources/events/log": "get */*/ ",
		"/api/v1/namespaces/kube-system/secrets/key":      refused,
		"/api/v1/secrets":                                 refused,
		"/api/v1/watch/secrets":                           refused,
		"/api/v1/namespaces/shop/pods/web/exec":           refused,
		"/api/v1/nodes/node-1/proxy/logs":                 refused,
		"/api/v1/namespaces/shop/../local/pods":           refused,
		"/api/v1/namespaces/shop/pods/web%252Fexec":       refused,
		"/api/v1/namespaces/shop/pods?a;watch=1":          refused,
		"/debug/pprof":                                    refused,
	} {
		list, err := required(must(url.Parse(target)), func(namespace string) bool { return namespace == "shop" })
		var got []string
		for _, p := range list {
			got = append(got, fmt.Sprintf("%s %s/%s/%s %s", p.Verb, p.Group, p.Resource, p.Subresource, p.Namespace))
		}
		if err != nil {
			got = []string{refused}
		}
		if strings.Join(got, ", ") != want {
			t.Errorf("%s: got %q, want %q", target, got, want)
		}
	}
}

func TestAMemberCannotSpeakForTheHub(t *testing.T) {
	response := &http.Response{StatusCode: http.StatusOK, Header: http.Header{"Content-Type": {"text/html"}, "Set-Cookie": {"a=b"}}}
	if err := sanitize(response); err != nil || response.Header.Get("Content-Type") != "text/plain" || response.Header.Get("Set-Cookie") != "" {
		t.Errorf("got %v, %v", response.Header, err)
	}
	if sanitize(&http.Response{StatusCode: http.StatusUnauthorized}) == nil {
		t.Error("a member's 401 would sign the user out of the hub")
	}
}

// post takes pairs of a path and an object.
func post(t *testing.T, api *apitest.Server, pairs ...string) {
	t.Helper()
	for i := 0; i < len(pairs); i += 2 {
		waittest.Retry(t, func(ctx context.Context) error {
			return api.Discovery().RESTClient().Post().AbsPath(pairs[i]).SetHeader("Content-Type", "application/yaml").Body([]byte(pairs[i+1])).Do(ctx).Error()
		})
	}
}

func run(t *testing.T, component func(context.Context) error) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error)
	go func() { ended <- component(ctx) }()
	stop = sync.OnceFunc(func() { cancel(); must(0, <-ended) })
	t.Cleanup(stop)
	return stop
}

func TestReadAMember(t *testing.T) {
	ca := must(pki.NewAuthority("proxy", time.Now()))
	certificate := must(must(ca.Issue(pki.Subject{User: aggregation.User}, time.Now())).TLS())
	hub := apitest.Start(t, func(c *apiserver.Config) {
		c.Identity = &aggregation.Identity{Certificate: certificate, Authority: ca.Cert, Clients: ca.Cert}
	})
	const rbac = "/apis/rbac.authorization.k8s.io/v1"
	binding := "{metadata: {name: ann}, roleRef: {kind: ClusterRole, name: reader}, subjects: [{kind: User, name: ann}]}"
	post(t, hub,
		"/api/v1/namespaces", "metadata: {name: xebec-federation}",
		"/api/v1/namespaces", "metadata: {name: xebec-member-east}",
		"/api/v1/namespaces", `metadata: {name: shop, labels: {federation.xebec.io/federated: "true"}}`,
		"/api/v1/namespaces/xebec-federation/secrets", "metadata: {name: xebec-relay-tls}",
		rbac+"/clusterroles", `{metadata: {name: reader}, rules: [{apiGroups: [""], resources: [configmaps], verbs: ["*"]}]}`,
		rbac+"/namespaces/shop/rolebindings", binding,
		rbac+"/namespaces/default/rolebindings", binding,
		"/apis/apiextensions.k8s.io/v1/customresourcedefinitions", `{metadata: {name: clusterprofiles.multicluster.x-k8s.io}, spec: {
  group: multicluster.x-k8s.io, scope: Namespaced, names: {plural: clusterprofiles, kind: ClusterProfile}, versions: [{name: v1alpha1, served: true,
  storage: true, schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}]}}`,
		"/apis/multicluster.x-k8s.io/v1alpha1/namespaces/xebec-federation/clusterprofiles", `{apiVersion: multicluster.x-k8s.io/v1alpha1,
  kind: ClusterProfile, metadata: {name: east}, status: {conditions: [{type: Joined, status: "True"}]}}`)
	east := apitest.Start(t)
	post(t, east, "/api/v1/namespaces", "metadata: {name: shop}", "/api/v1/namespaces/shop/configmaps", "metadata: {name: first}")

	// The agent connects to one master, and the users to the other. Each front stands for a master's
	// aggregation layer, at which a token is a user's name, and no token a master.
	log := slog.New(slog.NewTextHandler(t.Output(), nil))
	var fronts [2]*httptest.Server
	for i := range fronts {
		listener := must(net.Listen("tcp", "127.0.0.1:0"))
		fronts[i] = httptest.NewTLSServer(&httputil.ReverseProxy{
			Transport:     &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true, Certificates: []tls.Certificate{certificate}}},
			FlushInterval: -1, ErrorLog: discard,
			Rewrite: func(p *httputil.ProxyRequest) {
				p.Out.URL.Scheme, p.Out.URL.Host = "https", listener.Addr().String()
				user, ok := strings.CutPrefix(p.In.Header.Get("Authorization"), "Bearer ")
				if p.Out.Header.Set("X-Remote-User", cmp.Or(user, "master")); !ok {
					p.Out.Header.Set("X-Remote-Group", "system:masters")
				}
			},
		})
		t.Cleanup(func() { fronts[i].CloseClientConnections(); fronts[i].Close() })
		run(t, func(ctx context.Context) error {
			return Serve(ctx, hub.Rest, listener, func(context.Context) ([]string, http.RoundTripper, error) {
				return []string{fronts[1-i].Listener.Addr().String()}, fronts[i].Client().Transport, nil
			}, log)
		})
	}
	const agent = "system:serviceaccount:xebec-member-east:agent"
	as := func(user string) *rest.Config {
		front := fronts[0]
		if user == agent {
			front = fronts[1]
		}
		return &rest.Config{Host: front.URL, Transport: front.Client().Transport, BearerToken: user, QPS: -1}
	}
	startAgent := func() func() {
		return run(t, func(ctx context.Context) error { return RunAgent(ctx, "east", east.Rest, as(agent), log) })
	}
	inEast := func(user string) kubernetes.Interface {
		return kubernetes.NewForConfigOrDie(must(relayapi.Config(as(user), "east")))
	}
	shop := inEast("ann").CoreV1().ConfigMaps("shop")
	readable := func(ctx context.Context) error {
		_, err := shop.Get(ctx, "first", metav1.GetOptions{})
		return err
	}
	stopAgent := startAgent()
	waittest.Retry(t, readable)
	members := must(relayapi.Members(t.Context(), kubernetes.NewForConfigOrDie(as("ann")).Discovery().RESTClient()))
	if len(members) != 1 || members[0].Name != "east" || !members[0].Readable {
		t.Errorf("members: %+v", members)
	}

	watch := must(shop.Watch(t.Context(), metav1.ListOptions{FieldSelector: "metadata.name=second"}))
	defer watch.Stop()
	post(t, east, "/api/v1/namespaces/shop/configmaps", "metadata: {name: second}")
	if event := <-watch.ResultChan(); event.Type != "ADDED" {
		t.Errorf("the watch gives %+v", event)
	}

	_, otherUser := inEast("bob").CoreV1().ConfigMaps("shop").List(t.Context(), metav1.ListOptions{})
	_, otherKind := inEast("ann").CoreV1().Pods("shop").List(t.Context(), metav1.ListOptions{})
	_, notFederated := inEast("ann").CoreV1().ConfigMaps("default").List(t.Context(), metav1.ListOptions{})
	_, member := inEast(agent).Discovery().ServerVersion()
	for what, err := range map[string]error{
		"another user": otherUser, "another kind": otherKind, "a namespace that is not federated": notFederated, "a member's credential": member,
		"a write": shop.Delete(t.Context(), "first", metav1.DeleteOptions{}),
	} {
		if !apierrors.IsForbidden(err) {
			t.Errorf("%s: got %v, want it forbidden", what, err)
		}
	}

	stopAgent()
	waittest.Retry(t, func(ctx context.Context) error {
		if err := readable(ctx); err == nil || !strings.Contains(err.Error(), "east is not connected") {
			return fmt.Errorf("without the agent: %v", err)
		}
		return nil
	})
	startAgent()
	waittest.Retry(t, readable)

	must(0, hub.CoreV1().Namespaces().Delete(t.Context(), "xebec-member-east", metav1.DeleteOptions{}))
	waittest.Retry(t, func(ctx context.Context) error {
		if err := readable(ctx); !apierrors.IsServiceUnavailable(err) {
			return fmt.Errorf("a member that was removed: %v", err)
		}
		return nil
	})
}

func TestTheAgentOnlyReads(t *testing.T) {
	handler := must(readOnly(apitest.Start(t).Rest, func(_ context.Context, namespace string) bool { return namespace == "shop" }))
	for request, want := range map[string]int{
		"GET /api/v1/namespaces/default": http.StatusOK, "DELETE /api/v1/namespaces/default": http.StatusForbidden,
		"GET /api/v1/namespaces/default/pods/web/exec": http.StatusForbidden,

		"GET /api/v1/namespaces/shop/secrets":                 http.StatusOK,
		"GET /api/v1/namespaces/xebec-federation/secrets/hub": http.StatusForbidden,
	} {
		method, path, _ := strings.Cut(request, " ")
		w := httptest.NewRecorder()
		if handler.ServeHTTP(w, httptest.NewRequest(method, path, nil)); w.Code != want {
			t.Errorf("%s: got %d, want %d", request, w.Code, want)
		}
	}
}
