package garbagecollector

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/metadata"
	"k8s.io/client-go/tools/pager"
	"k8s.io/utils/lru"
	"k8s.io/utils/ptr"

	"github.com/xebec-io/xebec/controllers/owner"
	"github.com/xebec-io/xebec/controllers/reconcile"
	"github.com/xebec-io/xebec/controllers/resource"
	"github.com/xebec-io/xebec/internal/component"
	"github.com/xebec-io/xebec/internal/kube/notfound"
)

const (
	workers = 10
	// startup limits the wait for a complete graph. An incomplete one is safe, but causes more
	// requests for owners.
	startup = 30 * time.Second
	// recheck is the requeue delay for an object whose owner is missing from the graph.
	recheck = 30 * time.Second
	// absentCacheSize is how many absent owners are remembered. UIDs are never reused.
	absentCacheSize = 4096
)

// Controller keeps the graph up to date and carries out the verdicts of judge.
type Controller struct {
	reconcile.Config
	objects  metadata.Interface
	loop     *reconcile.Loop[types.UID]
	graph    *graph
	monitors *monitors
	// absent remembers owners that do not exist. The keys are of type ownerLookup.
	absent *lru.Cache
}

// ownerLookup is where an owner was looked for. Its absence there implies nothing about references
// with the same UID in other namespaces, or with other names. If a monitor saw the owner's
// deletion, resource and name are empty: its resource may be gone too by now.
type ownerLookup struct {
	resource        schema.GroupVersionResource
	namespace, name string
	uid             types.UID
}

// New builds the controller. It accesses all resources through objects, except that it watches some
// through cfg.Informers if that is set.
func New(cfg reconcile.Config, objects metadata.Interface) (*Controller, error) {
	c := &Controller{Config: cfg, objects: objects, graph: newGraph(), absent: lru.New(absentCacheSize)}
	c.loop = reconcile.NewLoop(cfg, "garbagecollector", workers, c.reconcile)
	c.monitors = &monitors{
		server:  cfg.Client.Discovery(),
		objects: objects,
		running: map[schema.GroupVersionResource]*monitor{},
		kinds:   map[schema.GroupVersionKind]resource.Resource{},
		changed: func(r schema.GroupVersionResource, old, new *metav1.PartialObjectMetadata) {
			if new != nil {
				c.enqueue(c.graph.put(describe(r, new)))
				return
			}
			if len(c.graph.owned(describe(r, old))) > 0 {
				c.absent.Add(ownerLookup{namespace: old.Namespace, uid: old.UID}, nil)
			}
			c.enqueue(c.graph.remove(old.UID))
		},
		dropped: func(r schema.GroupVersionResource) {
			for _, uid := range c.graph.of(r) {
				c.enqueue(c.graph.remove(uid))
			}
		},
	}
	if cfg.Informers != nil {
		c.monitors.shared = sharedWatches(cfg.Informers)
	}
	return c, nil
}

func (c *Controller) enqueue(uids []types.UID) {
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
			c.Logger.Warn("garbage collector failed to discover some resources", "err", err)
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
	if o.deletion == foreground || o.deletion == orphaning {
		if waits, err := c.awaitsMembers(ctx, o); waits {
			return err
		}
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
		return owner == nil || owner.deletion == foreground || !owner.mayOwn(o)
	}) {
		return nil // all owners exist
	}
	return c.collect(ctx, o)
}

// finishForeground removes the finalizer from an owner once no dependent blocks it. The dependents
// were queued when the deletion began.
func (c *Controller) finishForeground(ctx context.Context, o *object) error {
	if blocked(o.uid, c.graph.owned(o)) {
		return nil
	}
	unseen, err := c.listDependents(ctx, o, c.monitors.covers)
	if err != nil {
		return err
	}
	if blocked(o.uid, unseen) {
		c.loop.AddAfter(o.uid, recheck)
		return nil
	}
	return c.finalize(ctx, o, metav1.FinalizerDeleteDependents)
}

// listDependents lists the dependents of o from the server, in all resources that skip does not
// exclude. API groups that are unavailable are left out, so that they do not block every deletion.
func (c *Controller) listDependents(ctx context.Context, o *object, skip func(resource.Resource) bool) (dependents []*object, err error) {
	served, err := resource.Served(c.Client.Discovery())
	if len(served) == 0 {
		return nil, err
	}
	for _, r := range served {
		if !collectable(r) || o.namespace != "" && !r.Namespaced || skip(r) {
			continue
		}
		api := c.objects.Resource(r.GroupVersionResource).Namespace(o.namespace)
		list := pager.New(func(ctx context.Context, options metav1.ListOptions) (runtime.Object, error) {
			return api.List(ctx, options)
		})
		err := list.EachListItem(ctx, metav1.ListOptions{}, func(item runtime.Object) error {
			if item := item.(*metav1.PartialObjectMetadata); names(item.OwnerReferences, o.uid) {
				dependents = append(dependents, describe(r.GroupVersionResource, item))
			}
			return nil
		})
		if err != nil {
			return nil, fmt.Errorf("list %s for dependents of %s: %w", r.GroupResource(), o, err)
		}
	}
	return dependents, nil
}

// orphan removes the references to o from its dependents, and then the finalizer from o. The graph
// is not enough here: a dependent that it does not show yet would be deleted after o.
func (c *Controller) orphan(ctx context.Context, o *object) error {
	listed, err := c.listDependents(ctx, o, func(resource.Resource) bool { return false })
	if err != nil {
		return err
	}
	dependents := map[types.UID]*object{}
	for _, dependent := range append(c.graph.owned(o), listed...) {
		dependents[dependent.uid] = dependent
	}
	var failures []error
	for _, dependent := range dependents {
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

// collect handles an object whose owners may be gone, based on its live state.
func (c *Controller) collect(ctx context.Context, o *object) error {
	live, err := c.live(ctx, o)
	if err != nil || live == nil || live.DeletionTimestamp != nil {
		return err
	}
	states := map[types.UID]ownerState{}
	for _, ref := range live.OwnerReferences {
		if states[ref.UID], err = c.ownerState(ctx, o, ref); err != nil {
			return fmt.Errorf("look up %s %s, an owner of %s: %w", ref.Kind, ref.Name, o, err)
		}
	}
	v := judge(live.OwnerReferences, live.Finalizers, func(uid types.UID) ownerState { return states[uid] }, c.graph.owned(o))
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
		live, err = c.objects.Resource(o.resource).Namespace(o.namespace).Patch(ctx, o.name, types.MergePatchType, owner.Patch(live, refs), metav1.PatchOptions{})
		if apierrors.IsNotFound(err) {
			return nil
		} else if err != nil {
			return fmt.Errorf("unblock the owners of %s: %w", o, err)
		}
	}
	// The object may be replaced, released or adopted meanwhile.
	preconditions := &metav1.Preconditions{UID: &live.UID, ResourceVersion: &live.ResourceVersion}
	err = c.objects.Resource(o.resource).Namespace(o.namespace).Delete(ctx, o.name, metav1.DeleteOptions{Preconditions: preconditions, PropagationPolicy: &v.policy})
	if err != nil && !apierrors.IsNotFound(err) {
		return fmt.Errorf("delete %s: %w", o, err)
	}
	c.Logger.Debug("garbage collector deleted an object whose owners are gone", "object", o.String(), "propagation", v.policy)
	return nil
}

// live reads o from the server. It returns nil if o is gone.
func (c *Controller) live(ctx context.Context, o *object) (*metav1.PartialObjectMetadata, error) {
	live, err := c.objects.Resource(o.resource).Namespace(o.namespace).Get(ctx, o.name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) || err == nil && live.UID != o.uid {
		return nil, nil
	}
	return live, err
}

// ownerState looks up an owner of o: in the graph if it is there, and otherwise on the server.
func (c *Controller) ownerState(ctx context.Context, o *object, ref metav1.OwnerReference) (ownerState, error) {
	switch known := c.graph.get(ref.UID); {
	case known == nil:
	case !known.mayOwn(o):
		c.warnInvalidNamespace(o, ref)
	case known.deletion == foreground:
		return waiting, nil
	default:
		return solid, nil
	}
	for _, namespace := range []string{o.namespace, ""} {
		if _, deleted := c.absent.Get(ownerLookup{namespace: namespace, uid: ref.UID}); deleted {
			return gone, nil
		}
	}
	r, err := c.monitors.find(ref.APIVersion, ref.Kind)
	if err != nil {
		return solid, err
	}
	lookup := ownerLookup{resource: r.GroupVersionResource, name: ref.Name, uid: ref.UID}
	if r.Namespaced {
		if lookup.namespace = o.namespace; o.namespace == "" {
			return solid, nil // the reference is invalid, and Kubernetes never collects such an object
		}
	}
	if _, absent := c.absent.Get(lookup); absent {
		return gone, nil
	}
	found, err := c.objects.Resource(lookup.resource).Namespace(lookup.namespace).Get(ctx, ref.Name, metav1.GetOptions{})
	switch {
	case notfound.Object(err) || err == nil && found.UID != ref.UID:
		c.absent.Add(lookup, nil)
		return gone, nil
	case err != nil:
		return solid, err
	}
	// If the owner is deleted before the graph shows it, no event will queue o.
	c.loop.AddAfter(o.uid, recheck)
	return solid, nil
}

func (c *Controller) warnInvalidNamespace(o *object, ref metav1.OwnerReference) {
	subject := &corev1.ObjectReference{
		APIVersion: o.resource.GroupVersion().String(), Kind: c.monitors.kindOf(o.resource), Namespace: o.namespace, Name: o.name, UID: o.uid,
	}
	c.Recorder.Eventf(subject, corev1.EventTypeWarning, "OwnerRefInvalidNamespace",
		"Owner %s %s is in another namespace than %q, which makes the reference invalid", ref.Kind, ref.Name, o.namespace)
}

func (c *Controller) patch(ctx context.Context, o *object, patch []byte) error {
	_, err := c.objects.Resource(o.resource).Namespace(o.namespace).Patch(ctx, o.name, types.MergePatchType, patch, metav1.PatchOptions{})
	if err != nil && !apierrors.IsNotFound(err) {
		return fmt.Errorf("patch %s: %w", o, err)
	}
	return nil
}

// finalize removes a finalizer from o.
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

// String names the object in logs and errors.
func (o *object) String() string {
	if o.namespace == "" {
		return fmt.Sprintf("%s %s", o.resource.GroupResource(), o.name)
	}
	return fmt.Sprintf("%s %s/%s", o.resource.GroupResource(), o.namespace, o.name)
}
