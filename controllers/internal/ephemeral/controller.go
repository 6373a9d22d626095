// Package ephemeral creates the PersistentVolumeClaims of generic ephemeral volumes.
//
// Each claim is named after its pod and volume, and is owned by the pod, so the garbage collector
// deletes it with the pod. A claim of that name with another owner is never adopted: the pod waits
// until it is gone.
package ephemeral

import (
	"context"
	"errors"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	corelisters "k8s.io/client-go/listers/core/v1"
	"k8s.io/client-go/tools/cache"
	"k8s.io/component-helpers/storage/ephemeral"

	"github.com/xebec-io/xebec/controllers/reconcile"
	"github.com/xebec-io/xebec/internal/kube/consumers"
)

const workers = 4

// Controller creates the claims of pods.
type Controller struct {
	reconcile.Config
	loop   *reconcile.Loop[cache.ObjectName]
	pods   corelisters.PodLister
	claims corelisters.PersistentVolumeClaimLister
}

// New registers the controller with the informers.
func New(cfg reconcile.Config) (*Controller, error) {
	pods, claims := cfg.Informers.Core().V1().Pods(), cfg.Informers.Core().V1().PersistentVolumeClaims()
	index, err := consumers.NewIndex(pods.Informer())
	if err != nil {
		return nil, err
	}
	c := &Controller{Config: cfg, pods: pods.Lister(), claims: claims.Lister()}
	c.loop = reconcile.NewLoop(cfg, "ephemeral-volume", workers, c.reconcile)
	return c, errors.Join(
		reconcile.Watch(c.loop, pods.Informer(), func(old, new *corev1.Pod) {
			if old == nil { // the volumes of a pod are immutable
				c.enqueue(new)
			}
		}),
		reconcile.Watch(c.loop, claims.Informer(), func(old, new *corev1.PersistentVolumeClaim) {
			if new == nil {
				c.enqueue(index.Of(old.Namespace, old.Name)...)
			}
		}),
	)
}

// Run works until ctx ends.
func (c *Controller) Run(ctx context.Context) error { return c.loop.Run(ctx) }

func (c *Controller) enqueue(pods ...*corev1.Pod) {
	for _, pod := range pods {
		if slices.ContainsFunc(pod.Spec.Volumes, func(v corev1.Volume) bool { return v.Ephemeral != nil }) {
			c.loop.Add(cache.MetaObjectToName(pod))
		}
	}
}

func (c *Controller) reconcile(ctx context.Context, key cache.ObjectName) (failures error) {
	pod, err := c.pods.Pods(key.Namespace).Get(key.Name)
	if err != nil || pod.DeletionTimestamp != nil {
		return nil // a cache fails only with NotFound
	}
	for _, volume := range pod.Spec.Volumes {
		if volume.Ephemeral == nil {
			continue
		}
		if err := c.ensure(ctx, pod, &volume); err != nil {
			if !errors.Is(err, reconcile.ErrStale) {
				c.Recorder.Eventf(pod, corev1.EventTypeWarning, "FailedBinding", "ephemeral volume %s: %v", volume.Name, err)
			}
			failures = errors.Join(failures, fmt.Errorf("volume %s: %w", volume.Name, err))
		}
	}
	return failures
}

func (c *Controller) ensure(ctx context.Context, pod *corev1.Pod, volume *corev1.Volume) error {
	name := ephemeral.VolumeClaimName(pod, volume)
	if claim, err := c.claims.PersistentVolumeClaims(pod.Namespace).Get(name); err == nil {
		if err := ephemeral.VolumeIsForPod(pod, claim); err != nil {
			return fmt.Errorf("%w: delete that claim, or rename the pod or the volume", err)
		}
		return nil
	}
	// The claim may be missing because it was deleted with the pod, which the cache does not show yet.
	live, err := c.Client.CoreV1().Pods(pod.Namespace).Get(ctx, pod.Name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) || err == nil && (live.UID != pod.UID || live.DeletionTimestamp != nil) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("read the pod: %w", err)
	}
	c.loop.ConfirmCreation(cache.MetaObjectToName(pod))
	template := volume.Ephemeral.VolumeClaimTemplate
	_, err = c.Client.CoreV1().PersistentVolumeClaims(pod.Namespace).Create(ctx, &corev1.PersistentVolumeClaim{
		ObjectMeta: metav1.ObjectMeta{
			Name: name, Labels: template.Labels, Annotations: template.Annotations,
			OwnerReferences: []metav1.OwnerReference{*metav1.NewControllerRef(pod, corev1.SchemeGroupVersion.WithKind("Pod"))},
		},
		Spec: template.Spec,
	}, metav1.CreateOptions{})
	switch {
	case apierrors.IsAlreadyExists(err):
		return reconcile.ErrStale
	case err != nil:
		return fmt.Errorf("create claim %s: %w", name, err)
	}
	return nil
}
