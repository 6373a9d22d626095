package snapshot

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	snapshotv1 "github.com/kubernetes-csi/external-snapshotter/client/v8/apis/volumesnapshot/v1"
	snapshotclient "github.com/kubernetes-csi/external-snapshotter/client/v8/clientset/versioned/typed/volumesnapshot/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/tools/cache"

	"github.com/xebec-io/xebec/controllers/reconcile"
	"github.com/xebec-io/xebec/internal/kube/informer"
)

const (
	workers = 4
	// recheck is how often an object that waits for another is checked without an event. After a
	// relist, the cache may never show the other one.
	recheck = time.Minute
	// byClaim indexes snapshots by the namespace and name of their source claim.
	byClaim = "claim"
)

// key names a snapshot, or a claim whose finalizer may have to be removed.
type key struct {
	claim           bool
	namespace, name string
}

type controller struct {
	reconcile.Config
	client *snapshotclient.SnapshotV1Client
	loop   *reconcile.Loop[key]

	snapshots, contents, classes cache.SharedIndexInformer // its own
	claims, volumes              cache.SharedIndexInformer // shared
}

func newController(cfg reconcile.Config, client *snapshotclient.SnapshotV1Client) (*controller, error) {
	var errs []error
	newInformer := func(resource string, example runtime.Object, indexers cache.Indexers) cache.SharedIndexInformer {
		i := cache.NewSharedIndexInformer(cache.NewListWatchFromClient(client.RESTClient(), resource, "", fields.Everything()), example, 0, indexers)
		errs = append(errs, i.SetTransform(informer.Trim), i.SetWatchErrorHandlerWithContext(func(ctx context.Context, r *cache.Reflector, err error) {
			if !apierrors.IsNotFound(err) { // the CRD is not served yet, or was deleted
				cache.DefaultWatchErrorHandler(ctx, r, err)
			}
		}))
		return i
	}
	c := &controller{
		Config: cfg, client: client,
		snapshots: newInformer(snapshotsResource, &snapshotv1.VolumeSnapshot{}, cache.Indexers{byClaim: func(obj any) ([]string, error) {
			snapshot := obj.(*snapshotv1.VolumeSnapshot)
			return []string{snapshot.Namespace + "/" + sourceClaim(snapshot)}, nil
		}}),
		contents: newInformer(contentsResource, &snapshotv1.VolumeSnapshotContent{}, nil),
		classes:  newInformer(classesResource, &snapshotv1.VolumeSnapshotClass{}, nil),
		claims:   cfg.Informers.Core().V1().PersistentVolumeClaims().Informer(),
		volumes:  cfg.Informers.Core().V1().PersistentVolumes().Informer(),
	}
	c.loop = reconcile.NewLoop(cfg, "snapshot", workers, func(ctx context.Context, k key) error {
		if k.claim {
			return c.releaseClaim(ctx, k)
		}
		return c.reconcileSnapshot(ctx, k)
	})
	return c, errors.Join(append(errs, c.watch())...)
}

func (c *controller) watch() error {
	return errors.Join(
		reconcile.Watch(c.loop, c.snapshots, func(old, new *snapshotv1.VolumeSnapshot) {
			snapshot := cmp.Or(new, old)
			c.loop.Add(key{namespace: snapshot.Namespace, name: snapshot.Name})
			c.loop.Add(key{claim: true, namespace: snapshot.Namespace, name: sourceClaim(snapshot)})
		}),
		reconcile.Watch(c.loop, c.contents, func(old, new *snapshotv1.VolumeSnapshotContent) {
			ref := cmp.Or(new, old).Spec.VolumeSnapshotRef
			c.loop.Add(key{namespace: ref.Namespace, name: ref.Name})
		}),
		reconcile.Watch(c.loop, c.classes, func(_, _ *snapshotv1.VolumeSnapshotClass) {
			c.enqueueUnready(informer.List[snapshotv1.VolumeSnapshot](c.snapshots))
		}),
		reconcile.Watch(c.loop, c.claims, func(old, new *corev1.PersistentVolumeClaim) {
			claim := cmp.Or(old, new)
			c.loop.Add(key{claim: true, namespace: claim.Namespace, name: claim.Name})
			c.enqueueUnready(c.snapshotsOf(claim.Namespace, claim.Name))
			if name := restoredSnapshot(claim); name != "" {
				c.loop.Add(key{namespace: claim.Namespace, name: name})
			}
		}),
		reconcile.Watch(c.loop, c.volumes, func(old, new *corev1.PersistentVolume) {
			if ref := cmp.Or(new, old).Spec.ClaimRef; ref != nil {
				c.enqueueUnready(c.snapshotsOf(ref.Namespace, ref.Name))
			}
		}),
	)
}

func (c *controller) snapshotsOf(namespace, claim string) []*snapshotv1.VolumeSnapshot {
	return informer.ByIndex[snapshotv1.VolumeSnapshot](c.snapshots.GetIndexer(), byClaim, namespace+"/"+claim)
}

func (c *controller) enqueueUnready(snapshots []*snapshotv1.VolumeSnapshot) {
	for _, snapshot := range snapshots {
		if !ready(snapshot) {
			c.loop.Add(key{namespace: snapshot.Namespace, name: snapshot.Name})
		}
	}
}

func (c *controller) run(ctx context.Context) error {
	ctx, stop := context.WithCancel(ctx)
	var informers sync.WaitGroup
	defer informers.Wait()
	defer stop()
	for _, i := range []cache.SharedIndexInformer{c.snapshots, c.contents, c.classes} {
		informers.Go(func() { i.RunWithContext(ctx) })
	}
	return c.loop.Run(ctx)
}

// reconcileSnapshot uses the caches only to see that there is work. Each step is planned again from
// the server's objects: a stale cache could leak a content, or delete one that a claim restores.
func (c *controller) reconcileSnapshot(ctx context.Context, k key) error {
	s := c.cachedState(k)
	if s.snapshot == nil {
		return nil
	}
	if !ready(s.snapshot) || s.snapshot.DeletionTimestamp != nil {
		c.loop.AddAfter(k, recheck)
	}
	if plan(s, time.Now()) == nil {
		return nil
	}
	s, err := c.liveState(ctx, k)
	if err != nil || s.snapshot == nil {
		return err
	}
	next := plan(s, time.Now())
	if next == nil {
		return reconcile.ErrStale
	}
	if err := c.apply(ctx, next); err != nil {
		if apierrors.IsInvalid(err) || apierrors.IsForbidden(err) {
			c.Recorder.Event(reference(s.snapshot), corev1.EventTypeWarning, "SnapshotUpdateRejected", err.Error())
		}
		return err
	}
	for _, e := range next.events {
		c.Recorder.Event(reference(s.snapshot), e.kind, e.reason, e.message)
	}
	return nil
}

func (c *controller) apply(ctx context.Context, s *step) (err error) {
	switch {
	case s.updateSnapshot != nil:
		_, err = c.client.VolumeSnapshots(s.updateSnapshot.Namespace).Update(ctx, s.updateSnapshot, metav1.UpdateOptions{})
	case s.updateStatus != nil:
		_, err = c.client.VolumeSnapshots(s.updateStatus.Namespace).UpdateStatus(ctx, s.updateStatus, metav1.UpdateOptions{})
	case s.updateClaim != nil:
		_, err = c.Client.CoreV1().PersistentVolumeClaims(s.updateClaim.Namespace).Update(ctx, s.updateClaim, metav1.UpdateOptions{})
	case s.createContent != nil:
		_, err = c.client.VolumeSnapshotContents().Create(ctx, s.createContent, metav1.CreateOptions{})
	case s.updateContent != nil:
		_, err = c.client.VolumeSnapshotContents().Update(ctx, s.updateContent, metav1.UpdateOptions{})
	case s.deleteContent != nil:
		// The resourceVersion protects a content whose policy has just been changed to Retain.
		unchanged := &metav1.Preconditions{UID: &s.deleteContent.UID, ResourceVersion: &s.deleteContent.ResourceVersion}
		err = c.client.VolumeSnapshotContents().Delete(ctx, s.deleteContent.Name, metav1.DeleteOptions{Preconditions: unchanged})
	}
	return err
}

// releaseClaim removes the finalizer from a claim that no snapshot reads any more.
func (c *controller) releaseClaim(ctx context.Context, k key) error {
	claim := lookup[corev1.PersistentVolumeClaim](c.claims, k.namespace, k.name)
	if claim == nil || !slices.Contains(claim.Finalizers, claimFinalizer) {
		return nil
	}
	c.loop.AddAfter(k, recheck)
	if slices.ContainsFunc(c.snapshotsOf(k.namespace, k.name), readsClaim) {
		return nil
	}
	live, err := c.client.VolumeSnapshots(k.namespace).List(ctx, metav1.ListOptions{})
	if err != nil && !apierrors.IsNotFound(err) {
		return fmt.Errorf("list snapshots: %w", err)
	}
	if err == nil && slices.ContainsFunc(live.Items, func(s snapshotv1.VolumeSnapshot) bool { return sourceClaim(&s) == k.name && readsClaim(&s) }) {
		return nil
	}
	_, err = c.Client.CoreV1().PersistentVolumeClaims(k.namespace).Update(ctx, withoutFinalizers(claim, claimFinalizer), metav1.UpdateOptions{})
	if err != nil && !apierrors.IsNotFound(err) {
		return fmt.Errorf("remove the claim's finalizer: %w", err)
	}
	return nil
}
