package garbagecollector

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/metadata"
	"k8s.io/utils/ptr"

	"github.com/xebec-io/xebec/controllers/owner"
	"github.com/xebec-io/xebec/controllers/reconcile"
	"github.com/xebec-io/xebec/controllers/resource"
	"github.com/xebec-io/xebec/internal/component"
)

const (
	workers = 10
	// How long deletions wait at the start for the graph to be complete. It need not be, since the server is asked before each, but then there are fewer questions.
	startup = 30 * time.Second
	// How soon an object is judged again whose owner exists but is not in the graph.
	recheck = 30 * time.Second
	// How many owners are remembered to be gone. UIDs are never used again.
	remembered = 4096
)

// Controller is the shell around graph and judge.
type Controller struct {
	reconcile.Config
	objects  metadata.Interface
	loop     *reconcile.Loop[types.UID]
	graph    *graph
	monitors *monitors

	mu     sync.Mutex
	absent map[types.UID]struct{}
}

// New builds the controller. It reaches all kinds through objects.
func New(cfg reconcile.Config, objects metadata.Interface) (*Controller, error) {
	c := &Controller{Config: cfg, objects: objects, graph: newGraph(), absent: map[types.UID]struct{}{}}
	c.loop = reconcile.NewLoop(cfg, "garbagecollector", workers, c.reconcile)
	c.monitors = &monitors{
		server:  cfg.Client.Discovery(),
		objects: objects,
		running: map[schema.GroupVersionResource]*monitor{},
		kinds:   map[schema.GroupVersionKind]resource.Resource{},
		changed: func(r schema.GroupVersionResource, old, new *metav1.PartialObjectMetadata) {
			if old != nil && (new == nil || old.UID != new.UID) {
				c.judgeLater(c.graph.remove(old.UID))
			}
			if new != nil {
				c.judgeLater(c.graph.put(describe(r, new)))
			}
		},
		dropped: func(r schema.GroupVersionResource) {
			for _, uid := range c.graph.of(r) {
				c.judgeLater(c.graph.remove(uid))
			}
		},
	}
	return c, nil
}

func (c *Controller) judgeLater(uids []types.UID) {
	for _, uid := range uids {
		c.loop.Add(uid)
	}
}

// Run works until ctx ends.
func (c *Controller) Run(ctx context.Context) error {
	ctx, stop := context.WithCancel(ctx)
	defer c.monitors.all.Wait()
	defer stop()
	refresh := func() {
		if err := c.monitors.refresh(ctx); err != nil && ctx.Err() == nil {
			c.Logger.Warn("cannot see all kinds; their objects are not collected", "err", err)
		}
	}
	refresh()
	c.monitors.all.Go(func() {
		tick := time.NewTicker(rediscovery)
		defer tick.Stop()
		for {
			select {
			case <-ctx.Done():
				return
			case <-tick.C:
				component.Guard(ctx, refresh)
			}
		}
	})
	deadline := time.Now().Add(startup)
	c.loop.Await(func() bool { return c.monitors.synced() || time.Now().After(deadline) })
	return c.loop.Run(ctx)
}

func (c *Controller) reconcile(ctx context.Context, uid types.UID) error {
	o := c.graph.get(uid)
	if o == nil {
		return nil
	}
	switch o.deletion {
	case foreground:
		return c.finishForeground(ctx, o)
	case orphaning:
		return c.orphan(ctx, o)
	case ending:
		return nil
	}
	if !slices.ContainsFunc(o.owners, func(ref metav1.OwnerReference) bool {
		owner := c.graph.get(ref.UID)
		return owner == nil || owner.deletion == foreground
	}) {
		return nil // all owners are there
	}
	return c.collect(ctx, o)
}

// finishForeground lets an owner go once no dependent blocks it any more. The dependents were marked to be judged when the deletion began.
func (c *Controller) finishForeground(ctx context.Context, o *object) error {
	if blocked(o.uid, c.graph.owned(o.uid)) {
		return nil
	}
	return c.finalize(ctx, o, metav1.FinalizerDeleteDependents)
}

// orphan takes the reference to o off its dependents, and then lets o go.
func (c *Controller) orphan(ctx context.Context, o *object) error {
	if !c.monitors.synced() {
		return fmt.Errorf("orphan the dependents of %s: not all are known: %w", o, reconcile.ErrStale)
	}
	var failures []error
	for _, dependent := range c.graph.owned(o.uid) {
		live, err := c.live(ctx, dependent)
		if err == nil && live != nil && names(live.OwnerReferences, o.uid) {
			err = c.patch(ctx, dependent, owner.Patch(live, owner.Without(live.OwnerReferences, o.uid)))
		}
		if err != nil {
			failures = append(failures, fmt.Errorf("orphan %s: %w", dependent, err))
		}
	}
	if len(failures) > 0 {
		return errors.Join(failures...)
	}
	return c.finalize(ctx, o, metav1.FinalizerOrphanDependents)
}

// collect judges an object whose owners may be gone, on what the server says.
func (c *Controller) collect(ctx context.Context, o *object) error {
	live, err := c.live(ctx, o)
	if err != nil || live == nil || live.DeletionTimestamp != nil {
		return err
	}
	states := map[types.UID]ownerState{}
	for _, ref := range live.OwnerReferences {
		if states[ref.UID], err = c.ownerState(ctx, o, ref); err != nil {
			return fmt.Errorf("is %s %s, an owner of %s, gone? %w", ref.Kind, ref.Name, o, err)
		}
	}
	v := judge(live.OwnerReferences, live.Finalizers, func(uid types.UID) ownerState { return states[uid] }, c.graph.owned(o.uid))
	switch {
	case len(v.drop) > 0:
		refs := live.OwnerReferences
		for _, uid := range v.drop {
			refs = owner.Without(refs, uid)
		}
		return c.patch(ctx, o, owner.Patch(live, refs))
	case !v.remove:
		return nil
	case v.unblock:
		refs := slices.Clone(live.OwnerReferences)
		for i := range refs {
			refs[i].BlockOwnerDeletion = ptr.To(false)
		}
		if err := c.patch(ctx, o, owner.Patch(live, refs)); err != nil {
			return err
		}
		live.ResourceVersion = "" // it is another now, by our own hand
	}
	preconditions := &metav1.Preconditions{UID: &live.UID}
	if live.ResourceVersion != "" {
		preconditions.ResourceVersion = &live.ResourceVersion // whoever gave it a new owner in the meantime saved it
	}
	err = c.objects.Resource(o.resource).Namespace(o.namespace).Delete(ctx, o.name, metav1.DeleteOptions{Preconditions: preconditions, PropagationPolicy: &v.policy})
	if err != nil && !apierrors.IsNotFound(err) {
		return fmt.Errorf("delete %s: %w", o, err)
	}
	c.Logger.Debug("deleted an object whose owners are gone", "object", o.String(), "propagation", v.policy)
	return nil
}

// live asks the server for o; it returns nil when o is gone.
func (c *Controller) live(ctx context.Context, o *object) (*metav1.PartialObjectMetadata, error) {
	live, err := c.objects.Resource(o.resource).Namespace(o.namespace).Get(ctx, o.name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) || err == nil && live.UID != o.uid {
		return nil, nil
	}
	return live, err
}

// ownerState finds out about an owner of o: from the graph when it is there, else from the server.
func (c *Controller) ownerState(ctx context.Context, o *object, ref metav1.OwnerReference) (ownerState, error) {
	if known := c.graph.get(ref.UID); known != nil {
		if known.deletion == foreground {
			return waiting, nil
		}
		return solid, nil
	}
	c.mu.Lock()
	_, absent := c.absent[ref.UID]
	c.mu.Unlock()
	if absent {
		return gone, nil
	}
	r, err := c.monitors.find(ref.APIVersion, ref.Kind)
	if err != nil {
		return solid, err
	}
	namespace := ""
	if r.Namespaced {
		if namespace = o.namespace; namespace == "" {
			return solid, fmt.Errorf("an object without namespace cannot be owned by one in a namespace")
		}
	}
	live, err := c.objects.Resource(r.GroupVersionResource).Namespace(namespace).Get(ctx, ref.Name, metav1.GetOptions{})
	switch {
	case apierrors.IsNotFound(err) || err == nil && live.UID != ref.UID:
		c.mu.Lock()
		defer c.mu.Unlock()
		if len(c.absent) >= remembered {
			clear(c.absent)
		}
		c.absent[ref.UID] = struct{}{}
		return gone, nil
	case err != nil:
		return solid, err
	}
	// The graph does not have it yet. Should it go before the graph ever sees it, nobody would tell.
	c.loop.AddAfter(o.uid, recheck)
	return solid, nil
}

func (c *Controller) patch(ctx context.Context, o *object, patch []byte) error {
	_, err := c.objects.Resource(o.resource).Namespace(o.namespace).Patch(ctx, o.name, types.MergePatchType, patch, metav1.PatchOptions{})
	if err != nil && !apierrors.IsNotFound(err) {
		return fmt.Errorf("patch %s: %w", o, err)
	}
	return nil
}

// finalize takes a finalizer off o.
func (c *Controller) finalize(ctx context.Context, o *object, finalizer string) error {
	live, err := c.live(ctx, o)
	if err != nil || live == nil || !slices.Contains(live.Finalizers, finalizer) {
		return err
	}
	patch, err := json.Marshal(map[string]any{"metadata": map[string]any{
		"uid":             live.UID,
		"resourceVersion": live.ResourceVersion,
		"finalizers":      append([]string{}, slices.DeleteFunc(live.Finalizers, func(f string) bool { return f == finalizer })...),
	}})
	if err != nil {
		return err
	}
	return c.patch(ctx, o, patch)
}

// String names the object for people.
func (o *object) String() string {
	if o.namespace == "" {
		return fmt.Sprintf("%s %s", o.resource.GroupResource(), o.name)
	}
	return fmt.Sprintf("%s %s/%s", o.resource.GroupResource(), o.namespace, o.name)
}
