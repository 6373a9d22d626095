package history_test

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"sigs.k8s.io/yaml"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/apiserver"
	"github.com/xebec-io/xebec/apiserver/apitest"
	"github.com/xebec-io/xebec/apiserver/authn"
	"github.com/xebec-io/xebec/apiserver/encryption"
	"github.com/xebec-io/xebec/apiserver/storage"
	"github.com/xebec-io/xebec/client"
	"github.com/xebec-io/xebec/internal/apis/historyapi"
	"github.com/xebec-io/xebec/internal/testing/bubbletest"
	"github.com/xebec-io/xebec/internal/testing/charttest"
)

const (
	namespaces = "/api/v1/namespaces"
	shop       = namespaces + "/shop"
)

var (
	inShop = historyapi.Query{Namespace: "shop"}
	secret = historyapi.Query{Namespace: "shop", Resource: corev1.Resource("secrets"), Name: "db"}
)

type fixture struct {
	*testing.T
	historyapi.Client
	server *apitest.Server
}

// simulate runs a test on a fake clock, with the namespace shop.
func simulate(t *testing.T, test func(fixture), configure ...func(*apiserver.Config)) {
	bubbletest.Run(t, func(t *testing.T) {
		f := fixture{T: t, server: apitest.Start(t, configure...)}.as("admin", authn.Masters)
		time.Sleep(time.Second)
		f.send("POST", namespaces, "metadata: {name: shop}")
		test(f)
	})
}

func (f fixture) as(user string, groups ...string) fixture {
	config := client.InProcess(f.server.Handler(), &authn.User{Name: user, Groups: append(groups, authn.Authenticated)})
	f.REST = kubernetes.NewForConfigOrDie(config).CoreV1().RESTClient()
	return f
}

func (f fixture) must(err error) {
	f.Helper()
	if err != nil {
		f.Fatal(err)
	}
}

// send takes a second, so that some changes are archived and some are not.
func (f fixture) send(method, path, fields string) {
	f.Helper()
	body, err := yaml.YAMLToJSON([]byte(fields))
	f.must(err)
	media := map[bool]string{false: "application/json", true: "application/merge-patch+json"}[method == "PATCH"]
	f.must(f.REST.Verb(method).RequestURI(path).SetHeader("Content-Type", media).Body(body).Do(f.Context()).Error())
	time.Sleep(time.Second)
}

// want compares the changes, oldest first, or the start of an error.
func (f fixture) want(q historyapi.Query, want ...string) {
	f.Helper()
	list, err := f.Changes(f.Context(), q)
	if err != nil {
		if len(want) != 1 || !strings.Contains(err.Error(), want[0]) {
			f.Errorf("%+v: %v, want %q", q, err, want)
		}
		return
	}
	var got []string
	for _, c := range slices.Backward(list.Flat()) {
		line := string(c.Verb) + " " + c.Object.String()
		for _, field := range c.Fields {
			line += ", " + field.String()
		}
		got = append(got, line)
	}
	if !slices.Equal(got, want) {
		f.Errorf("%+v:\n got %q\nwant %q", q, got, want)
	}
}

func (f fixture) changeSecret() {
	f.send("POST", shop+"/secrets", "{metadata: {name: db}, stringData: {password: first}}")
	f.send("PATCH", shop+"/secrets/db", "stringData: {password: second}")
}

func TestWhatIsRecorded(t *testing.T) {
	simulate(t, func(f fixture) {
		const widgets = "/apis/example.com/v1/namespaces/shop/widgets"
		const definitions = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
		f.send("POST", definitions, charttest.CRD("Widget"))
		f.send("POST", widgets, "{apiVersion: example.com/v1, kind: Widget, metadata: {name: w, finalizers: [a]}, size: 1}")
		f.send("PATCH", widgets+"/w", "status: {ready: true}")
		f.send("PATCH", widgets+"/w?dryRun=All", "size: 9")
		f.send("PATCH", widgets+"/w", "size: 2")
		f.send("PATCH", widgets+"/w", "metadata: {managedFields: [{}]}")
		f.as("system:node-tool", authn.Masters).send("PATCH", widgets+"/w", "size: 3")
		f.as("system:node-tool", authn.Masters).send("PATCH", widgets+"/w", "size: 4")
		f.send("PATCH", shop+"/status", "status: {conditions: [{type: A, status: 'True'}]}")
		f.send("POST", "/apis/coordination.k8s.io/v1/namespaces/shop/leases", "metadata: {name: l}")
		f.send("DELETE", widgets+"/w", "{}")
		f.send("PATCH", widgets+"/w", "metadata: {finalizers: null}")
		f.send("DELETE", definitions+"/widgets.example.com", "{}")
		for range 2 {
			f.want(inShop, "created namespace/shop", "created widget/w", "updated widget/w, size: 1 -> 2", "updated widget/w, size: 2 -> 3", "updated widget/w, size: 3 -> 4", "deleted widget/w")
			f.want(historyapi.Query{Namespace: "shop", Limit: 1}, "deleted widget/w")
			time.Sleep(11 * time.Minute) // The store is compacted.
		}
	})
}

func TestRequestsThatWouldMislead(t *testing.T) {
	simulate(t, func(f fixture) {
		_, err := f.Purge(f.Context(), historyapi.Query{Namespace: "shop", Resource: corev1.Resource("persistentvolumes")})
		if err == nil || !strings.Contains(err.Error(), "in no namespace") {
			f.Errorf("purge of a namespace's volumes: %v", err)
		}
		then := time.Now()
		f.send("POST", namespaces+"/kube-system/secrets", "metadata: {name: xebec-key}")
		_, err = f.States(f.Context(), historyapi.Query{Namespace: "kube-system", Resource: secret.Resource, Name: "xebec-key", Since: then})
		if err == nil || !strings.Contains(err.Error(), "has no history") {
			f.Errorf("earlier state of an unrecorded object: %v", err)
		}
	})
}

func TestDifferenceToAChangeBeyondTheLimit(t *testing.T) {
	simulate(t, func(f fixture) {
		f.send("PATCH", shop, "metadata: {labels: {a: b}}")
		for _, value := range []string{"c", "d", "e"} {
			f.as("system:tool", authn.Masters).send("PATCH", shop+"/status", "metadata: {labels: {a: "+value+"}}")
		}
		f.want(historyapi.Query{Namespace: "shop", Limit: 1}, "updated namespace/shop, metadata.labels.a: added b", "updated namespace/shop, metadata.labels.a: d -> e")
	})
}

func TestPermissions(t *testing.T) {
	simulate(t, func(f fixture) {
		bind := func(role string) fixture {
			f.send("POST", "/apis/rbac.authorization.k8s.io/v1/namespaces/shop/rolebindings",
				strings.ReplaceAll("{metadata: {name: $}, roleRef: {kind: ClusterRole, name: $}, subjects: [{kind: User, name: $}]}", "$", role))
			return f.as(role)
		}
		viewer, editor := bind("view"), bind("edit")
		f.changeSecret()
		f.send("POST", shop+"/configmaps", "metadata: {name: settings}")
		then := secret
		then.Since, then.Earlier = time.Now(), true
		time.Sleep(time.Second)
		hidden := []string{"created secret/db", "updated secret/db, data.password: (hidden) -> (hidden)"}
		editor.want(secret, hidden...)
		viewer.want(inShop, "created namespace/shop", "created configmap/settings")
		viewer.want(secret, "forbidden")
		viewer.want(historyapi.Query{}, "forbidden")
		viewer.want(historyapi.Query{Namespace: "default"}, "forbidden")
		viewer.want(historyapi.Query{Namespace: "shop", Resource: corev1.Resource("namespaces")}, "forbidden")
		viewer.want(historyapi.Query{Namespace: "shop/secrets"}, "slash")
		f.as("system:node:a", authn.Nodes).want(historyapi.Query{Resource: corev1.Resource("services")}, "forbidden")
		f.as("system:serviceaccount:kube-system:xebec-volumes", authn.Masters).want(inShop, "forbidden")
		f.send("POST", namespaces+"/kube-system/secrets", "metadata: {name: xebec-metrics-tls}")
		f.want(historyapi.Query{Namespace: "kube-system", Resource: secret.Resource})
		if _, err := viewer.Purge(f.Context(), historyapi.Query{Namespace: "shop", Resource: corev1.Resource("configmaps")}); err == nil {
			f.Error("a viewer has purged")
		}

		f.send("DELETE", shop+"/secrets/db", "{}")
		f.send("DELETE", shop, "{}")
		f.send("PUT", shop+"/finalize", "metadata: {name: shop}") // The bindings stay, without a controller.
		editor.want(inShop)
		f.want(secret, append(hidden, "deleted secret/db")...)
		f.send("POST", namespaces, "metadata: {name: shop}")
		editor.want(historyapi.Query{Namespace: "shop", Earlier: true}, "created namespace/shop")
		f.want(secret)
		if purged, err := editor.Purge(f.Context(), secret); err != nil || purged.States != 0 {
			f.Errorf("a tenant has purged its predecessor's history: %v, %v", purged, err)
		}
		if _, err := editor.States(f.Context(), then); err == nil || !strings.Contains(err.Error(), "created after that point") {
			f.Errorf("a tenant has asked for its predecessor's state: %v", err)
		}
		states, err := f.States(f.Context(), then)
		if f.must(err); len(states.Items) != 1 || states.Items[0].Then.Object["data"].(map[string]any)["password"] != historyapi.Hidden {
			f.Errorf("got %+v, want one hidden state", states.Items)
		}
	})
}

func TestSecretsAcrossAKeyRotation(t *testing.T) {
	file := filepath.Join(t.TempDir(), "encryption.yaml")
	text := []byte("apiVersion: apiserver.config.k8s.io/v1\nkind: EncryptionConfiguration\n" +
		"resources: [{resources: [secrets], providers: [{secretbox: {keys: [{name: old, secret: " + strings.Repeat("A", 43) + "=}]}}]}]")
	if err := os.WriteFile(file, text, 0o600); err != nil {
		t.Fatal(err)
	}
	simulate(t, func(f fixture) {
		f.changeSecret()
		step := func(key string, edit func([]byte) ([]byte, error)) {
			var err error
			text, err = edit(text)
			f.must(errors.Join(err, os.WriteFile(file, text, 0o600)))
			time.Sleep(time.Minute)
			f.send("PATCH", shop+"/secrets/db", "{}") // as `kubectl replace` would
			stored, err := f.server.KV.Range(f.Context(), &kv.RangeRequest{Span: kv.Prefix([]byte("/xebec/history/v1/segments/shop/secrets/"))})
			if f.must(err); len(stored.KVs) != 1 || !bytes.HasPrefix(stored.KVs[0].Value, []byte("k8s:enc:secretbox:v1:"+key)) {
				f.Fatalf("want one segment under the key %s: %v", key, stored.KVs)
			}
		}
		step("old", func(text []byte) ([]byte, error) { return encryption.AddKey(text, "new") })
		step("new", encryption.PromoteKey)
		step("new", encryption.DropOldKeys)
		shown := secret
		shown.Secrets = true
		f.want(shown, "created secret/db", "updated secret/db, data.password: first -> second")
		_, err := f.Purge(f.Context(), secret)
		f.must(err)
		f.want(shown, "created secret/db", "updated secret/db")
	}, func(c *apiserver.Config) { c.EncryptionFile = file })
}

// fullStore rejects puts as a member with the alarm NOSPACE does.
type fullStore struct {
	storage.KV
	full atomic.Bool
}

func (s *fullStore) Txn(ctx context.Context, r *kv.TxnRequest) (*kv.TxnResponse, error) {
	if s.full.Load() && slices.ContainsFunc(r.Then, func(op kv.Op) bool { return op.Put != nil }) {
		return nil, kv.ErrNoSpace
	}
	return s.KV.Txn(ctx, r)
}

func TestDeletingInAFullStore(t *testing.T) {
	store := &fullStore{}
	simulate(t, func(f fixture) {
		f.changeSecret()
		store.full.Store(true)
		f.must(f.server.CoreV1().Secrets("shop").Delete(f.Context(), "db", metav1.DeleteOptions{}))
	}, func(c *apiserver.Config) { store.KV, c.KV = c.KV, store })
}

func TestSwitchedOff(t *testing.T) {
	simulate(t, func(f fixture) { f.want(inShop, "keeps no history") }, func(c *apiserver.Config) { c.HistoryRetention = -1 })
}
