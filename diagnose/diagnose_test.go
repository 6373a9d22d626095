package diagnose

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"reflect"
	"strings"
	"sync/atomic"
	"testing"

	"golang.org/x/sync/errgroup"
	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"

	"github.com/xebec-io/xebec/apiserver/apitest"
	"github.com/xebec-io/xebec/apiserver/authn"
	"github.com/xebec-io/xebec/client"
	"github.com/xebec-io/xebec/internal/apis/gatewaycrd"
	"github.com/xebec-io/xebec/internal/plaintext"
	"github.com/xebec-io/xebec/internal/wait"
)

// user returns the configuration of a user who may read only these resources in the namespace.
func (f *fixture) user(resources ...string) *rest.Config {
	ctx, name := f.t.Context(), metav1.ObjectMeta{Name: strings.Join(resources, ".")}
	_, err := f.RbacV1().Roles(f.namespace).Create(ctx, &rbacv1.Role{
		ObjectMeta: name, Rules: []rbacv1.PolicyRule{{Verbs: []string{"get", "list"}, APIGroups: []string{"*"}, Resources: resources}},
	}, metav1.CreateOptions{})
	f.must(err)
	_, err = f.RbacV1().RoleBindings(f.namespace).Create(ctx, &rbacv1.RoleBinding{
		ObjectMeta: name, RoleRef: rbacv1.RoleRef{Kind: "Role", Name: name.Name}, Subjects: []rbacv1.Subject{{Kind: "User", Name: name.Name}},
	}, metav1.CreateOptions{})
	f.must(err)
	config := client.InProcess(f.Handler(), &authn.User{Name: name.Name, Groups: []string{authn.Authenticated}})
	api := f.client(config).api
	f.must(wait.Until(ctx, patience, func(ctx context.Context) error {
		_, err := api.CoreV1().Pods(f.namespace).List(ctx, metav1.ListOptions{})
		return err
	}))
	return config
}

type roundTripper func(*http.Request) (*http.Response, error)

func (f roundTripper) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

// intercept gives requests to a function first. They go on to the API if it returns nothing.
func (f *fixture) intercept(first roundTripper) *rest.Config {
	config := rest.CopyConfig(f.Rest)
	config.Wrap(func(next http.RoundTripper) http.RoundTripper {
		return roundTripper(func(r *http.Request) (*http.Response, error) {
			if response, err := first(r); response != nil || err != nil {
				return response, err
			}
			return next.RoundTrip(r)
		})
	})
	return config
}

func text(r *Report) string {
	data, _ := json.Marshal(r)
	return string(data)
}

func TestWhatCannotBeReadIsNotMissing(t *testing.T) {
	f := newFixture(t, apitest.Start(t), "shop")
	f.add("Node/node-1", readyNode)
	f.add("Pod/web", podWith("envFrom: [{secretRef: {name: db}}]", waiting("CreateContainerConfigError", "it failed")))
	f.add("Pod/db", "spec: {containers: [{name: app, image: app}], volumes: [{name: data, persistentVolumeClaim: {claimName: data}}]}")
	f.add("IngressClass/xebec", "spec: {controller: "+gatewaycrd.Controller+"}")
	f.add("Ingress/web", "spec: {ingressClassName: xebec, tls: [{secretName: cert}], rules: [{host: a.test}]}, status: {loadBalancer: {ingress: [{ip: 192.0.2.1}]}}")
	f.addConnection("podSelector: {}")
	failing := f.intercept(func(r *http.Request) (*http.Response, error) {
		if containsAny(r.URL.Path, "secrets", "nodes", "claims", "networkpolicies") {
			return nil, errors.New("the network is down")
		}
		return nil, nil
	})
	if got := codes(f.explain(nil, "Pod/web").Findings) + " " + codes(f.explain(nil, "Pod/db").Findings) + " " + codes(f.explain(nil, "Ingress/web").Findings); got != "SecretMissing ClaimMissing InvalidCertificate" {
		t.Fatalf("the administrator gets %s", got)
	}
	for name, config := range map[string]*rest.Config{"forbidden": f.user("pods", "services", "ingresses"), "failing": failing} {
		for _, object := range []string{"Pod/web", "Pod/db", "Ingress/web"} {
			if r := f.explain(config, object); len(r.NotChecked) == 0 || containsAny(text(r), "Missing", "does not exist") {
				t.Errorf("%s, %s: %s", name, object, text(r))
			}
		}
		r, err := f.client(config).Problems(t.Context(), "shop")
		if err != nil || len(r.NotChecked) == 0 || containsAny(text(r), "Missing", "does not exist") {
			t.Errorf("%s, all problems: %v, %s", name, err, text(r))
		}
		r, err = f.client(config).Connect(t.Context(), Connection{From: f.object("Pod/client"), To: f.object("Service/web")})
		if err != nil || !strings.Contains(r.Summary, "could not be checked") {
			t.Errorf("%s, a connection: %v, %s", name, err, text(r))
		}
	}
}

func TestErrors(t *testing.T) {
	f := newFixture(t, apitest.Start(t), "shop")
	ctx, admin, user := t.Context(), f.client(nil), f.client(f.user("pods"))
	if _, err := admin.Explain(ctx, f.object("Pod/\x1b[2J")); !apierrors.IsNotFound(err) || strings.Contains(err.Error(), "\x1b") {
		t.Errorf("a missing object: %q", err)
	}
	if _, err := user.Explain(ctx, f.object("Secret/db")); !apierrors.IsForbidden(err) {
		t.Errorf("a forbidden object: %v", err)
	}
	if _, err := admin.Explain(ctx, Object{Kind: "Spoon", Name: "a"}); !apierrors.IsBadRequest(err) {
		t.Errorf("an unknown kind: %v", err)
	}
	if _, err := admin.Problems(ctx, "nowhere"); !apierrors.IsNotFound(err) {
		t.Errorf("a missing namespace: %v", err)
	}
	if r, err := user.Problems(ctx, ""); !apierrors.IsForbidden(err) {
		t.Errorf("a cluster of which nothing can be read: %v, %+v", err, r)
	}
	if r, err := admin.Explain(ctx, Object{Group: "rbac.authorization.k8s.io", Kind: "Role", Namespace: "shop", Name: "pods"}); err != nil || !strings.Contains(r.Summary, "no rule for the kind Role") {
		t.Errorf("a kind without a rule: %v, %+v", err, r)
	}
}

func TestSecretsAndControlCharactersStayOut(t *testing.T) {
	f := newFixture(t, apitest.Start(t), "shop")
	f.add("Node/node-1", readyNode)
	f.add("Secret/db", `stringData: {password: "hunter22\n", key: "first-line\nsecond-line"}`)
	f.add("Pod/web", podWith("envFrom: [{secretRef: {name: db}}]", crashed(`exitCode: 1, message: "bad hunter22\e]0;title\a"`)))
	withLog := f.intercept(func(r *http.Request) (*http.Response, error) {
		if !strings.HasSuffix(r.URL.Path, "/log") {
			return nil, nil
		}
		return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(strings.NewReader("second-line aHVudGVyMjIK\n\x1b[2J\u009b\u202e\rlogin failed\xff\n"))}, nil
	})
	want := []string{
		`termination message: bad ***\x1b]0;title\a`, "log: *** ***", `log: \x1b[2J\u009b\u202e\rlogin failed` + "\ufffd",
	}
	if got := f.explain(withLog, "Pod/web").Findings[0].Evidence; !reflect.DeepEqual(got[1:], want) {
		t.Errorf("the evidence is\n%q, want\n%q", got, want)
	}
	if got := text(f.explain(f.user("pods"), "Pod/web")); strings.Contains(got, "hunter22") || !strings.Contains(got, "not shown") {
		t.Errorf("a user who cannot read the Secret gets %s", got)
	}
}

func TestCommandsAreQuoted(t *testing.T) {
	for _, word := range []string{"web", "", "a b", "it's", `"$(echo x)"`, "`echo x`", "a;b", "*", "~", "=a", "{a,b}", "#", "!", `a\`} {
		out, err := exec.Command("sh", "-c", plaintext.Command("printf", "%s|", word, "end")).Output()
		if err != nil || string(out) != word+"|end|" {
			t.Errorf("the shell reads %q as %q: %v", word, out, err)
		}
	}
	if got, want := kubectl("edit", Object{Kind: "Pod", Namespace: "a", Name: "--x\n"}), `kubectl -n a edit 'pod/--x\n'`; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

// addPods creates pods in groups of a Deployment each. Every fifth group lacks a ConfigMap.
func (f *fixture) addPods(groups, size int) {
	f.add("Node/node-1", readyNode)
	var creations errgroup.Group
	creations.SetLimit(16)
	for g := range groups {
		name, app := fmt.Sprint("web-", g), fmt.Sprintf("{app: web-%d}", g)
		spec := "spec: {selector: {matchLabels: " + app + "}, template: {metadata: {labels: " + app + "}, spec: {containers: [{name: app, image: app}]}}}"
		owner := func(kind string) string {
			return fmt.Sprintf(`ownerReferences: [{apiVersion: apps/v1, kind: %s, name: %s, uid: "$uid(%[1]s/%[2]s)", controller: true}]`, kind, name)
		}
		f.add("Deployment/"+name, spec)
		f.add("ReplicaSet/"+name, "metadata: {"+owner("Deployment")+"}, "+spec)
		f.add("Service/"+name, "spec: {clusterIP: None, ports: [{port: 80}], selector: "+app+"}")
		pod := podWith("envFrom: [{configMapRef: {name: settings}}]", waiting("CreateContainerConfigError", ""))
		if g%5 != 0 {
			pod = strings.Replace(podWith("", "ready: true, state: {running: {}}"), `"False"`, `"True"`, 1)
		}
		f.add("Pod/"+name, "metadata: {labels: "+app+", "+owner("ReplicaSet")+"}, "+pod)
		pods := f.CoreV1().Pods(f.namespace)
		first, err := pods.Get(f.t.Context(), name, metav1.GetOptions{})
		f.must(err)
		for i := 1; i < size; i++ {
			creations.Go(func() error {
				meta := metav1.ObjectMeta{Name: fmt.Sprint(name, "-", i), Labels: first.Labels, OwnerReferences: first.OwnerReferences}
				copied, err := pods.Create(f.t.Context(), &corev1.Pod{ObjectMeta: meta, Spec: *first.Spec.DeepCopy()}, metav1.CreateOptions{})
				if err == nil {
					copied.Status = *first.Status.DeepCopy()
					_, err = pods.UpdateStatus(f.t.Context(), copied, metav1.UpdateOptions{})
				}
				return err
			})
		}
	}
	f.must(creations.Wait())
}

func TestProblemsAreGroupedAndRequestsBounded(t *testing.T) {
	f := newFixture(t, apitest.Start(t), "shop")
	f.addPods(40, 4)
	var requests atomic.Int32
	counting := f.client(f.intercept(func(*http.Request) (*http.Response, error) {
		requests.Add(1)
		return nil, nil
	}))
	r, err := counting.Problems(t.Context(), "")
	f.must(err)
	if codes(r.Findings) != "ConfigMapMissing" || r.Findings[0].AffectedCount != 8*(4+2) || len(r.Findings[0].Affected) != maxAffected {
		t.Errorf("want one cause for 8 Deployments with their pods and Services, got %s", text(r))
	}
	if n := int(requests.Load()); n > len(resources) {
		t.Errorf("it took %d requests, want at most one for each of %d resources", n, len(resources))
	}
	paging := f.client(f.intercept(func(r *http.Request) (*http.Response, error) {
		r.URL.RawQuery = strings.Replace(r.URL.RawQuery, fmt.Sprint("limit=", pageSize), "limit=7", 1)
		return nil, nil
	}))
	if again, err := paging.Problems(t.Context(), ""); err != nil || !reflect.DeepEqual(again, r) {
		t.Errorf("the answer from small pages differs: %v\n%s\n%s", err, text(r), text(again))
	}
}

// The time includes the API server's work, and the allocations include its own.
func BenchmarkProblems30000Pods(b *testing.B) {
	f := newFixture(b, apitest.Start(b), "shop")
	f.addPods(1000, 30)
	c := f.client(nil)
	b.ReportAllocs()
	for b.Loop() {
		if r, err := c.Problems(b.Context(), ""); err != nil || len(r.Findings) != 1 || r.Findings[0].AffectedCount != 200*(30+2) {
			b.Fatalf("%v, %+v", err, r)
		}
	}
}

func TestIngressEventStandsInForTheRouteTable(t *testing.T) {
	f := newFixture(t, apitest.Start(t), "shop")
	f.add("Ingress/web", "spec: {rules: [{host: a.test}]}, status: {loadBalancer: {ingress: [{ip: 192.0.2.1}]}}")
	f.add("Event/e", `reason: HostnameConflict, type: Warning, message: taken, lastTimestamp: $ago(5s), involvedObject: {kind: Ingress, namespace: shop, name: web, uid: "$uid(Ingress/web)"}`)
	if r := f.explain(f.user("pods", "ingresses", "events"), "Ingress/web"); codes(r.Findings) != "HostnameConflict?" {
		t.Errorf("a user of one namespace gets %s", text(r))
	}
}
