package binder

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	"k8s.io/apimachinery/pkg/runtime"
	storagelisters "k8s.io/client-go/listers/storage/v1"
	"k8s.io/client-go/tools/cache"
	volumes "k8s.io/component-helpers/storage/volume"

	"github.com/xebec-io/xebec/controllers/reconcile"
	"github.com/xebec-io/xebec/internal/apis/federationapi"
	"github.com/xebec-io/xebec/internal/kube/consumers"
	"github.com/xebec-io/xebec/internal/kube/informer"
)

const (
	workers = 16 // they mostly wait for commits, which the store batches
	// requestTimeout limits all requests of one reconciliation together.
	requestTimeout = time.Minute
	// offerAfter is how long after a failed binding its volume is offered to other claims.
	offerAfter = time.Second
	// remindAfter is how often the event of a pending claim is repeated, since events expire.
	remindAfter = 5 * time.Minute
	// slowScheduling is how long a claim waits for its pod to be scheduled before an event says so.
	slowScheduling = 15 * time.Second
)

// key names a claim, or a volume if it has no namespace.
type key = cache.ObjectName

// Controller binds claims and volumes.
type Controller struct {
	reconcile.Config
	loop      *reconcile.Loop[key]
	claims    cache.Indexer
	volumes   cache.Indexer
	classes   storagelisters.StorageClassLister
	consumers consumers.Index

	// mu is held from listing the free volumes until the chosen one is in taken.
	mu sync.Mutex
	// taken holds the cached versions of the volumes that were chosen for a claim and still look
	// free. It only saves conflicts: without it, all workers would choose the same volume.
	taken map[*corev1.PersistentVolume]bool
}

// New registers the controller with the informers.
func New(cfg reconcile.Config) (*Controller, error) {
	core, classes := cfg.Informers.Core().V1(), cfg.Informers.Storage().V1().StorageClasses()
	claims, volumes := core.PersistentVolumeClaims().Informer(), core.PersistentVolumes().Informer()
	index, err := consumers.NewIndex(core.Pods().Informer())
	if err := errors.Join(err, informer.AddIndex(claims, indexName, claimKeys), informer.AddIndex(volumes, indexName, volumeKeys)); err != nil {
		return nil, err
	}
	c := &Controller{
		Config: cfg, claims: claims.GetIndexer(), volumes: volumes.GetIndexer(), classes: classes.Lister(), consumers: index,
		taken: map[*corev1.PersistentVolume]bool{},
	}
	c.loop = reconcile.NewLoop(cfg, "persistentvolume-binder", workers, c.reconcile)
	return c, errors.Join(
		reconcile.Watch(c.loop, claims, c.claimChanged),
		reconcile.Watch(c.loop, volumes, c.volumeChanged),
		reconcile.Watch(c.loop, classes.Informer(), func(old, new *storagev1.StorageClass) {
			c.enqueue(c.claims, inClass(cmp.Or(new, old).Name))
			c.enqueue(c.claims, inClass("")) // it may be the default
		}),
		reconcile.Watch(c.loop, core.Pods().Informer(), func(old, new *corev1.Pod) {
			if old == nil && new.Spec.NodeName == "" {
				for _, name := range consumers.Claims(new) {
					c.loop.AddAfter(cache.NewObjectName(new.Namespace, name), slowScheduling)
				}
			}
		}),
	)
}

// Run works until ctx ends.
func (c *Controller) Run(ctx context.Context) error { return c.loop.Run(ctx) }

func (c *Controller) claimChanged(old, new *corev1.PersistentVolumeClaim) {
	name := cache.MetaObjectToName(cmp.Or(new, old))
	c.loop.Add(name)
	c.enqueue(c.volumes, refersTo(name))
}

func (c *Controller) volumeChanged(old, new *corev1.PersistentVolume) {
	c.mu.Lock()
	delete(c.taken, old)
	c.mu.Unlock()
	name := cache.MetaObjectToName(cmp.Or(new, old))
	c.loop.Add(name)
	c.enqueue(c.claims, refersTo(name))
	if new != nil && new.Spec.ClaimRef != nil && new.Spec.ClaimRef.Namespace != "" {
		c.loop.Add(claimOf(new))
	}
}

func (c *Controller) enqueue(from cache.Indexer, indexKey string) {
	keys, _ := from.IndexKeys(indexName, indexKey) // fails only for an unknown index
	for _, k := range keys {
		if name, err := cache.ParseObjectName(k); err == nil {
			c.loop.Add(name)
		}
	}
}

func (c *Controller) reconcile(ctx context.Context, k key) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	if claim := get[corev1.PersistentVolumeClaim](c.claims, k); claim != nil {
		if federationapi.IsTemplate(claim) {
			return nil
		}
		return c.reconcileClaim(ctx, claim)
	}
	if volume := get[corev1.PersistentVolume](c.volumes, k); volume != nil {
		return c.reconcileVolume(ctx, volume)
	}
	return nil
}

func (c *Controller) record(obj runtime.Object, e event) {
	if e != (event{}) {
		c.Recorder.Event(obj, e.kind, e.reason, e.message)
	}
}

// One index on each cache finds the claims and volumes that refer to a counterpart by its key, and
// the others by their class.
const indexName = "binder"

func refersTo(counterpart key) string { return "refers to " + counterpart.String() }

func inClass(class string) string { return "in class " + class }

func claimKeys(claim *corev1.PersistentVolumeClaim) []string {
	if claim.Spec.VolumeName != "" {
		return []string{refersTo(key{Name: claim.Spec.VolumeName})}
	}
	return []string{inClass(volumes.GetPersistentVolumeClaimClass(claim))}
}

func volumeKeys(volume *corev1.PersistentVolume) []string {
	if volume.Spec.ClaimRef != nil {
		return []string{refersTo(claimOf(volume))}
	}
	return []string{inClass(volumes.GetPersistentVolumeClass(volume))}
}

func claimOf(volume *corev1.PersistentVolume) key {
	return cache.NewObjectName(volume.Spec.ClaimRef.Namespace, volume.Spec.ClaimRef.Name)
}

// get returns an object from a cache, or nil.
func get[T any](from cache.Indexer, k key) *T {
	obj, _, _ := from.GetByKey(k.String()) // a cache does not fail
	found, _ := obj.(*T)
	return found
}

func (c *Controller) listVolumes(indexKey string) []*corev1.PersistentVolume {
	return informer.ByIndex[corev1.PersistentVolume](c.volumes, indexName, indexKey)
}
