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

// Config is what a Controller needs.
type Config struct {
	Cache  *cache.Cache
	Table  *registry.Table
	Writer *write.Writer
	Call   custom.Caller // calls conversion webhooks
	Logger *slog.Logger
}

// Controller is the CRD controller.
type Controller struct {
	Config
	resource *registry.Resource // the CRD resource; nil if it is not served

	mu      sync.Mutex // guards the fields below, and the custom resources in the table
	seen    string     // id of the snapshot that the table reflects
	entries map[types.UID]*entry

	broken chan struct{} // signalled when an entry becomes broken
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

// New returns a Controller for the CRDs in the cache.
func New(c Config) *Controller {
	resource := c.Table.View().Named(schema.GroupResource{Group: apiextensionsv1.GroupName, Resource: "customresourcedefinitions"})
	return &Controller{Config: c, resource: resource, entries: map[types.UID]*entry{}, broken: make(chan struct{}, 1)}
}

// Refresh updates the table from the current state of the store.
func (c *Controller) Refresh(ctx context.Context) error {
	if c.resource == nil {
		return nil
	}
	if err := c.Cache.Sync(ctx); err != nil {
		return err
	}
	return c.syncTable(ctx)
}

// Run reconciles CRDs whenever one changes, until ctx ends.
func (c *Controller) Run(ctx context.Context) error {
	if c.resource == nil || c.Cache.Wait(ctx, 1) != nil {
		return nil
	}
	changed := make(chan struct{}, 1) // wakes runFinalizer
	var g errgroup.Group
	g.Go(func() error {
		c.watch(ctx, func() {
			select {
			case changed <- struct{}{}:
			default: // a signal is already pending
			}
		})
		return nil
	})
	g.Go(func() error {
		c.runFinalizer(ctx, changed)
		return nil
	})
	g.Go(func() error {
		for wait.For(ctx, releaseEvery) {
			c.releaseIdle()
		}
		return nil
	})
	return g.Wait()
}

// releaseEvery is how often idle compiled schemas are released.
const releaseEvery = 5 * time.Second

func (c *Controller) releaseIdle() {
	c.mu.Lock()
	entries := slices.Collect(maps.Values(c.entries))
	c.mu.Unlock()
	for _, e := range entries {
		e.ReleaseIdle()
	}
}

// retryDelay is the delay before a failed reconciliation is retried.
const retryDelay = 200 * time.Millisecond

// conversionRetryDelay is the delay before failed webhook conversions are retried.
const conversionRetryDelay = time.Second

func (c *Controller) watch(ctx context.Context, changed func()) {
	kind := c.Cache.Kind(c.resource)
	_, watcher := kind.StateAndWatch(cache.Scope{})
	defer func() { watcher.Close() }()
	for ctx.Err() == nil {
		err := c.syncTable(ctx)
		if err == nil {
			err = c.syncStatus(ctx)
		}
		changed()
		if err != nil && ctx.Err() == nil {
			c.Logger.Warn("CRD controller failed to reconcile, retrying", "err", err)
			wait.For(ctx, retryDelay)
			continue
		}
		for more := (<-chan struct{})(nil); more == nil; {
			var events []cache.Event
			events, _, more, err = watcher.Poll(nil)
			if err != nil { // fell too far behind: resync from a snapshot
				watcher.Close()
				_, watcher = kind.StateAndWatch(cache.Scope{})
				break
			}
			if len(events) > 0 {
				break
			}
			select {
			case <-more:
			case <-c.broken:
				wait.For(ctx, conversionRetryDelay)
				c.mu.Lock()
				c.seen = ""
				c.mu.Unlock()
			case <-ctx.Done():
			}
		}
	}
}

// snapshot is all CRDs in the cache at one moment.
type snapshot struct {
	crds    []*apiextensionsv1.CustomResourceDefinition // each is a custom.Summary
	objects []*cache.Object                             // in the same order
	id      string                                      // changes whenever a CRD does
}

func (c *Controller) snapshot() (s snapshot, err error) {
	kind := c.Cache.Kind(c.resource)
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

// syncTable updates the table from the cache.
func (c *Controller) syncTable(ctx context.Context) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	now, err := c.snapshot()
	if err != nil || now.id == c.seen {
		return err
	}
	var old, resources, oldServed, served []*registry.Resource
	kept := map[types.UID]*entry{}
	for i, crd := range now.crds {
		if !custom.Established(crd) {
			continue
		}
		before := c.entries[crd.UID]
		if before != nil && same(before.crd, crd) && !before.broken.Load() {
			before.object.Store(now.objects[i])
			kept[crd.UID] = before
			continue
		}
		e := &entry{crd: crd}
		e.object.Store(now.objects[i])
		e.Definition = custom.NewLazy(crd, e.load, c.Call, func() {
			e.broken.Store(true)
			select {
			case c.broken <- struct{}{}:
			default: // a signal is already pending
			}
		})
		kept[crd.UID] = e
		resources, served = append(resources, e.Rows()...), append(served, e.Served...)
	}
	for uid, before := range c.entries {
		if kept[uid] != before {
			old, oldServed = append(old, before.Rows()...), append(oldServed, before.Served...)
		}
	}
	if len(old)+len(resources) > 0 {
		if err := c.Cache.Replace(ctx, old, resources); err != nil {
			return err
		}
		c.Table.Replace(oldServed, served)
	}
	c.entries, c.seen = kept, now.id
	return nil
}

// same reports whether two revisions of a CRD are served identically.
func same(a, b *apiextensionsv1.CustomResourceDefinition) bool {
	return a.Generation == b.Generation && (a.DeletionTimestamp == nil) == (b.DeletionTimestamp == nil) &&
		semantic.Equal(a.Status.AcceptedNames, b.Status.AcceptedNames)
}

// syncStatus updates the accepted names and conditions in the status of CRDs.
func (c *Controller) syncStatus(ctx context.Context) error {
	s, err := c.snapshot()
	if err != nil {
		return err
	}
	all := s.crds
	var failed []error
	for _, crd := range all {
		wanted := crd.DeepCopy()
		custom.ReconcileStatus(wanted, all)
		if semantic.Equal(wanted.Status, crd.Status) {
			continue
		}
		err := c.update(ctx, crd.Name, func(now *apiextensionsv1.CustomResourceDefinition) { custom.ReconcileStatus(now, all) })
		if err != nil {
			failed = append(failed, err)
		}
	}
	return errors.Join(failed...)
}

// update changes the status of a CRD, if it still exists.
func (c *Controller) update(ctx context.Context, name string, change func(*apiextensionsv1.CustomResourceDefinition)) error {
	t := write.Target{Resource: c.resource, Subresource: "status", Name: name, Manager: "kube-apiserver", Warn: func(string) {}}
	_, _, err := c.Writer.Update(ctx, t, func(old registry.Object) (registry.Object, error) {
		if old == nil {
			return nil, apierrors.NewNotFound(schema.GroupResource{Group: c.resource.Group, Resource: c.resource.Name}, name)
		}
		crd := old.DeepCopyObject().(*apiextensionsv1.CustomResourceDefinition)
		change(crd)
		return crd, nil
	})
	if apierrors.IsNotFound(err) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("update the status of the CRD %s: %w", name, err)
	}
	return nil
}

// stored returns the resource of a CRD's storage version, or nil if the CRD was never established.
func (c *Controller) stored(uid types.UID) *registry.Resource {
	c.mu.Lock()
	defer c.mu.Unlock()
	if e := c.entries[uid]; e != nil {
		return e.Stored
	}
	return nil
}

// deleted returns the terminating CRDs whose custom resources must be deleted.
func (c *Controller) deleted() []*apiextensionsv1.CustomResourceDefinition {
	s, err := c.snapshot()
	if err != nil {
		return nil // watch logs it
	}
	return slices.DeleteFunc(s.crds, func(crd *apiextensionsv1.CustomResourceDefinition) bool {
		return crd.DeletionTimestamp == nil || !slices.Contains(crd.Finalizers, apiextensionsv1.CustomResourceCleanupFinalizer)
	})
}
