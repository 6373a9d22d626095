package apiserver_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/kubernetes"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/apiserver"
	"github.com/xebec-io/xebec/apiserver/apitest"
)

func makeMap(t *testing.T, ctx context.Context, s kubernetes.Interface, name string) *corev1.ConfigMap {
	t.Helper()
	m, err := s.CoreV1().ConfigMaps("default").Create(ctx, &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: name}}, metav1.CreateOptions{})
	if err != nil {
		t.Fatal(err)
	}
	return m
}

// onStoreOf starts another master on the store of the first.
func onStoreOf(s *apitest.Server, address string) func(*apiserver.Config) {
	return func(c *apiserver.Config) {
		c.KV = s.KV
		c.Address = addrPort(address)
	}
}

// A paginated list shows one consistent state, regardless of concurrent writes and of which master
// serves each page.
func TestPages(t *testing.T) {
	one := apitest.Start(t)
	two := apitest.Start(t, onStoreOf(one, "192.0.2.2:6443"))
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	for i := range 25 {
		makeMap(t, ctx, one, fmt.Sprintf("m-%02d", i))
	}
	var got []string
	o := metav1.ListOptions{Limit: 10}
	version := ""
	for page := 0; ; page++ {
		server := []*apitest.Server{one, two}[page%2]
		list, err := server.CoreV1().ConfigMaps("default").List(ctx, o)
		if err != nil {
			t.Fatal(err)
		}
		if version == "" {
			version = list.ResourceVersion
		}
		if list.ResourceVersion != version {
			t.Errorf("page %d is of version %s, the first was of %s", page, list.ResourceVersion, version)
		}
		if left := list.RemainingItemCount; page == 0 && (left == nil || *left != 15) {
			t.Errorf("the first page leaves %v, want 15", left)
		}
		for _, m := range list.Items {
			got = append(got, m.Name)
		}
		if o.Continue = list.Continue; o.Continue == "" {
			break
		}
		makeMap(t, ctx, one, fmt.Sprint("m-99-", page))
		if err := one.CoreV1().ConfigMaps("default").Delete(ctx, fmt.Sprint("m-2", page), metav1.DeleteOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	if len(got) != 25 || got[24] != "m-24" {
		t.Errorf("the pages have %d objects: %v", len(got), got)
	}
}

// Every master sees what any master has acknowledged.
func TestConsistentReads(t *testing.T) {
	one := apitest.Start(t)
	two := apitest.Start(t, onStoreOf(one, "192.0.2.2:6443"))
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	for i := range 50 {
		made := makeMap(t, ctx, one, fmt.Sprint("m", i))
		ways := []metav1.ListOptions{{}, {ResourceVersion: made.ResourceVersion, ResourceVersionMatch: metav1.ResourceVersionMatchNotOlderThan}}
		list, err := two.CoreV1().ConfigMaps("default").List(ctx, ways[i%2])
		if err != nil {
			t.Fatal(err)
		}
		if len(list.Items) != i+1 {
			t.Fatalf("after %d creations the other master lists %d", i+1, len(list.Items))
		}
		got, err := two.CoreV1().ConfigMaps("default").Get(ctx, made.Name, metav1.GetOptions{ResourceVersion: made.ResourceVersion})
		if err != nil || got.UID != made.UID {
			t.Fatalf("get at version %s: %v", made.ResourceVersion, err)
		}
	}
}

// After a compaction, a restarted master cannot serve older revisions. It returns 410, and the
// client relists.
func TestWatchTooOld(t *testing.T) {
	one := apitest.Start(t)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	first := makeMap(t, ctx, one, "a")
	last := makeMap(t, ctx, one, "b")
	two := apitest.Start(t, onStoreOf(one, "192.0.2.2:6443"))
	w, err := two.CoreV1().ConfigMaps("default").Watch(ctx, metav1.ListOptions{ResourceVersion: first.ResourceVersion})
	if err != nil {
		t.Fatal(err)
	}
	defer w.Stop()
	if err := apierrors.FromObject((<-w.ResultChan()).Object); !apierrors.IsResourceExpired(err) {
		t.Errorf("watch from version %s: %v, want that it is too old", first.ResourceVersion, err)
	}
	var revision int64
	fmt.Sscan(last.ResourceVersion, &revision)
	if err := one.KV.Compact(ctx, kv.Revision(revision)); err != nil {
		t.Fatal(err)
	}
	_, err = two.CoreV1().ConfigMaps("default").List(ctx, metav1.ListOptions{ResourceVersion: first.ResourceVersion, ResourceVersionMatch: metav1.ResourceVersionMatchExact})
	if !apierrors.IsResourceExpired(err) {
		t.Errorf("list at version %s: %v, want that it is too old", first.ResourceVersion, err)
	}
}

// A watch with a selector sees objects added and deleted as they start and stop matching.
func TestWatchSelection(t *testing.T) {
	s := apitest.Start(t)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	maps := s.CoreV1().ConfigMaps("default")
	w, err := maps.Watch(ctx, metav1.ListOptions{LabelSelector: "on=yes"})
	if err != nil {
		t.Fatal(err)
	}
	defer w.Stop()
	m := makeMap(t, ctx, s, "m")
	for _, on := range []string{"yes", "yes", "no", "yes"} {
		m.Labels = map[string]string{"on": on}
		m.Data = map[string]string{"v": m.ResourceVersion}
		if m, err = maps.Update(ctx, m, metav1.UpdateOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	if err := maps.Delete(ctx, "m", metav1.DeleteOptions{}); err != nil {
		t.Fatal(err)
	}
	for _, want := range []watch.EventType{watch.Added, watch.Modified, watch.Deleted, watch.Added, watch.Deleted} {
		if e := <-w.ResultChan(); e.Type != want {
			t.Errorf("event %s, want %s: %v", e.Type, want, e.Object)
		}
	}
}

// A watch that ends reports its last resourceVersion, so that the client can resume from there.
func TestLastBookmark(t *testing.T) {
	t.Parallel() // it takes seconds, of waiting
	s := apitest.Start(t)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	made := makeMap(t, ctx, s, "m")
	seconds := int64(3)
	w, err := s.CoreV1().Secrets("default").Watch(ctx, metav1.ListOptions{ResourceVersion: made.ResourceVersion, AllowWatchBookmarks: true, TimeoutSeconds: &seconds})
	if err != nil {
		t.Fatal(err)
	}
	defer w.Stop()
	var last watch.Event
	for e := range w.ResultChan() {
		last = e
	}
	if secret, ok := last.Object.(*corev1.Secret); last.Type != watch.Bookmark || !ok || len(secret.ResourceVersion) < len(made.ResourceVersion) {
		t.Errorf("the last event is %s %v", last.Type, last.Object)
	}
}

// The response formats that kubectl and other clients request.
func TestForms(t *testing.T) {
	s := apitest.Start(t)
	host := s.HTTP(t).Host
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	m := makeMap(t, ctx, s, "m")
	const maps = "/api/v1/namespaces/default/configmaps"
	for _, tc := range []struct{ name, path, accept, want string }{
		{"object", maps + "/m", "application/json", `{"kind":"ConfigMap","apiVersion":"v1","metadata":{"name":"m","namespace":"default","uid":"` + string(m.UID) +
			`","resourceVersion":"` + m.ResourceVersion + `","creationTimestamp":"` + m.CreationTimestamp.UTC().Format(time.RFC3339) + `"}}` + "\n"},
		{"list", maps, "*/*", `{"kind":"ConfigMapList","apiVersion":"v1","metadata":{"resourceVersion":"…"},"items":[{"metadata":{"name":"m",`},
		{"empty list", "/api/v1/secrets", "", `{"kind":"SecretList","apiVersion":"v1","metadata":{"resourceVersion":"…"},"items":[]}` + "\n"},
		{"YAML", maps + "/m", "application/yaml", "apiVersion: v1\nkind: ConfigMap\nmetadata:\n"},
		{"YAML list", maps, "application/yaml", "apiVersion: v1\nitems:\n- metadata:\n"},
		{"table", maps, "application/json;as=Table;v=v1;g=meta.k8s.io,application/json", `{"kind":"Table","apiVersion":"meta.k8s.io/v1","metadata":{"resourceVersion":"…"},"columnDefinitions":[{"name":"Name",`},
		{"metadata", maps + "/m", "application/json;as=PartialObjectMetadata;v=v1;g=meta.k8s.io", `{"kind":"PartialObjectMetadata","apiVersion":"meta.k8s.io/v1","metadata":{"name":"m",`},
		{"metadata of a list", maps, "application/json;as=PartialObjectMetadataList;v=v1;g=meta.k8s.io",
			`{"kind":"PartialObjectMetadataList","apiVersion":"meta.k8s.io/v1","metadata":{"resourceVersion":"…"},"items":[{"kind":"PartialObjectMetadata","apiVersion":"meta.k8s.io/v1","metadata":{"name":"m",`},
		{"no form that we know", maps, "text/html", `{"kind":"Status","apiVersion":"v1","metadata":{},"status":"Failure","message":"only the following media types are accepted: application/json, application/yaml, application/vnd.kubernetes.protobuf","reason":"NotAcceptable","code":406}`},
	} {
		t.Run(tc.name, func(t *testing.T) {
			req, err := http.NewRequestWithContext(ctx, "GET", host+tc.path, nil)
			if err != nil {
				t.Fatal(err)
			}
			req.Header.Set("Accept", tc.accept)
			resp, err := http.DefaultClient.Do(req)
			if err != nil {
				t.Fatal(err)
			}
			defer resp.Body.Close()
			body, err := io.ReadAll(resp.Body)
			if err != nil && !errors.Is(err, io.EOF) {
				t.Fatal(err)
			}
			rest := string(body)
			for part := range strings.SplitSeq(tc.want, "…") { // a number that we do not know
				rest = strings.TrimLeft(rest, "0123456789")
				var ok bool
				if rest, ok = strings.CutPrefix(rest, part); !ok {
					t.Fatalf("got  %s\nwant %s", body, tc.want)
				}
			}
		})
	}
}

// A continue token expires with a compaction, even on the master that still has the page in memory.
// The error says how to continue.
func TestContinueAfterCompaction(t *testing.T) {
	s, ctx := apitest.Start(t), t.Context()
	maps := s.CoreV1().ConfigMaps("default")
	makeMap(t, ctx, s, "a")
	makeMap(t, ctx, s, "b")
	first, err := maps.List(ctx, metav1.ListOptions{Limit: 1})
	if err != nil {
		t.Fatal(err)
	}
	var revision kv.Revision
	fmt.Sscan(makeMap(t, ctx, s, "c").ResourceVersion, &revision)
	if err := s.KV.Compact(ctx, revision); err != nil {
		t.Fatal(err)
	}
	_, err = maps.List(ctx, metav1.ListOptions{Continue: first.Continue})
	if !apierrors.IsResourceExpired(err) {
		t.Fatalf("the second page: %v, want that it is too old", err)
	}
	rest, err := maps.List(ctx, metav1.ListOptions{Continue: err.(apierrors.APIStatus).Status().Continue})
	if err != nil || len(rest.Items) != 2 {
		t.Errorf("the rest: %v, %v, want b and c", rest, err)
	}
}

// A table is encoded in pieces. The result equals the encoding of its Go type.
func TestTableIsAsItsTypeEncodes(t *testing.T) {
	s, ctx := apitest.Start(t), t.Context()
	makeMap(t, ctx, s, "a")
	makeMap(t, ctx, s, "b")
	for include, want := range map[string]string{"None": "/", "Metadata": "PartialObjectMetadata/b", "Object": "ConfigMap/b"} {
		body, err := s.CoreV1().RESTClient().Get().Namespace("default").Resource("configmaps").Param("includeObject", include).
			SetHeader("Accept", "application/json;as=Table;v=v1;g=meta.k8s.io").DoRaw(ctx)
		var table metav1.Table
		var objects struct {
			Rows [2]struct{ Object metav1.PartialObjectMetadata }
		}
		if err := errors.Join(err, json.Unmarshal(body, &table), json.Unmarshal(body, &objects)); err != nil {
			t.Fatalf("%v: %s", err, body)
		}
		again, _ := json.Marshal(table)
		if last := objects.Rows[1].Object; string(again)+"\n" != string(body) || last.Kind+"/"+last.Name != want {
			t.Errorf("with %s:\n%swant %s in\n%s", include, body, want, again)
		}
	}
}
