// Package cache is the watch cache: it serves gets, lists and watches of API objects from memory.
//
// A single watch on the whole store feeds all resources, so one revision describes the cache's
// progress. A consistent read gets the store's current revision, waits until the cache reaches it,
// and then reads from memory. The store is expected to hold mostly the API server's keys; events
// for other keys are received and discarded.
//
// An [Object] is one revision of an API object, encoded once for all readers. A [Kind] is the cache
// of one resource, and a [Watcher] is a cursor over its recent events. The package is independent
// of HTTP.
package cache

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/google/btree"
	"golang.org/x/sync/errgroup"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/apiserver/registry"
	"github.com/xebec-io/xebec/apiserver/storage"
	"github.com/xebec-io/xebec/internal/wait"
)

// Config is what a Cache needs.
type Config struct {
	KV        storage.KV
	Resources []*registry.Resource
	Logger    *slog.Logger
}

// Cache holds the current objects of all resources and their recent events.
type Cache struct {
	store    storage.KV
	logger   *slog.Logger
	progress progress

	mu    sync.Mutex // serializes applying the store's events with changes to kinds
	kinds atomic.Pointer[kinds]
}

// New returns an empty cache. Reads wait until Run has filled it.
func New(c Config) *Cache {
	cache := &Cache{store: c.KV, logger: c.Logger}
	present := &kinds{byResource: map[*registry.Resource]*Kind{}, byPrefix: map[string][]*Kind{}, retired: map[*registry.Resource]time.Time{}}
	for _, r := range c.Resources {
		if r.Prefix != "" { // some resources, such as bindings, are never stored
			present.add(newKind(r, c.KV, &cache.progress))
		}
	}
	cache.kinds.Store(present)
	return cache
}

// Kind returns the cache of one resource.
func (c *Cache) Kind(r *registry.Resource) *Kind { return c.kinds.Load().byResource[r] }

// Replaced returns the stored value that a key had before its change at a revision, or nil if that
// change is not among the recent events. The value must not be modified.
func (c *Cache) Replaced(key []byte, revision kv.Revision) []byte {
	if kinds := c.kinds.Load().route(key); kinds != nil {
		return kinds[0].replaced(key, revision)
	}
	return nil
}

// Revision returns the store revision that the cache has reached, or 0 before it is filled.
func (c *Cache) Revision() kv.Revision { return c.progress.get() }

// Wait blocks until the cache has reached a revision. If ctx ends first, it returns the cause.
func (c *Cache) Wait(ctx context.Context, r kv.Revision) error { return c.progress.wait(ctx, r) }

// Sync blocks until the cache contains every write that was acknowledged before the call.
func (c *Cache) Sync(ctx context.Context) error {
	resp, err := c.store.Range(ctx, &kv.RangeRequest{Span: kv.Span{Key: registryPrefix}, CountOnly: true})
	if err != nil {
		return fmt.Errorf("read the store's revision: %w", err)
	}
	return c.Wait(ctx, resp.Revision)
}

var registryPrefix = []byte("/registry/")

// Back-off between retries after a store error.
const (
	minBackoff = 100 * time.Millisecond
	maxBackoff = 2 * time.Second
)

// Run fills the cache and watches the store until ctx ends.
func (c *Cache) Run(ctx context.Context) error {
	var sweeper sync.WaitGroup
	defer sweeper.Wait()
	sweeper.Go(func() {
		for wait.For(ctx, sweepInterval) {
			c.sweep()
		}
	})
	loaded, backoff := false, wait.Backoff{First: minBackoff, Max: maxBackoff}
	for {
		began := time.Now()
		var err error
		if !loaded {
			err = c.load(ctx)
			loaded = err == nil
		}
		if err == nil {
			err = c.watchStore(ctx)
		}
		if ctx.Err() != nil {
			return nil
		}
		if errors.Is(err, kv.ErrCompacted) { // events were missed: reload
			loaded = false
		}
		if time.Since(began) > maxBackoff {
			backoff.Reset()
		}
		pause := backoff.Next()
		c.logger.Warn("watch cache lost its watch on the store, retrying", "err", err, "revision", c.Revision(), "in", pause)
		if !wait.For(ctx, pause) {
			return nil
		}
	}
}

// load lists all objects at a single revision.
func (c *Cache) load(ctx context.Context) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	items, present := map[*Kind]*btree.BTreeG[*Object]{}, c.kinds.Load()
	for _, sharing := range present.byPrefix {
		for _, k := range sharing {
			items[k] = newItems()
		}
	}
	now, err := c.store.Range(ctx, &kv.RangeRequest{Span: kv.Span{Key: registryPrefix}, CountOnly: true})
	if err == nil {
		err = pages(ctx, c.store, kv.Prefix(registryPrefix), now.Revision, func(pair *kv.KeyValue) {
			for _, k := range present.route(pair.Key) {
				items[k].ReplaceOrInsert(&Object{Key: string(pair.Key), Revision: pair.ModRevision, Value: pair.Value, resource: k.Resource})
			}
		})
	}
	if err != nil {
		return fmt.Errorf("load the objects: %w", err)
	}
	for k, tree := range items {
		k.reset(tree, now.Revision)
	}
	c.progress.raise(now.Revision)
	return nil
}

// pages calls visit for every key of a span at a revision. The calls are serialized but unordered.
// The store keeps keys in memory and values on disk, so a cheap keys-only range finds the page
// boundaries, and several pages of values are then read concurrently.
func pages(ctx context.Context, store storage.KV, span kv.Span, revision kv.Revision, visit func(*kv.KeyValue)) error {
	// A value can have a megabyte, and is in memory twice while its page is decrypted.
	const size, valuesPerPage, atOnce = 1000, 100, 4
	var visiting sync.Mutex
	readers, ctx := errgroup.WithContext(ctx)
	readers.SetLimit(atOnce)
	for more := true; more; {
		keys, err := store.Range(ctx, &kv.RangeRequest{Span: span, Revision: revision, Limit: size, KeysOnly: true})
		if err != nil || len(keys.KVs) == 0 {
			return cmp.Or(readers.Wait(), err)
		}
		more = keys.More
		for chunk := range slices.Chunk(keys.KVs, valuesPerPage) {
			page := kv.Span{Key: span.Key, End: append(bytes.Clone(chunk[len(chunk)-1].Key), 0)}
			span.Key = page.End
			readers.Go(func() error {
				resp, err := store.Range(ctx, &kv.RangeRequest{Span: page, Revision: revision})
				if err != nil {
					return err
				}
				visiting.Lock()
				defer visiting.Unlock()
				for i := range resp.KVs {
					visit(&resp.KVs[i])
				}
				return nil
			})
		}
	}
	return readers.Wait()
}

// watchStore applies the store's events, starting after the cache's revision.
func (c *Cache) watchStore(ctx context.Context) error {
	w, err := c.store.Watch(ctx, kv.WatchRequest{Span: kv.Prefix(nil), Start: c.Revision() + 1})
	if err != nil {
		return fmt.Errorf("watch the store: %w", err)
	}
	defer w.Close()
	changes := map[*Kind][]kv.Event{}
	for {
		resp, err := w.Next(ctx)
		if err != nil {
			return err
		}
		c.applyResponse(&resp, changes)
	}
}

// applyResponse applies one response of the store's watch. changes is scratch space, and is empty
// before and after the call.
func (c *Cache) applyResponse(resp *kv.WatchResponse, changes map[*Kind][]kv.Event) {
	c.mu.Lock()
	defer c.mu.Unlock()
	present := c.kinds.Load()
	for _, e := range resp.Events {
		for _, k := range present.route(e.KV.Key) {
			changes[k] = append(changes[k], e)
		}
	}
	for k, events := range changes {
		k.apply(events)
		delete(changes, k)
	}
	c.progress.raise(resp.Revision)
}
