package snapshot

import (
	"context"
	"fmt"
	"slices"

	snapshotv1 "github.com/kubernetes-csi/external-snapshotter/client/v8/apis/volumesnapshot/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/client-go/tools/cache"
)

// cachedState reads the state of a snapshot from the caches. It leaves out the restoring claims,
// which change the next step but not whether there is one.
func (c *controller) cachedState(k key) (s state) {
	if s.snapshot = lookup[snapshotv1.VolumeSnapshot](c.snapshots, k.namespace, k.name); s.snapshot == nil {
		return s
	}
	s.content = lookup[snapshotv1.VolumeSnapshotContent](c.contents, "", contentName(s.snapshot))
	if s.claim = lookup[corev1.PersistentVolumeClaim](c.claims, k.namespace, sourceClaim(s.snapshot)); s.claim != nil {
		s.volume = lookup[corev1.PersistentVolume](c.volumes, "", s.claim.Spec.VolumeName)
	}
	for _, class := range c.classes.GetStore().List() {
		s.classes = append(s.classes, class.(*snapshotv1.VolumeSnapshotClass))
	}
	return s
}

// liveState reads the state of a snapshot from the server, as far as plan needs it.
func (c *controller) liveState(ctx context.Context, k key) (s state, err error) {
	if s.snapshot, err = get(ctx, c.client.VolumeSnapshots(k.namespace).Get, k.name); err != nil || s.snapshot == nil {
		return s, err
	}
	if s.content, err = get(ctx, c.client.VolumeSnapshotContents().Get, contentName(s.snapshot)); err != nil {
		return s, err
	}
	claims := c.Client.CoreV1().PersistentVolumeClaims(k.namespace)
	if s.snapshot.DeletionTimestamp != nil {
		list, err := claims.List(ctx, metav1.ListOptions{})
		if err != nil {
			return s, fmt.Errorf("list claims: %w", err)
		}
		for i := range list.Items {
			if restoredSnapshot(&list.Items[i]) == k.name {
				s.restoring = append(s.restoring, list.Items[i].Name)
			}
		}
		slices.Sort(s.restoring)
		return s, nil
	}
	if s.claim, err = get(ctx, claims.Get, sourceClaim(s.snapshot)); err != nil || s.claim == nil || s.content != nil {
		return s, err
	}
	if s.volume, err = get(ctx, c.Client.CoreV1().PersistentVolumes().Get, s.claim.Spec.VolumeName); err != nil {
		return s, err
	}
	classes, err := c.client.VolumeSnapshotClasses().List(ctx, metav1.ListOptions{})
	if err != nil {
		return s, fmt.Errorf("list snapshot classes: %w", err)
	}
	for i := range classes.Items {
		s.classes = append(s.classes, &classes.Items[i])
	}
	return s, nil
}

// lookup returns an object from a cache, or nil.
func lookup[T any](i cache.SharedInformer, namespace, name string) *T {
	obj, _, _ := i.GetStore().GetByKey(cache.NewObjectName(namespace, name).String()) // an informer's store never fails
	found, _ := obj.(*T)
	return found
}

// get returns an object from the server, or nil if there is none. Users write some of the names,
// and the client fails for one that no object can have.
func get[T any](ctx context.Context, call func(context.Context, string, metav1.GetOptions) (*T, error), name string) (*T, error) {
	if len(validation.IsDNS1123Subdomain(name)) > 0 {
		return nil, nil
	}
	obj, err := call(ctx, name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return nil, nil
	} else if err != nil {
		return nil, fmt.Errorf("get %T %s: %w", obj, name, err)
	}
	return obj, nil
}
