package metrics

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	. "github.com/xebec-io/xebec/addons/metrics/internal/historytest"
	"github.com/xebec-io/xebec/apiserver"
	"github.com/xebec-io/xebec/apiserver/aggregation"
	"github.com/xebec-io/xebec/apiserver/apitest"
	"github.com/xebec-io/xebec/internal/apis/metricsapi"
	"github.com/xebec-io/xebec/internal/kube/token"
	"github.com/xebec-io/xebec/internal/pki"
	"github.com/xebec-io/xebec/internal/testing/porttest"
	"github.com/xebec-io/xebec/internal/wait"
)

const system = metav1.NamespaceSystem

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// cluster is an API server whose pods are servers of the test on the loopback address.
type cluster struct {
	*testing.T
	api   *apitest.Server
	proxy *http.Transport // has the certificate of the API server's front proxy
}

func newCluster(t *testing.T, settings map[string]string) *cluster {
	ca := must(pki.NewAuthority("proxy", time.Now()))
	pair := must(ca.Issue(pki.Subject{User: aggregation.User}, time.Now()))
	// The add-on scrapes the address that the master advertises.
	master := httptest.NewServer(http.NotFoundHandler())
	t.Cleanup(master.Close)
	c := &cluster{T: t, proxy: &http.Transport{TLSClientConfig: &tls.Config{Certificates: []tls.Certificate{must(pair.TLS())}, InsecureSkipVerify: true}}}
	c.api = apitest.Start(t, func(c *apiserver.Config) {
		c.Identity = &aggregation.Identity{Certificate: must(pair.TLS()), Authority: ca.Cert, Clients: ca.Cert}
		c.Tokens, c.Address = must(token.NewIssuer("https://test", pair.Key)), netip.MustParseAddrPort(master.Listener.Addr().String())
	})
	c.create(system, "secrets", "{metadata: {name: xebec-metrics-tls}}")
	c.create(system, "serviceaccounts", "{metadata: {name: xebec-metrics-scraper}}")
	c.create(system, "serviceaccounts", "{metadata: {name: test}}")
	settings["scrapeInterval"] = "1s"
	c.configMap(system, name, nil, settings)
	return c
}

func (c *cluster) post(path, yaml string) {
	c.Helper()
	Check(c, c.api.Discovery().RESTClient().Post().AbsPath(path).SetHeader("Content-Type", "application/yaml").Body([]byte(yaml)).Do(c.Context()).Error())
}

func (c *cluster) create(namespace, resource, yaml string) {
	c.Helper()
	c.post("/api/v1/namespaces/"+namespace+"/"+resource, yaml)
}

// namespace creates a namespace in which the user of the same name may list pods.
func (c *cluster) namespace(name string) {
	rbac := "/apis/rbac.authorization.k8s.io/v1/namespaces/" + name
	c.post("/api/v1/namespaces", "{metadata: {name: "+name+"}}")
	c.create(name, "serviceaccounts", "{metadata: {name: test}}")
	c.post(rbac+"/roles", `{metadata: {name: r}, rules: [{apiGroups: [""], resources: [pods], verbs: [list]}]}`)
	c.post(rbac+"/rolebindings", "{metadata: {name: r}, roleRef: {kind: Role, name: r}, subjects: [{kind: User, name: "+name+"}]}")
}

func (c *cluster) configMap(namespace, name string, labels, data map[string]string) {
	must(c.api.CoreV1().ConfigMaps(namespace).Create(c.Context(), &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: name, Labels: labels}, Data: data}, metav1.CreateOptions{}))
}

func (c *cluster) rules(namespace string, rules ...string) {
	c.configMap(namespace, "rules", map[string]string{"metrics.xebec.io/rules": "true"},
		map[string]string{"rules.yaml": "groups:\n- name: g\n  rules:\n  - " + strings.Join(rules, "\n  - ")})
}

// pod creates a running pod with the port of a listener.
func (c *cluster) pod(meta metav1.ObjectMeta, l net.Listener) {
	pods := c.api.CoreV1().Pods(meta.Namespace)
	p := must(pods.Create(c.Context(), &corev1.Pod{ObjectMeta: meta, Spec: corev1.PodSpec{ServiceAccountName: "test", Containers: []corev1.Container{{
		Name: "c", Image: "none", Ports: []corev1.ContainerPort{{Name: "https", ContainerPort: int32(l.Addr().(*net.TCPAddr).Port)}},
	}}}}, metav1.CreateOptions{}))
	p.Status = corev1.PodStatus{Phase: corev1.PodRunning, PodIP: "127.0.0.1", Conditions: []corev1.PodCondition{{Type: corev1.PodReady, Status: corev1.ConditionTrue}}}
	must(pods.UpdateStatus(c.Context(), p, metav1.UpdateOptions{}))
}

// target creates an annotated pod, and returns its address. It asks to keep its namespace labels.
func (c *cluster) target(namespace, name string, write func(io.Writer, *http.Request)) string {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "" {
			c.Errorf("pod %s got credentials", name)
		}
		w.Header().Set("Content-Type", "text/plain")
		write(w, r)
	}))
	c.Cleanup(s.Close)
	c.pod(metav1.ObjectMeta{
		Namespace: namespace, Name: name, Labels: map[string]string{"app": name},
		Annotations: map[string]string{"prometheus.io/scrape": "true", "metrics.xebec.io/keep-namespace": "true"},
	}, s.Listener)
	return s.Listener.Addr().String()
}

func fixed(text string) func(io.Writer, *http.Request) {
	return func(w io.Writer, _ *http.Request) { io.WriteString(w, text) }
}

type instance struct {
	*cluster
	address string
	stop    func()
}

// start runs a replica with an empty history, and waits until it is ready.
func (c *cluster) start(pod string) instance {
	l, dir := porttest.Listen(c), c.TempDir()
	c.pod(metav1.ObjectMeta{Namespace: system, Name: pod, Labels: map[string]string{"app.kubernetes.io/name": name}}, l)
	ctx, cancel := context.WithCancel(c.Context())
	ended := make(chan error)
	go func() {
		ended <- Run(ctx, Config{API: c.api.Rest, Namespace: system, Pod: pod, Dir: dir, Listener: l, Logger: Quiet})
	}()
	i := instance{c, l.Addr().String(), sync.OnceFunc(func() {
		cancel()
		if err := <-ended; err != nil {
			c.Error(err)
		}
	})}
	c.Cleanup(i.stop)
	i.await("admin", "/readyz", "200")
	return i
}

// get returns the status and the body. A path without a leading slash is one of Prometheus' API.
func (i instance) get(user, path string) string {
	if !strings.HasPrefix(path, "/") {
		path = metricsapi.BasePath("") + "/api/v1/" + path
	}
	r := must(http.NewRequestWithContext(i.Context(), http.MethodGet, "https://"+i.address+path, nil))
	if r.Header.Set("X-Remote-User", user); user == "admin" {
		r.Header.Set("X-Remote-Group", "system:masters")
	}
	response, err := i.proxy.RoundTrip(r)
	if err != nil {
		return err.Error()
	}
	defer response.Body.Close()
	return fmt.Sprint(response.StatusCode, " ", string(must(io.ReadAll(response.Body))))
}

func (i instance) await(user, path string, want ...string) {
	i.Helper()
	i.awaitText(path, func() string { return i.get(user, path) }, want...)
}

func (c *cluster) awaitText(what string, get func() string, want ...string) {
	c.Helper()
	Check(c, wait.Until(c.Context(), 3*time.Minute, func(context.Context) error {
		got := get()
		for _, w := range want {
			if !strings.Contains(got, w) {
				return fmt.Errorf("%s: want %s in %.2000s", what, w, got)
			}
		}
		return nil
	}))
}

func (c *cluster) awaitEvent(namespace string, want ...string) {
	c.Helper()
	c.awaitText("events", func() (text string) {
		for _, e := range must(c.api.CoreV1().Events(namespace).List(c.Context(), metav1.ListOptions{})).Items {
			text += fmt.Sprintln(e.InvolvedObject.Name, e.Reason, e.Message)
		}
		return text
	}, want...)
}
