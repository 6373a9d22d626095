package upkeep

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/apiserver/cache"
	"github.com/xebec-io/xebec/apiserver/registry"
	"github.com/xebec-io/xebec/apiserver/storage/storagetest"
	"github.com/xebec-io/xebec/apiserver/write"
	"github.com/xebec-io/xebec/internal/testing/bubbletest"
)

func newUpkeep(t *testing.T, store *storagetest.Store) *Controller {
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

func (u *Controller) addEvent(t *testing.T, name string) {
	t.Helper()
	event := &corev1.Event{ObjectMeta: metav1.ObjectMeta{Name: name, Namespace: "default"}, InvolvedObject: corev1.ObjectReference{Namespace: "default"}}
	if err := errors.Join(u.ensureSystemObjects(t.Context()), u.ensure(t.Context(), u.resource("", "events"), event)); err != nil {
		t.Fatal(err)
	}
}

// rounds lets the masters take part in n rounds.
func rounds(t *testing.T, n int, masters ...*Controller) {
	t.Helper()
	for range n {
		for _, u := range masters {
			if err := u.compactAndExpire(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(compactEvery)
	}
}

func expectEvents(t *testing.T, store *storagetest.Store, want ...string) {
	t.Helper()
	const prefix = "/registry/events/default/"
	resp, err := store.Range(t.Context(), &kv.RangeRequest{Span: kv.Prefix([]byte(prefix))})
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, pair := range resp.KVs {
		got = append(got, string(pair.Key[len(prefix):]))
	}
	if !slices.Equal(got, want) {
		t.Errorf("the events are %v, want %v", got, want)
	}
}

// In each round one master compacts to the revision of the previous round, and removes events that
// have not changed for an hour.
func TestTidy(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		store := storagetest.New(t)
		one, two := newUpkeep(t, store), newUpkeep(t, store)
		one.addEvent(t, "old")
		rounds(t, 1, one, two)
		first := one.history.marks[0].Revision
		if two.history.round != 1 || store.CompactRevision() >= first {
			t.Fatalf("after one round: %+v, compacted to %d", two.history, store.CompactRevision())
		}
		one.addEvent(t, "new")
		rounds(t, 1, one, two)
		if got := store.CompactRevision(); got != first {
			t.Errorf("compacted to %d, want %d", got, first)
		}
		rounds(t, 10, one, two)
		expectEvents(t, store, "new", "old")
		rounds(t, 1, one, two)
		expectEvents(t, store, "new")
	})
}

// After an error, the task is repeated within a second. That must not be a new round.
func TestRetryDoesNotCompactRecentHistory(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		store := storagetest.New(t)
		u := newUpkeep(t, store)
		rounds(t, 2, u)
		var compacted []kv.Revision
		for i := range 3 {
			u.addEvent(t, fmt.Sprint("event-", i))
			if err := u.compactAndExpire(t.Context()); err != nil {
				t.Fatal(err)
			}
			compacted = append(compacted, store.CompactRevision())
			time.Sleep(time.Second)
		}
		if compacted[0] != compacted[2] {
			t.Errorf("within seconds, the store was compacted to %v", compacted)
		}
	})
}

func TestEventsExpireAcrossRestarts(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		store := storagetest.New(t)
		newUpkeep(t, store).addEvent(t, "old")
		rounds(t, 8, newUpkeep(t, store))
		expectEvents(t, store, "old")
		rounds(t, 8, newUpkeep(t, store))
		expectEvents(t, store)
	})
}

func TestBatchOfExpiredEventsSparesOneThatChanged(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		store := storagetest.New(t)
		u := newUpkeep(t, store)
		for i := range 8 {
			u.addEvent(t, fmt.Sprint("e", i))
		}
		synctest.Wait()
		batch := objectsBelow(u.Cache.Kind(u.resource("", "events")), "")
		changed, err := store.Txn(t.Context(), &kv.TxnRequest{Then: []kv.Op{{Put: &kv.PutRequest{Key: []byte(batch[5].Key), Value: batch[5].Value}}}})
		if err := errors.Join(err, u.remove(t.Context(), batch)); err != nil {
			t.Fatal(err)
		}
		expectEvents(t, store, "e5")
		if synctest.Wait(); u.Cache.Revision()-changed.Revision != 7 {
			t.Errorf("seven deletions took %d revisions", u.Cache.Revision()-changed.Revision)
		}
	})
}
