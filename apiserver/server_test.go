package apiserver_test

import (
	"bufio"
	"context"
	"log/slog"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation/field"
	"k8s.io/apimachinery/pkg/watch"

	"github.com/xebec-io/xebec/apiserver"
	"github.com/xebec-io/xebec/apiserver/apitest"
	"github.com/xebec-io/xebec/apiserver/registry"
)

// patience is the timeout for operations that take milliseconds, allowing for a busy machine.
const patience = 2 * time.Minute

func TestConfigMap(t *testing.T) {
	s := apitest.Start(t)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	maps := s.CoreV1().ConfigMaps("default")

	w, err := maps.Watch(ctx, metav1.ListOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer w.Stop()

	made, err := maps.Create(ctx, &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{GenerateName: "c-"}, Data: map[string]string{"a": "1"}}, metav1.CreateOptions{})
	if err != nil {
		t.Fatal(err)
	}
	if made.UID == "" || made.ResourceVersion == "" || len(made.Name) != len("c-")+5 || made.Namespace != "default" {
		t.Errorf("created with metadata %+v", made.ObjectMeta)
	}
	made.Data["a"] = "2"
	changed, err := maps.Update(ctx, made, metav1.UpdateOptions{})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := maps.Update(ctx, made, metav1.UpdateOptions{}); !apierrors.IsConflict(err) {
		t.Errorf("an update based on an old version: %v, want a conflict", err)
	}
	list, err := maps.List(ctx, metav1.ListOptions{})
	if err != nil {
		t.Fatal(err)
	}
	if len(list.Items) != 1 || list.Items[0].Data["a"] != "2" || list.Items[0].ResourceVersion != changed.ResourceVersion {
		t.Errorf("the list has %+v", list.Items)
	}
	if err := maps.Delete(ctx, made.Name, metav1.DeleteOptions{}); err != nil {
		t.Fatal(err)
	}
	if _, err := maps.Get(ctx, made.Name, metav1.GetOptions{}); !apierrors.IsNotFound(err) {
		t.Errorf("get after delete: %v", err)
	}
	for _, want := range []struct {
		kind watch.EventType
		a    string
	}{{watch.Added, "1"}, {watch.Modified, "2"}, {watch.Deleted, "2"}} {
		e := <-w.ResultChan()
		if got, ok := e.Object.(*corev1.ConfigMap); !ok || e.Type != want.kind || got.Data["a"] != want.a {
			t.Errorf("event %s %v, want %s with a=%s", e.Type, e.Object, want.kind, want.a)
		}
	}
}

// lines collects what is logged.
type lines chan string

func (l lines) Write(b []byte) (int, error) {
	select {
	case l <- string(b):
	default:
	}
	return len(b), nil
}

// A panic in one handler affects only that client, and is logged.
func TestPanic(t *testing.T) {
	log := make(lines, 1000)
	s := apitest.Start(t, func(c *apiserver.Config) {
		c.Logger = slog.New(slog.NewTextHandler(log, nil))
		for _, r := range c.Resources {
			if r.Name == "secrets" {
				r.Validate = func(registry.Object, registry.Object) field.ErrorList { panic("a fault") }
			}
		}
	})
	_, err := s.CoreV1().Secrets("default").Create(t.Context(), &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Name: "s"}}, metav1.CreateOptions{})
	text := ""
	for len(log) > 0 {
		text += <-log
	}
	if !apierrors.IsInternalError(err) || !strings.Contains(text, "a fault") || !strings.Contains(text, "server_test.go") {
		t.Errorf("the client gets %v, the log has %s", err, text)
	}
	makeMap(t, t.Context(), s, "m")
}

func TestProfilesAreForAdministrators(t *testing.T) {
	const path = "/debug/pprof/heap"
	on, off := apitest.Start(t, func(c *apiserver.Config) { c.Profiling = true }), apitest.Start(t)
	if _, err := on.CoreV1().RESTClient().Get().AbsPath(path).DoRaw(t.Context()); err != nil {
		t.Errorf("an administrator: %v", err)
	}
	if _, err := as(on, "ann").CoreV1().RESTClient().Get().AbsPath(path).DoRaw(t.Context()); !apierrors.IsForbidden(err) {
		t.Errorf("a user: %v", err)
	}
	if _, err := off.CoreV1().RESTClient().Get().AbsPath(path).DoRaw(t.Context()); !apierrors.IsNotFound(err) {
		t.Errorf("switched off: %v", err)
	}
}

func TestRangeOfServicesIsPublished(t *testing.T) {
	cidrs := apitest.Start(t).NetworkingV1().ServiceCIDRs()
	cidr, err := cidrs.Get(t.Context(), "kubernetes", metav1.GetOptions{})
	if err != nil || cidr.Spec.CIDRs[0] != "10.96.0.0/16" || len(cidr.Status.Conditions) != 1 {
		t.Fatalf("got %v, %v", cidr, err)
	}
	cidr.Status.Conditions[0].Message = "as Kubernetes' controller writes it, without a reason"
	if _, err := cidrs.UpdateStatus(t.Context(), cidr, metav1.UpdateOptions{}); err != nil {
		t.Error(err)
	}
}

// Health, version and metrics are available to whatever monitors the server.
func TestHealth(t *testing.T) {
	s := apitest.Start(t)
	for path, want := range map[string]string{
		"/livez": "ok", "/readyz": "ok", "/healthz?verbose": "[+]store ok\nhealthz check passed\n",
		"/version": `"gitVersion": "v1.37`, "/metrics": `apiserver_request_total{code="201",component="apiserver",group="",resource="serviceaccounts"`,
		"/apis": "coordination.k8s.io", "/openapi/v3": "apis/apps/v1",
		"/": `"/apis/apps/v1"`, "/version/": "gitVersion", "/readyz/etcd": "ok",
		"/api/v1/nodes?pretty=true": `"kind": "NodeList"`, "/api/v1/nodes?watch=False": "NodeList", // as Python writes it
	} {
		body, err := s.CoreV1().RESTClient().Get().RequestURI(path).SetHeader("Accept", "*/*").DoRaw(t.Context())
		if err != nil || !strings.Contains(string(body), want) {
			t.Errorf("%s answers %.300s, %v; want %s", path, body, err, want)
		}
	}
}

func TestBuiltInGroupsHaveAPIServices(t *testing.T) {
	s := apitest.Start(t)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	events, err := s.Discovery().RESTClient().Get().RequestURI("/apis/apiregistration.k8s.io/v1/apiservices/v1.apps?watch=true").
		SetHeader("Accept", "application/json").Stream(ctx)
	if err != nil {
		t.Fatal(err)
	}
	defer events.Close()
	if first, err := bufio.NewReader(events).ReadString('\n'); !strings.Contains(first, `"reason":"Local"`) {
		t.Errorf("%s, %v", first, err)
	}
}
