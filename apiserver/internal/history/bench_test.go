package history

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/apiserver/authn"
	"github.com/xebec-io/xebec/apiserver/authz"
	"github.com/xebec-io/xebec/apiserver/codec"
	"github.com/xebec-io/xebec/apiserver/internal/changelog"
	"github.com/xebec-io/xebec/apiserver/registry"
	"github.com/xebec-io/xebec/apiserver/storage/storagetest"
	"github.com/xebec-io/xebec/internal/apis/historyapi"
	"github.com/xebec-io/xebec/store"
)

// BenchmarkMillion reads among a million changes of 10,000 ConfigMaps of 1 KB, evenly spread over six
// days, in a store on disk. They are all in one namespace, so each of an object's 100 changes is in
// another segment. heap-MB is the live heap that deleting the history frees.
func BenchmarkMillion(b *testing.B) {
	const changes, objects, period = 1_000_000, 10_000, 6 * 24 * time.Hour
	ctx, resources := b.Context(), registry.All(registry.Options{})
	must := func(err error) {
		if b.Helper(); err != nil {
			b.Fatal(err)
		}
	}
	opened, err := store.Open(store.Config{FS: vfs.Default, Dir: b.TempDir()})
	must(err)
	defer opened.Close()
	db, table := &storagetest.Store{Store: opened}, registry.NewTable(resources)
	log := changelog.New(changelog.Config{KV: db, Retention: 7 * 24 * time.Hour, MaxBytes: 256 << 20})
	archive := func() {
		must(log.Archive(ctx))
		resp, err := db.Txn(ctx, &kv.TxnRequest{Then: []kv.Op{{Put: &kv.PutRequest{Key: []byte("mark")}}}})
		must(err)
		must(db.Compact(ctx, resp.Revision))
		must(db.Reclaim(ctx))
	}
	end := time.Now()
	for i := range changes {
		if i%60_000 == 0 {
			archive()
		}
		e := changelog.Entry{
			Stream: changelog.Stream{Namespace: "shop", Prefix: "configmaps"}, Name: fmt.Sprint("settings-", i%objects), Kind: "ConfigMap",
			Verb: changelog.Verb(min(i/objects, 1)), User: "admin", Manager: "kubectl", Time: end.Add(period / changes * time.Duration(i-changes)),
		}
		value, err := codec.Store(table.View().Named(corev1.Resource("configmaps")), &corev1.ConfigMap{
			ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: e.Name},
			Data:       map[string]string{"a": rand.Text() + rand.Text(), "b": rand.Text() + rand.Text(), "file": strings.Repeat("option = value\n", 56)},
		})
		must(err)
		_, err = db.Txn(ctx, &kv.TxnRequest{Then: []kv.Op{{Put: &kv.PutRequest{Key: []byte("/registry/configmaps/shop/" + e.Name), Value: value}}, {Put: changelog.Record(e)}}})
		must(err)
	}
	archive()
	must(log.Trim(ctx))

	mux := http.NewServeMux()
	AddRoutes(mux, Config{Log: log, Resources: resources, Table: table, Authorize: func(context.Context, authz.Attributes) error { return nil }})
	hour := "since=" + end.Add(-time.Hour).UTC().Format(time.RFC3339)
	for _, row := range []struct {
		name, query string
		want        int
	}{{"object", "resource=configmaps&name=settings-7", changes / objects}, {"hour", hour, historyapi.DefaultLimit}, {"hour-2000", hour + "&limit=2000", 2000}} {
		b.Run(row.name, func(b *testing.B) {
			for b.Loop() {
				var list historyapi.Changes
				w := httptest.NewRecorder()
				mux.ServeHTTP(w, httptest.NewRequestWithContext(authn.WithUser(ctx, &authn.User{}), "GET", historyapi.ChangesPath+"?namespace=shop&"+row.query, nil))
				if err := json.Unmarshal(w.Body.Bytes(), &list); err != nil || len(list.Items) != row.want || len(list.Items[0].Fields) != 2 {
					b.Fatalf("%d changes, %v: %.500s", len(list.Items), err, w.Body)
				}
			}
		})
	}
	heap := func() float64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.GC()
		runtime.ReadMemStats(&m)
		return float64(m.HeapAlloc) / 1e6
	}
	with := heap()
	log = changelog.New(changelog.Config{KV: db, Retention: -1})
	archive()
	freed := with - heap()
	b.Run("memory", func(b *testing.B) { b.ReportMetric(freed, "heap-MB") })
}
