// Package definition is the controller for CustomResourceDefinitions (CRDs). It keeps their
// resources registered in the registry's table, records the accepted names in their status, and
// deletes the custom resources of a CRD that is being deleted.
//
// Every master runs it, without leader election, because its writes are idempotent. Once any master
// has marked a CRD as Established, all masters serve it: a master that receives a request for an
// unknown resource first checks the store (Refresh).
package definition

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	apiextensionsv1 "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"

	"github.com/xebec-io/xebec/api/semantic"
	"github.com/xebec-io/xebec/apiserver/cache"
	"github.com/xebec-io/xebec/apiserver/custom"
	"github.com/xebec-io/xebec/apiserver/registry"
	"github.com/xebec-io/xebec/apiserver/write"
	"github.com/xebec-io/xebec/internal/wait"
)

// Config is what a Keeper needs.
type Config struct {
	Cache  *cache.Cache
	Table  *registry.Table
	Writer *write.Writer
	Call   custom.Caller // reaches the webhooks that convert objects
	Logger *slog.Logger
}

// Keeper is the CRD controller.
type Keeper struct {
	Config
	row *registry.Resource // of the definitions themselves; nil if they are not served

	mu   sync.Mutex // guards what follows, and the table's custom rows
	seen string     // id of the snapshot that the table reflects
	kept map[types.UID]*entry

	broken chan struct{} // gets a value when an entry is broken
}

// entry is a CRD whose resources are served.
type entry struct {
	crd *apiextensionsv1.CustomResourceDefinition // a custom.Summary
	*custom.Definition
	object atomic.Pointer[cache.Object] // the latest revision with the same spec
	broken atomic.Bool                  // its conversion webhook has failed, so it must be replaced
}

// load implements custom.Loader.
func (e *entry) load() (*apiextensionsv1.CustomResourceDefinition, error) {
	obj, err := e.object.Load().Decoded()
	if err != nil {
		return nil, err
	}
	return obj.(*apiextensionsv1.CustomResourceDefinition), nil
}

// New returns a Keeper for the definitions in the cache.
func New(c Config) *Keeper {
	row := c.Table.View().Named(schema.GroupResource{Group: apiextensionsv1.GroupName, Resource: "customresourcedefinitions"})
	return &Keeper{Config: c, row: row, kept: map[types.UID]*entry{}, broken: make(chan struct{}, 1)}
}

// Refresh updates the table from the current state of the store.
func (k *Keeper) Refresh(ctx context.Context) error {
	if k.row == nil {
		return nil
	}
	if err := k.Cache.Sync(ctx); err != nil {
		return err
	}
	return k.follow(ctx)
}

// Run reconciles CRDs whenever one changes, until ctx ends.
func (k *Keeper) Run(ctx context.Context) error {
	if k.row == nil || k.Cache.Wait(ctx, 1) != nil {
		return nil
	}
	changed := make(chan struct{}, 1) // for the deletions
	var g errgroup.Group
	g.Go(func() error {
		k.watch(ctx, func() {
			select {
			case changed <- struct{}{}:
			default: // a signal is already pending
			}
		})
		return nil
	})
	g.Go(func() error {
		k.clean(ctx, changed)
		return nil
	})
	g.Go(func() error {
		for wait.For(ctx, releaseEvery) {
			k.releaseIdle()
		}
		return nil
	})
	return g.Wait()
}

// releaseEvery is how often idle compiled schemas are released.
const releaseEvery = 5 * time.Second

func (k *Keeper) releaseIdle() {
	k.mu.Lock()
	entries := slices.Collect(maps.Values(k.kept))
	k.mu.Unlock()
	for _, e := range entries {
		e.ReleaseIdle()
	}
}

// afterError is the delay before a retry.
const afterError = 200 * time.Millisecond

// afterBreak is the delay before failed webhook conversions are retried.
const afterBreak = time.Second

func (k *Keeper) watch(ctx context.Context, changed func()) {
	kind := k.Cache.Kind(k.row)
	_, watcher := kind.StateAndWatch(cache.Scope{})
	defer func() { watcher.Close() }()
	for ctx.Err() == nil {
		err := k.follow(ctx)
		if err == nil {
			err = k.settle(ctx)
		}
		changed()
		if err != nil && ctx.Err() == nil {
			k.Logger.Warn("CRD controller failed to reconcile, retrying", "err", err)
			wait.For(ctx, afterError)
			continue
		}
		for more := (<-chan struct{})(nil); more == nil; {
			var events []cache.Event
			events, _, more, err = watcher.Poll(nil)
			if err != nil { // it was too far behind: the state has everything
				watcher.Close()
				_, watcher = kind.StateAndWatch(cache.Scope{})
				break
			}
			if len(events) > 0 {
				break
			}
			select {
			case <-more:
			case <-k.broken:
				wait.For(ctx, afterBreak)
				k.mu.Lock()
				k.seen = ""
				k.mu.Unlock()
			case <-ctx.Done():
			}
		}
	}
}

// snapshot is all CRDs in the cache at one moment.
type snapshot struct {
	crds    []*apiextensionsv1.CustomResourceDefinition // as custom.Summary
	objects []*cache.Object                             // in the same order
	id      string                                      // changes whenever a CRD does
}

func (k *Keeper) snapshot() (s snapshot, err error) {
	kind := k.Cache.Kind(k.row)
	state := kind.State()
	state.Range(kind.Prefix, "", func(o *cache.Object) bool {
		var summary any
		summary, err = o.Made(func(obj registry.Object) any { return custom.Summary(obj.(*apiextensionsv1.CustomResourceDefinition)) })
		if err == nil {
			s.crds, s.objects = append(s.crds, summary.(*apiextensionsv1.CustomResourceDefinition)), append(s.objects, o)
		}
		return err == nil
	})
	s.id = fmt.Sprint(state.Since, len(s.crds))
	return s, err
}

// follow updates the table from the cache.
func (k *Keeper) follow(ctx context.Context) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	now, err := k.snapshot()
	if err != nil || now.id == k.seen {
		return err
	}
	var old, rows, oldServed, served []*registry.Resource
	kept := map[types.UID]*entry{}
	for i, crd := range now.crds {
		if !custom.Established(crd) {
			continue
		}
		before := k.kept[crd.UID]
		if before != nil && same(before.crd, crd) && !before.broken.Load() {
			before.object.Store(now.objects[i])
			kept[crd.UID] = before
			continue
		}
		e := &entry{crd: crd}
		e.object.Store(now.objects[i])
		e.Definition = custom.NewLazy(crd, e.load, k.Call, func() {
			e.broken.Store(true)
			select {
			case k.broken <- struct{}{}:
			default: // a signal is already pending
			}
		})
		kept[crd.UID] = e
		rows, served = append(rows, e.Rows()...), append(served, e.Served...)
	}
	for uid, before := range k.kept {
		if kept[uid] != before {
			old, oldServed = append(old, before.Rows()...), append(oldServed, before.Served...)
		}
	}
	if len(old)+len(rows) > 0 {
		if err := k.Cache.Replace(ctx, old, rows); err != nil {
			return err
		}
		k.Table.Replace(oldServed, served)
	}
	k.kept, k.seen = kept, now.id
	return nil
}

// same reports whether two states of a definition serve a kind in the same way.
func same(a, b *apiextensionsv1.CustomResourceDefinition) bool {
	return a.Generation == b.Generation && (a.DeletionTimestamp == nil) == (b.DeletionTimestamp == nil) &&
		semantic.Equal(a.Status.AcceptedNames, b.Status.AcceptedNames)
}

// settle updates the accepted names and conditions in the status of CRDs.
func (k *Keeper) settle(ctx context.Context) error {
	s, err := k.snapshot()
	if err != nil {
		return err
	}
	all := s.crds
	var failed []error
	for _, crd := range all {
		wanted := crd.DeepCopy()
		custom.Settle(wanted, all)
		if semantic.Equal(wanted.Status, crd.Status) {
			continue
		}
		err := k.update(ctx, crd.Name, func(now *apiextensionsv1.CustomResourceDefinition) { custom.Settle(now, all) })
		if err != nil {
			failed = append(failed, err)
		}
	}
	return errors.Join(failed...)
}

// update changes the status of a definition, if it is still there.
func (k *Keeper) update(ctx context.Context, name string, change func(*apiextensionsv1.CustomResourceDefinition)) error {
	t := write.Target{Resource: k.row, Subresource: "status", Name: name, Manager: "kube-apiserver", Warn: func(string) {}}
	_, _, err := k.Writer.Update(ctx, t, func(old registry.Object) (registry.Object, error) {
		if old == nil {
			return nil, apierrors.NewNotFound(schema.GroupResource{Group: k.row.Group, Resource: k.row.Name}, name)
		}
		crd := old.DeepCopyObject().(*apiextensionsv1.CustomResourceDefinition)
		change(crd)
		return crd, nil
	})
	if apierrors.IsNotFound(err) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("update the status of the definition %s: %w", name, err)
	}
	return nil
}

// stored returns the row by which the objects of a definition are kept, or nil if its kind was never served.
func (k *Keeper) stored(uid types.UID) *registry.Resource {
	k.mu.Lock()
	defer k.mu.Unlock()
	if e := k.kept[uid]; e != nil {
		return e.Stored
	}
	return nil
}

// deleted returns the terminating CRDs whose custom resources must be deleted.
func (k *Keeper) deleted() []*apiextensionsv1.CustomResourceDefinition {
	s, err := k.snapshot()
	if err != nil {
		return nil // watch logs it
	}
	return slices.DeleteFunc(s.crds, func(crd *apiextensionsv1.CustomResourceDefinition) bool {
		return crd.DeletionTimestamp == nil || !slices.Contains(crd.Finalizers, apiextensionsv1.CustomResourceCleanupFinalizer)
	})
}
