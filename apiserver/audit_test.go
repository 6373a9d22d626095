package apiserver_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	auditv1 "k8s.io/apiserver/pkg/apis/audit/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/xebec-io/xebec/apiserver"
	"github.com/xebec-io/xebec/apiserver/apitest"
	"github.com/xebec-io/xebec/apiserver/audit"
	"github.com/xebec-io/xebec/apiserver/authn"
	"github.com/xebec-io/xebec/client"
	"github.com/xebec-io/xebec/internal/park"
)

const auditPolicy = `
apiVersion: audit.k8s.io/v1
kind: Policy
omitStages: [RequestReceived]
omitManagedFields: true
rules:
- {level: None, users: [admin]}
- {level: Metadata, verbs: [watch, create], resources: [{group: "", resources: [secrets, configmaps]}]}
- {level: RequestResponse, resources: [{group: "", resources: [configmaps]}]}
- {level: Metadata}
`

// audited starts a server that writes events to a file and, in lists, to a web server.
func audited(t *testing.T, change func(*audit.Config)) (s *apitest.Server, events func() []string) {
	t.Helper()
	dir := t.TempDir()
	c := audit.Config{PolicyFile: filepath.Join(dir, "policy.yaml"), Log: audit.Log{Path: filepath.Join(dir, "log", "audit.log"), MaxSize: 100}}
	c.Log.Mode = audit.Blocking
	if err := os.WriteFile(c.PolicyFile, []byte(auditPolicy), 0o600); err != nil {
		t.Fatal(err)
	}
	if change != nil {
		change(&c)
	}
	s = apitest.Start(t, func(config *apiserver.Config) { config.Audit = c })
	return s, func() (list []string) {
		t.Helper()
		text, err := os.ReadFile(c.Log.Path)
		if err != nil {
			t.Fatal(err)
		}
		for line := range bytes.Lines(text) {
			if bytes.HasSuffix(line, []byte("\n")) { // else it is being written
				list = append(list, summary(t, line))
			}
		}
		return list
	}
}

// summary is an event without its times and identifiers, which it checks.
func summary(t *testing.T, line []byte) string {
	t.Helper()
	var e auditv1.Event
	if err := json.Unmarshal(line, &e); err != nil {
		t.Fatalf("%s: %v", line, err)
	}
	if e.Kind != "Event" || e.APIVersion != "audit.k8s.io/v1" || e.AuditID == "" || e.RequestReceivedTimestamp.IsZero() || e.StageTimestamp.Before(&e.RequestReceivedTimestamp) {
		t.Errorf("no good event: %s", line)
	}
	var parts []string
	add := func(format string, args ...any) { parts = append(parts, fmt.Sprintf(format, args...)) }
	add("%s %s: %s %s %s", e.Level, e.Stage, e.User.Username, e.Verb, e.RequestURI)
	if u := e.ImpersonatedUser; u != nil {
		add("as %s", u.Username)
	}
	if o := e.ObjectRef; o != nil {
		add("%s/%s/%s/%s", o.APIVersion, o.Resource, o.Namespace, o.Name)
	}
	if e.ResponseStatus != nil {
		add("%d%s", e.ResponseStatus.Code, e.ResponseStatus.Reason)
	}
	add("%s", e.Annotations["authorization.k8s.io/decision"])
	if e.RequestObject != nil {
		add("sent %s", e.RequestObject.Raw)
	}
	if e.ResponseObject != nil {
		var obj struct {
			Kind     string
			Metadata map[string]any
		}
		if err := json.Unmarshal(e.ResponseObject.Raw, &obj); err != nil {
			t.Fatal(err)
		}
		add("got %s %v", obj.Kind, obj.Metadata["name"])
		if obj.Metadata["managedFields"] != nil {
			add("with managed fields")
		}
	}
	return strings.Join(parts, ", ")
}

func TestAuditLog(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	s, events := audited(t, nil)
	boss := &authn.User{Name: "boss", Groups: []string{authn.Masters}}
	as := func(u *authn.User, acting string) kubernetes.Interface {
		c := client.InProcess(s.Handler(), u)
		c.Impersonate = rest.ImpersonationConfig{UserName: acting}
		return kubernetes.NewForConfigOrDie(c)
	}
	k := as(boss, "")
	if _, err := k.CoreV1().ConfigMaps("default").Create(ctx, &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: "c"}}, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	if _, err := k.CoreV1().ConfigMaps("default").Patch(ctx, "c", types.MergePatchType, []byte(`{"data":{"a":"b"}}`), metav1.PatchOptions{}); err != nil {
		t.Fatal(err)
	}
	if err := k.CoreV1().ConfigMaps("default").Delete(ctx, "gone", metav1.DeleteOptions{}); err == nil {
		t.Fatal("a config map was deleted that did not exist")
	}
	if _, err := as(boss, "anna").CoreV1().Pods("default").List(ctx, metav1.ListOptions{}); err == nil {
		t.Fatal("anna may list pods")
	}
	w, err := k.CoreV1().Secrets("default").Watch(ctx, metav1.ListOptions{ResourceVersion: "0"})
	if err != nil {
		t.Fatal(err)
	}
	w.Stop()
	want := []string{
		`Metadata ResponseComplete: boss create /api/v1/namespaces/default/configmaps, v1/configmaps/default/c, 201, allow`,
		`RequestResponse ResponseComplete: boss patch /api/v1/namespaces/default/configmaps/c, v1/configmaps/default/c, 200, allow, sent {"data":{"a":"b"}}, got ConfigMap c`,
		`RequestResponse ResponseComplete: boss delete /api/v1/namespaces/default/configmaps/gone, v1/configmaps/default/gone, 404NotFound, allow, sent {"kind":"DeleteOptions","apiVersion":"v1"}, got Status <nil>`,
		`Metadata ResponseComplete: boss list /api/v1/namespaces/default/pods, as anna, v1/pods/default/, 403Forbidden, forbid`,
		`Metadata ResponseStarted: boss watch /api/v1/namespaces/default/secrets?resourceVersion=0&watch=true, v1/secrets/default/, 200, allow`,
		`Metadata ResponseComplete: boss watch /api/v1/namespaces/default/secrets?resourceVersion=0&watch=true, v1/secrets/default/, 200, allow`,
	}
	var got []string
	for len(got) < len(want) && ctx.Err() == nil { // the end of the watch comes when the server notices it
		got = events()
		time.Sleep(time.Millisecond)
	}
	if a, b := strings.Join(got, "\n"), strings.Join(want, "\n"); a != b {
		t.Errorf("got\n%s\nwant\n%s", a, b)
	}
}

// A rejected credential is audited too.
func TestAuditRefusal(t *testing.T) {
	s, events := audited(t, nil)
	r := httptest.NewRequest(http.MethodGet, "/api/v1/pods", nil)
	r.Header.Set("Authorization", "Bearer nonsense")
	s.Handler().ServeHTTP(httptest.NewRecorder(), r)
	if got := events(); len(got) != 1 {
		t.Errorf("got %q", got)
	}
}

func TestAuditWebhook(t *testing.T) {
	lists := make(chan string, 100)
	taker := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		var list auditv1.EventList
		if err := json.Unmarshal(body, &list); err != nil || list.Kind != "EventList" {
			t.Errorf("%s: %v", body, err)
		}
		for _, e := range list.Items {
			lists <- e.Verb + " " + e.ObjectRef.Name
		}
	}))
	defer taker.Close()
	s, _ := audited(t, func(c *audit.Config) {
		c.Webhook.ConfigFile = filepath.Join(t.TempDir(), "kubeconfig")
		c.Webhook.Delivery = audit.Delivery{Mode: audit.Batch, BufferSize: 100, MaxSize: 10, MaxWait: time.Millisecond}
		text := fmt.Sprintf("apiVersion: v1\nkind: Config\nclusters: [{name: a, cluster: {server: %q}}]\ncontexts: [{name: a, context: {cluster: a}}]\ncurrent-context: a\n", taker.URL+"/events")
		if err := os.WriteFile(c.Webhook.ConfigFile, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	})
	k := kubernetes.NewForConfigOrDie(client.InProcess(s.Handler(), &authn.User{Name: "boss", Groups: []string{authn.Masters}}))
	if _, err := k.CoreV1().Namespaces().Get(t.Context(), "default", metav1.GetOptions{}); err != nil {
		t.Fatal(err)
	}
	select {
	case got := <-lists:
		if got != "get default" {
			t.Errorf("got %q", got)
		}
	case <-time.After(patience):
		t.Error("no event came")
	}
}

func TestAuditLogIsRotated(t *testing.T) {
	var path string
	s, _ := audited(t, func(c *audit.Config) { c.Log.MaxSize, path = 1, c.Log.Path })
	for range 3 {
		as(s, strings.Repeat("a", 400<<10), authn.Masters).CoreV1().Pods("default").List(t.Context(), metav1.ListOptions{})
	}
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	eventually(t, ctx, func() error {
		if files, err := os.ReadDir(filepath.Dir(path)); len(files) != 2 {
			return fmt.Errorf("1.2 MiB are in the files %v, error %v", files, err)
		}
		return nil
	})
}

func TestAuditOfPodSecurity(t *testing.T) {
	var path string
	s, _ := audited(t, func(c *audit.Config) { path = c.Log.Path })
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	label := []byte(`{"metadata":{"labels":{"pod-security.kubernetes.io/audit":"restricted"}}}`)
	if _, err := s.CoreV1().Namespaces().Patch(ctx, "default", types.MergePatchType, label, metav1.PatchOptions{}); err != nil {
		t.Fatal(err)
	}
	if _, err := as(s, "anna", authn.Masters).CoreV1().Pods("default").Create(ctx, newPod("web"), metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	eventually(t, ctx, func() error {
		if text, err := os.ReadFile(path); !bytes.Contains(text, []byte(`/audit-violations":"would violate`)) {
			return fmt.Errorf("the log has %s, error %v", text, err)
		}
		return nil
	})
}

func TestParkedWatchIsRevokedAndAudited(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	s, events := audited(t, nil)
	var revoked atomic.Bool
	boss := &authn.User{Name: "boss", Groups: []string{authn.Masters}, Revoked: func(context.Context) bool { return revoked.Load() }}
	handler, returned := context.WithCancel(ctx)
	url, c := serveTLS(t, true, func(w http.ResponseWriter, r *http.Request) {
		defer returned()
		park.Allow(s.Handler(), slog.Default()).ServeHTTP(w, r.WithContext(authn.WithUser(r.Context(), boss)))
	})
	c.Timeout = patience
	response, err := c.Get(url + "/api/v1/namespaces/default/secrets?watch=true")
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	<-handler.Done()
	if _, err := s.CoreV1().Secrets("default").Create(ctx, &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Name: "a"}}, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	complete := func() bool { return strings.Contains(fmt.Sprint(events()), "ResponseComplete: boss watch") }
	if _, err := response.Body.Read(make([]byte, 1)); err != nil || complete() {
		t.Fatalf("the watch ended with its handler: %v, %q", err, events())
	}
	revoked.Store(true)
	accounts := s.CoreV1().ServiceAccounts("default") // A deletion makes the server look for revocations.
	eventually(t, ctx, func() error { return accounts.Delete(ctx, "default", metav1.DeleteOptions{}) })
	if _, err := io.ReadAll(response.Body); err != nil || !complete() {
		t.Errorf("after the revocation: %v, %q", err, events())
	}
}
