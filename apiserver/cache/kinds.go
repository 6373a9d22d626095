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
	byRow    map[*registry.Resource]*Kind
	byPrefix map[string][]*Kind               // Resource.Prefix -> kinds; several where one stored kind is served in two versions
	retired  map[*registry.Resource]time.Time // rows that are no longer served, and since when: a request may still be using one
}

func (k *kinds) add(kind *Kind) {
	r := kind.Resource
	k.byRow[r] = kind
	k.byPrefix[r.Prefix] = append(slices.Clip(k.byPrefix[r.Prefix]), kind)
}

func (k *kinds) clone() *kinds {
	return &kinds{byRow: maps.Clone(k.byRow), byPrefix: maps.Clone(k.byPrefix), retired: maps.Clone(k.retired)}
}

const (
	// maxRetired is how long a replaced resource stays known: longer than a request for one object.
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
			delete(next.byRow, r)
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
	k.forgetLocked()
}

// ErrEnded ends the watchers of a replaced resource. They can resume on its successor.
var ErrEnded = errors.New("the kind is no longer served in this form")

// Replace removes the resources in old and adds those in rows. A successor inherits the objects of
// its predecessor. Others are read from the store, during which the cache takes no updates.
func (c *Cache) Replace(ctx context.Context, old, rows []*registry.Resource) error {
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
	for _, r := range rows {
		k := newKind(r, c.store, &c.progress)
		if sharing := before.byPrefix[r.Prefix]; len(sharing) > 0 {
			k.inherit(sharing[0])
		} else if err := k.load(ctx, c.Revision()); err != nil {
			return err
		}
		next.add(k)
		for _, o := range old {
			if o.GroupVersion() == r.GroupVersion() && o.Prefix == r.Prefix {
				next.byRow[o] = k
			}
		}
	}
	c.kinds.Store(next)
	for _, r := range old {
		before.byRow[r].end()
	}
	return nil
}

// load reads the objects of a new kind as they were at a revision that the cache has reached.
func (k *Kind) load(ctx context.Context, revision kv.Revision) error {
	items := newItems()
	err := pages(ctx, k.source, kv.Prefix([]byte(k.Prefix)), revision, func(pair *kv.KeyValue) {
		items.ReplaceOrInsert(&Object{Key: string(pair.Key), Revision: pair.ModRevision, Value: pair.Value, resource: k.Resource})
	})
	if err != nil {
		return fmt.Errorf("load the new kind %s: %w", k.Resource.Name, err)
	}
	k.reset(items, revision)
	return nil
}

// inherit copies the objects and the history of a resource with the same key prefix. They are
// decoded anew, with the new resource's schema.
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

// end tells the watchers that nothing more comes from here.
func (k *Kind) end() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.ended = true
	for _, w := range k.scopes {
		w.wake()
	}
}

// route returns the kinds that are stored below a key's first one or two names: pods, services/specs.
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
