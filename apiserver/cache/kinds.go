package cache

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/apiserver/registry"
)

// kinds is an immutable snapshot of the set of cached resources.
type kinds struct {
	byResource map[*registry.Resource]*Kind
	byPrefix   map[string][]*Kind // by Resource.Prefix; one Kind per served version
	// retired records when a resource was replaced. Requests may still be using it.
	retired map[*registry.Resource]time.Time
}

func (k *kinds) add(kind *Kind) {
	r := kind.Resource
	k.byResource[r] = kind
	k.byPrefix[r.Prefix] = append(slices.Clip(k.byPrefix[r.Prefix]), kind)
}

func (k *kinds) clone() *kinds {
	return &kinds{byResource: maps.Clone(k.byResource), byPrefix: maps.Clone(k.byPrefix), retired: maps.Clone(k.retired)}
}

const (
	// maxRetired is how long a replaced resource stays known. It exceeds the duration of a
	// single-object request.
	maxRetired = time.Minute
	// sweepInterval is how often the cache releases memory that only past requests needed.
	sweepInterval = time.Minute
)

// sweep forgets retired resources, and trims the history of the others.
func (c *Cache) sweep() {
	c.mu.Lock()
	defer c.mu.Unlock()
	next := c.kinds.Load().clone()
	for r, since := range next.retired {
		if time.Since(since) >= maxRetired {
			delete(next.retired, r)
			delete(next.byResource, r)
		}
	}
	c.kinds.Store(next)
	for _, sharing := range next.byPrefix {
		for _, k := range sharing {
			k.sweep()
		}
	}
}

func (k *Kind) sweep() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.history.sweep()
	k.dropOldSnapshotsLocked()
}

// ErrEnded ends the watchers of a replaced resource. They can resume on its successor.
var ErrEnded = errors.New("the resource was changed or removed")

// Replace removes the resources in old and adds those in resources. A resource inherits the objects
// of one with the same key prefix. Otherwise its objects are read from the store, and the cache
// applies no events meanwhile.
func (c *Cache) Replace(ctx context.Context, old, resources []*registry.Resource) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	before := c.kinds.Load()
	next := before.clone()
	for _, r := range old {
		next.retired[r] = time.Now()
		next.byPrefix[r.Prefix] = slices.DeleteFunc(slices.Clone(next.byPrefix[r.Prefix]), func(k *Kind) bool { return k.Resource == r })
		if len(next.byPrefix[r.Prefix]) == 0 {
			delete(next.byPrefix, r.Prefix)
		}
	}
	for _, r := range resources {
		k := newKind(r, c.store, &c.progress)
		if sharing := before.byPrefix[r.Prefix]; len(sharing) > 0 {
			k.inherit(sharing[0])
		} else if err := k.load(ctx, c.Revision()); err != nil {
			return err
		}
		next.add(k)
		for _, o := range old {
			if o.GroupVersion() == r.GroupVersion() && o.Prefix == r.Prefix {
				next.byResource[o] = k
			}
		}
	}
	c.kinds.Store(next)
	for _, r := range old {
		before.byResource[r].end()
	}
	return nil
}

// load lists the objects of a new resource at a revision that the cache has reached.
func (k *Kind) load(ctx context.Context, revision kv.Revision) error {
	items := newItems()
	err := pages(ctx, k.source, kv.Prefix([]byte(k.Prefix)), revision, func(pair *kv.KeyValue) {
		items.ReplaceOrInsert(&Object{Key: string(pair.Key), Revision: pair.ModRevision, Value: pair.Value, resource: k.Resource})
	})
	if err != nil {
		return fmt.Errorf("load the new resource %s: %w", k.Resource.Name, err)
	}
	k.reset(items, revision)
	return nil
}

// inherit copies the objects and the history of a resource with the same key prefix. They are
// decoded again with the new resource's schema.
func (k *Kind) inherit(from *Kind) {
	from.mu.Lock()
	defer from.mu.Unlock()
	copies := map[*Object]*Object{}
	own := func(o *Object) *Object {
		if o == nil {
			return nil
		}
		if copies[o] == nil {
			copies[o] = &Object{Key: o.Key, Revision: o.Revision, Value: o.Value, resource: k.Resource}
		}
		return copies[o]
	}
	from.items.Ascend(func(o *Object) bool {
		k.items.ReplaceOrInsert(own(o))
		return true
	})
	k.last, k.history = from.last, from.history
	k.history.events = make([]Event, len(from.history.events))
	for i, e := range from.history.events {
		k.history.events[i] = Event{Type: e.Type, Object: own(e.Object), Old: own(e.Old)}
	}
}

// end terminates the watchers with ErrEnded.
func (k *Kind) end() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.ended = true
	for _, w := range k.scopes {
		w.wake()
	}
}

// route returns the caches for a key, matching its first one or two segments, such as pods or
// services/specs.
func (k *kinds) route(key []byte) []*Kind {
	rest, ok := bytes.CutPrefix(key, registryPrefix)
	if !ok {
		return nil
	}
	end := 0
	for range 2 {
		i := bytes.IndexByte(rest[end:], '/')
		if i < 0 {
			return nil
		}
		end += i
		if found := k.byPrefix[string(rest[:end])]; found != nil {
			return found
		}
		end++
	}
	return nil
}
