package upkeep

import (
	"context"
	"log/slog"
	"net/netip"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/apiserver/cache"
	"github.com/xebec-io/xebec/apiserver/registry"
	"github.com/xebec-io/xebec/apiserver/storage/storagetest"
	"github.com/xebec-io/xebec/apiserver/write"
)

func newUpkeep(t *testing.T, store *storagetest.Store) *Upkeep {
	t.Helper()
	rows, log := registry.All(registry.Options{}), slog.New(slog.DiscardHandler)
	c := cache.New(cache.Config{KV: store, Resources: rows, Logger: log})
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- c.Run(ctx) }()
	t.Cleanup(func() {
		cancel()
		<-ended
	})
	if err := c.Sync(t.Context()); err != nil {
		t.Fatal(err)
	}
	return New(Config{KV: store, Cache: c, Writer: write.New(write.Config{KV: store, Cache: c, Table: registry.NewTable(rows)}), Resources: rows, Logger: log, ServiceRange: netip.MustParsePrefix("10.96.0.0/16")})
}

// One master compacts a round, to where the store was a round ago, and removes events that have not changed for an hour. The others see that it is done.
func TestTidy(t *testing.T) {
	store := storagetest.New(t)
	one, two := newUpkeep(t, store), newUpkeep(t, store)
	ctx := t.Context()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	must(one.makeSystemObjects(ctx))
	makeEvent := func(name string) {
		t.Helper()
		event := &corev1.Event{ObjectMeta: metav1.ObjectMeta{Name: name, Namespace: "default"}, InvolvedObject: corev1.ObjectReference{Namespace: "default"}}
		must(one.ensure(ctx, one.row("", "events"), event))
	}

	makeEvent("old")
	must(one.tidy(ctx))
	old := one.history.marks[0].revision
	must(two.tidy(ctx)) // learns the round
	if two.history.round != 1 || store.CompactRevision() >= old {
		t.Fatalf("after one round: %+v, compacted to %d", two.history, store.CompactRevision())
	}

	makeEvent("new")
	one.history.marks[0].at = time.Now().Add(-2 * time.Hour)
	must(one.Cache.Sync(ctx))
	must(one.tidy(ctx))
	must(two.tidy(ctx)) // too late for this round
	if got := store.CompactRevision(); got != old {
		t.Errorf("compacted to %d, want %d", got, old)
	}
	resp, err := store.Range(ctx, &kv.RangeRequest{Span: kv.Prefix([]byte("/registry/events/"))})
	if err != nil || len(resp.KVs) != 1 || string(resp.KVs[0].Key) != "/registry/events/default/new" {
		t.Errorf("the events left are %v, %v", resp, err)
	}
}
