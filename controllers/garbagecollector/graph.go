// Package garbagecollector deletes objects whose owners no longer exist (background deletion), and
// implements the Foreground and Orphan propagation policies.
//
// It watches the metadata of all resources and keeps a graph of owner references. A change queues
// the objects that it may affect, and judge decides what to do with each. The graph may be stale,
// so before it deletes an object the controller reads that object, and each owner that appears to
// be missing, from the API server. Before it completes an orphaning deletion, it lists the owner's
// dependents from the API server too.
package garbagecollector

import (
	"maps"
	"slices"
	"sync"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
)

// object is what the graph keeps of each object.
type object struct {
	resource        schema.GroupVersionResource
	namespace, name string
	uid             types.UID
	owners          []metav1.OwnerReference
	deletion        deletion
}

// deletion is the state of an object's deletion, as far as it affects the dependents.
type deletion int

const (
	none       deletion = iota
	ending              // it is being deleted, and its dependents follow when it is gone
	foreground          // its dependents are deleted first
	orphaning           // its dependents lose their reference to it first
)

// mayOwn reports whether a reference from dependent to o is valid. None may cross namespaces.
func (o *object) mayOwn(dependent *object) bool {
	return o.namespace == "" || o.namespace == dependent.namespace
}

func describe(resource schema.GroupVersionResource, o metav1.Object) *object {
	d := none
	if o.GetDeletionTimestamp() != nil {
		switch {
		case slices.Contains(o.GetFinalizers(), metav1.FinalizerOrphanDependents):
			d = orphaning
		case slices.Contains(o.GetFinalizers(), metav1.FinalizerDeleteDependents):
			d = foreground
		default:
			d = ending
		}
	}
	return &object{resource: resource, namespace: o.GetNamespace(), name: o.GetName(), uid: o.GetUID(), owners: o.GetOwnerReferences(), deletion: d}
}

// graph holds all objects and, for each UID in an owner reference, the dependents, even if the
// owner itself is unknown.
type graph struct {
	mu         sync.Mutex
	objects    map[types.UID]*object
	dependents map[types.UID]map[types.UID]struct{}
}

func newGraph() *graph {
	return &graph{objects: map[types.UID]*object{}, dependents: map[types.UID]map[types.UID]struct{}{}}
}

// put records a new or changed object and returns the objects that it affects.
func (g *graph) put(o *object) (affected []types.UID) {
	g.mu.Lock()
	defer g.mu.Unlock()
	old := g.objects[o.uid]
	if old == nil {
		old = &object{}
	}
	g.objects[o.uid] = o
	missing := false
	for _, ref := range o.owners {
		if g.dependents[ref.UID] == nil {
			g.dependents[ref.UID] = map[types.UID]struct{}{}
		}
		g.dependents[ref.UID][o.uid] = struct{}{}
		owner := g.objects[ref.UID]
		missing = missing || owner == nil || owner.deletion == foreground || !owner.mayOwn(o)
	}
	if missing {
		affected = append(affected, o.uid)
	}
	for _, ref := range old.owners {
		if !names(o.owners, ref.UID) {
			g.unlink(ref.UID, o.uid)
		}
		// The owner may have waited for this reference to go, or to stop blocking.
		if owner := g.objects[ref.UID]; owner != nil && owner.deletion == foreground {
			affected = append(affected, ref.UID)
		}
	}
	if o.deletion != old.deletion && (o.deletion == foreground || o.deletion == orphaning) {
		affected = append(affected, o.uid)
	}
	if o.deletion != old.deletion && o.deletion == foreground {
		affected = slices.AppendSeq(affected, maps.Keys(g.dependents[o.uid]))
	}
	return affected
}

// remove deletes an object and returns the objects that this affects: its dependents, and owners
// that waited for it.
func (g *graph) remove(uid types.UID) (affected []types.UID) {
	g.mu.Lock()
	defer g.mu.Unlock()
	o := g.objects[uid]
	if o == nil {
		return nil
	}
	delete(g.objects, uid)
	for _, ref := range o.owners {
		g.unlink(ref.UID, uid)
		if owner := g.objects[ref.UID]; owner != nil && owner.deletion == foreground {
			affected = append(affected, ref.UID)
		}
	}
	return slices.AppendSeq(affected, maps.Keys(g.dependents[uid]))
}

func (g *graph) unlink(owner, dependent types.UID) {
	delete(g.dependents[owner], dependent)
	if len(g.dependents[owner]) == 0 {
		delete(g.dependents, owner)
	}
}

func names(refs []metav1.OwnerReference, uid types.UID) bool {
	return slices.ContainsFunc(refs, func(ref metav1.OwnerReference) bool { return ref.UID == uid })
}

// get returns an object, or nil. The result is immutable.
func (g *graph) get(uid types.UID) *object {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.objects[uid]
}

// owned returns the dependents of owner.
func (g *graph) owned(owner *object) []*object {
	g.mu.Lock()
	defer g.mu.Unlock()
	owned := make([]*object, 0, len(g.dependents[owner.uid]))
	for uid := range g.dependents[owner.uid] {
		if dependent := g.objects[uid]; owner.mayOwn(dependent) {
			owned = append(owned, dependent)
		}
	}
	return owned
}

// of returns all objects of a resource.
func (g *graph) of(resource schema.GroupVersionResource) (all []types.UID) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for uid, o := range g.objects {
		if o.resource == resource {
			all = append(all, uid)
		}
	}
	return all
}
