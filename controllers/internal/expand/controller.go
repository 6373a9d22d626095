package expand

import (
	"context"
	"errors"

	corev1 "k8s.io/api/core/v1"
	corelisters "k8s.io/client-go/listers/core/v1"
	"k8s.io/client-go/tools/cache"

	"github.com/xebec-io/xebec/controllers/reconcile"
)

// Controller records an event for each claim that requests more than its volume has.
type Controller struct {
	reconcile.Config
	loop    *reconcile.Loop[cache.ObjectName]
	claims  corelisters.PersistentVolumeClaimLister
	volumes corelisters.PersistentVolumeLister
}

// New registers the controller with the informers.
func New(cfg reconcile.Config) (*Controller, error) {
	claims, volumes := cfg.Informers.Core().V1().PersistentVolumeClaims(), cfg.Informers.Core().V1().PersistentVolumes()
	c := &Controller{Config: cfg, claims: claims.Lister(), volumes: volumes.Lister()}
	c.loop = reconcile.NewLoop(cfg, "expand", 1, c.reconcile)
	return c, errors.Join(
		reconcile.Watch(c.loop, claims.Informer(), func(old, new *corev1.PersistentVolumeClaim) {
			if new != nil && (old == nil || old.Status.Phase != new.Status.Phase || !old.Spec.Resources.Requests.Storage().Equal(*new.Spec.Resources.Requests.Storage())) {
				c.loop.Add(cache.MetaObjectToName(new))
			}
		}),
		reconcile.Watch(c.loop, volumes.Informer(), func(old, new *corev1.PersistentVolume) {
			if new != nil && new.Spec.ClaimRef != nil && (old == nil || old.Status.Phase != new.Status.Phase) {
				c.loop.Add(cache.NewObjectName(new.Spec.ClaimRef.Namespace, new.Spec.ClaimRef.Name))
			}
		}),
	)
}

// Run works until ctx ends.
func (c *Controller) Run(ctx context.Context) error { return c.loop.Run(ctx) }

func (c *Controller) reconcile(_ context.Context, name cache.ObjectName) error {
	claim, err := c.claims.PersistentVolumeClaims(name.Namespace).Get(name.Name)
	if err != nil {
		return nil // a lister fails only for a missing object
	}
	volume, err := c.volumes.Get(claim.Spec.VolumeName)
	if err != nil {
		return nil // the volume's event will queue the claim again
	}
	if eventType, message := plan(claim, volume); message != "" {
		c.Recorder.Event(claim, eventType, "ExternalExpanding", message)
	}
	return nil
}
