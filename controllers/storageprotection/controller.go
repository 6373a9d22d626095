package storageprotection

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/tools/cache"
	"k8s.io/utils/ptr"

	"github.com/xebec-io/xebec/api/protection"
	"github.com/xebec-io/xebec/controllers/pod"
	"github.com/xebec-io/xebec/controllers/reconcile"
	"github.com/xebec-io/xebec/internal/kube/consumers"
	"github.com/xebec-io/xebec/internal/kube/storageclass"
)

const workers = 4

// key names an object; the finalizer implies its kind.
type key struct{ finalizer, namespace, name string }

// Controller adds and removes the protection finalizers.
type Controller struct {
	reconcile.Config
	loop      *reconcile.Loop[key]
	caches    map[string]cache.SharedIndexInformer // by finalizer
	consumers consumers.Index
	live      livePods
}

// New registers the controller with the informers.
func New(cfg reconcile.Config) (*Controller, error) {
	core := cfg.Informers.Core().V1()
	index, err := consumers.NewIndex(core.Pods().Informer())
	if err != nil {
		return nil, err
	}
	c := &Controller{Config: cfg, consumers: index, caches: map[string]cache.SharedIndexInformer{
		protection.Claim:  core.PersistentVolumeClaims().Informer(),
		protection.Volume: core.PersistentVolumes().Informer(),
		protection.Class:  cfg.Informers.Storage().V1().VolumeAttributesClasses().Informer(),
	}}
	c.loop = reconcile.NewLoop(cfg, "storageprotection", workers, c.reconcile)
	return c, errors.Join(
		reconcile.Watch(c.loop, core.Pods().Informer(), func(old, new *corev1.Pod) {
			if p := cmp.Or(new, old); old == nil || new == nil || new.DeletionTimestamp != nil || pod.Terminal(new) {
				c.enqueue(protection.Claim, p.Namespace, consumers.Claims(p)...)
			}
		}),
		reconcile.Watch(c.loop, c.caches[protection.Claim], func(old, new *corev1.PersistentVolumeClaim) {
			claim := cmp.Or(old, new)
			c.enqueue(protection.Claim, claim.Namespace, claim.Name)
			c.enqueue(protection.Class, "", storageclass.AttributesClassesOf(claim)...)
		}),
		reconcile.Watch(c.loop, c.caches[protection.Volume], func(old, new *corev1.PersistentVolume) {
			volume := cmp.Or(old, new)
			c.enqueue(protection.Volume, "", volume.Name)
			if class := volume.Spec.VolumeAttributesClassName; class != nil {
				c.enqueue(protection.Class, "", *class)
			}
		}),
		reconcile.Watch(c.loop, c.caches[protection.Class], func(old, new *storagev1.VolumeAttributesClass) {
			c.enqueue(protection.Class, "", cmp.Or(old, new).Name)
		}),
	)
}

// Run works until ctx ends.
func (c *Controller) Run(ctx context.Context) error { return c.loop.Run(ctx) }

func (c *Controller) enqueue(finalizer, namespace string, names ...string) {
	for _, name := range names {
		c.loop.Add(key{finalizer, namespace, name})
	}
}

// recheck is how often storage in use is checked without an event. After a relist, the cache may
// never show its user.
const recheck = 5 * time.Minute

func (c *Controller) reconcile(ctx context.Context, k key) error {
	found, ok, err := c.caches[k.finalizer].GetStore().GetByKey(cache.NewObjectName(k.namespace, k.name).String())
	if err != nil || !ok {
		return err
	}
	obj := found.(metav1.Object)
	switch deleted, protected := obj.GetDeletionTimestamp() != nil, slices.Contains(obj.GetFinalizers(), k.finalizer); {
	case !deleted && !protected: // an update has dropped it, or admission is switched off
		return c.setFinalizers(ctx, k, obj, append(slices.Clip(obj.GetFinalizers()), k.finalizer))
	case !deleted:
		if claim, ok := obj.(*corev1.PersistentVolumeClaim); ok && claim.Status.Phase == corev1.ClaimBound {
			return c.reportUsage(ctx, claim)
		}
		return nil
	case !protected:
		return nil
	}
	used, err := c.used(ctx, obj)
	if err != nil {
		return fmt.Errorf("check whether it is in use: %w", err)
	}
	if used {
		c.loop.AddAfter(k, recheck)
		return nil
	}
	return c.setFinalizers(ctx, k, obj, slices.DeleteFunc(slices.Clone(obj.GetFinalizers()), func(f string) bool { return f == k.finalizer }))
}

// reportUsage updates the condition Unused. It trusts the cache, since a pod that is missing there
// queues the claim again when it appears.
func (c *Controller) reportUsage(ctx context.Context, claim *corev1.PersistentVolumeClaim) error {
	used := slices.ContainsFunc(c.consumers.Of(claim.Namespace, claim.Name), func(p *corev1.Pod) bool { return uses(p, claim) })
	of := func(c *corev1.PersistentVolumeClaim) *corev1.PersistentVolumeClaimStatus { return &c.Status }
	return reconcile.Report(ctx, claim, withUsage(claim, used, metav1.Now()), of, c.Client.CoreV1().PersistentVolumeClaims(claim.Namespace).UpdateStatus)
}

// used asks the server before it reports that nothing uses obj, because the cache may not show a user
// that appeared just before the deletion.
func (c *Controller) used(ctx context.Context, obj metav1.Object) (bool, error) {
	core, name := c.Client.CoreV1(), obj.GetName()
	switch o := obj.(type) {
	case *corev1.PersistentVolume:
		return o.Status.Phase == corev1.VolumeBound, nil
	case *corev1.PersistentVolumeClaim:
		// A change of the cached pod queues the claim again.
		if slices.ContainsFunc(c.consumers.Of(o.Namespace, name), func(p *corev1.Pod) bool { return protects(p, o) }) {
			return true, nil
		}
		return c.live.protect(ctx, c.Client, o)
	}
	claims, err := core.PersistentVolumeClaims("").List(ctx, metav1.ListOptions{})
	if err != nil {
		return false, err
	}
	volumes, err := core.PersistentVolumes().List(ctx, metav1.ListOptions{})
	if err != nil {
		return false, err
	}
	byClaim := func(c corev1.PersistentVolumeClaim) bool {
		return slices.Contains(storageclass.AttributesClassesOf(&c), name)
	}
	byVolume := func(v corev1.PersistentVolume) bool { return ptr.Equal(v.Spec.VolumeAttributesClassName, &name) }
	return slices.ContainsFunc(claims.Items, byClaim) || slices.ContainsFunc(volumes.Items, byVolume), nil
}

func (c *Controller) setFinalizers(ctx context.Context, k key, obj metav1.Object, finalizers []string) error {
	patch, err := json.Marshal(map[string]any{"metadata": map[string]any{"resourceVersion": obj.GetResourceVersion(), "finalizers": finalizers}})
	if err != nil {
		return err
	}
	switch k.finalizer {
	case protection.Claim:
		_, err = c.Client.CoreV1().PersistentVolumeClaims(k.namespace).Patch(ctx, k.name, types.MergePatchType, patch, metav1.PatchOptions{})
	case protection.Volume:
		_, err = c.Client.CoreV1().PersistentVolumes().Patch(ctx, k.name, types.MergePatchType, patch, metav1.PatchOptions{})
	case protection.Class:
		_, err = c.Client.StorageV1().VolumeAttributesClasses().Patch(ctx, k.name, types.MergePatchType, patch, metav1.PatchOptions{})
	}
	if err != nil && !apierrors.IsNotFound(err) {
		return fmt.Errorf("update its finalizers: %w", err)
	}
	return nil
}
