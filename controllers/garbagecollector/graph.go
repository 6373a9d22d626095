// Package garbagecollector deletes objects whose owners no longer exist (background deletion), and
// implements the Foreground and Orphan propagation policies.
//
// It watches the metadata of all resources and keeps a graph of owner references. A change queues
// the objects that it may affect, and judge decides what to do with each. The graph may be stale,
// so before it deletes an object the controller reads that object, and each owner that appears to
// be missing, from the API server.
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

// deletion is how far an object is on its way out, as far as that concerns its dependents.
type deletion int

const (
	none       deletion = iota
	ending              // it is being deleted, and its dependents follow when it is gone
	foreground          // its dependents go first
	orphaning           // its dependents lose their reference to it first
)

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

// graph knows all objects and, for each UID that is named as an owner, the objects that name it: also when the owner is not known (yet).
type graph struct {
	mu         sync.Mutex
	objects    map[types.UID]*object
	dependents map[types.UID]map[types.UID]struct{}
}

func newGraph() *graph {
	return &graph{objects: map[types.UID]*object{}, dependents: map[types.UID]map[types.UID]struct{}{}}
}

// put takes in an object that is new or changed, and returns the objects that should be judged because of it.
func (g *graph) put(o *object) (concerned []types.UID) {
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
		missing = missing || owner == nil || owner.deletion == foreground
	}
	if missing {
		concerned = append(concerned, o.uid)
	}
	for _, ref := range old.owners {
		if !names(o.owners, ref.UID) {
			g.unlink(ref.UID, o.uid)
		}
		// The owner may have waited for this reference to go, or to stop blocking.
		if owner := g.objects[ref.UID]; owner != nil && owner.deletion == foreground {
			concerned = append(concerned, ref.UID)
		}
	}
	if o.deletion != old.deletion && (o.deletion == foreground || o.deletion == orphaning) {
		concerned = append(concerned, o.uid)
	}
	if o.deletion != old.deletion && o.deletion == foreground {
		concerned = slices.AppendSeq(concerned, maps.Keys(g.dependents[o.uid]))
	}
	return concerned
}

// remove takes in that an object is gone, and returns the objects that should be judged because of it: those it owned, and owners that waited for it.
func (g *graph) remove(uid types.UID) (concerned []types.UID) {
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
			concerned = append(concerned, ref.UID)
		}
	}
	return slices.AppendSeq(concerned, maps.Keys(g.dependents[uid]))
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

// get returns what is known of an object, or nil. It is never changed afterwards.
func (g *graph) get(uid types.UID) *object {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.objects[uid]
}

// owned returns the objects that name uid as an owner.
func (g *graph) owned(uid types.UID) []*object {
	g.mu.Lock()
	defer g.mu.Unlock()
	owned := make([]*object, 0, len(g.dependents[uid]))
	for dependent := range g.dependents[uid] {
		owned = append(owned, g.objects[dependent])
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
