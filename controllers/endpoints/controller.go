package endpoints

//lint:file-ignore SA1019 Endpoints are deprecated, and this is for those who read them all the same.

import (
	"context"
	"errors"
	"fmt"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	corelisters "k8s.io/client-go/listers/core/v1"
	"k8s.io/client-go/tools/cache"
	"k8s.io/endpointslice/util"

	"github.com/xebec-io/xebec/controllers/internal/podservices"
	"github.com/xebec-io/xebec/controllers/internal/superseded"
	"github.com/xebec-io/xebec/controllers/reconcile"
	"github.com/xebec-io/xebec/controllers/service"
	"github.com/xebec-io/xebec/internal/kube/informer"
)

const workers = 5

// Controller writes the Endpoints of all Services that have a selector.
type Controller struct {
	reconcile.Config
	loop      *reconcile.Loop[cache.ObjectName]
	services  corelisters.ServiceLister
	pods      informer.ByLabels[*corev1.Pod]
	endpoints corelisters.EndpointsLister
	triggers  *util.TriggerTimeTracker
	written   *superseded.Versions
}

// New registers the controller with the informers.
func New(cfg reconcile.Config) (*Controller, error) {
	core := cfg.Informers.Core().V1()
	c := &Controller{
		Config:    cfg,
		services:  core.Services().Lister(),
		pods:      informer.IndexLabels[*corev1.Pod](core.Pods().Informer()),
		endpoints: core.Endpoints().Lister(),
		triggers:  util.NewTriggerTimeTracker(),
		written:   new(superseded.Versions),
	}
	c.loop = reconcile.NewLoop(cfg, "endpoints", workers, c.reconcile)
	c.loop.PreferChanges()
	selecting := informer.IndexServices(cfg.Informers)
	return c, errors.Join(
		reconcile.Watch(c.loop, core.Services().Informer(), func(old, new *corev1.Service) {
			if new == nil {
				new = old
			}
			c.loop.Add(cache.MetaObjectToName(new))
		}),
		reconcile.WatchChanges(c.loop, core.Pods().Informer(), func(old, new *corev1.Pod) {
			podservices.Queue(c.loop, selecting, old, new)
		}),
		reconcile.Watch(c.loop, core.Endpoints().Informer(), func(old, new *corev1.Endpoints) {
			// Additions count too: the Service may have been deleted while no master led.
			if new == nil {
				new = old
			}
			c.loop.Add(cache.MetaObjectToName(new))
		}),
	)
}

// Run works until ctx ends.
func (c *Controller) Run(ctx context.Context) error { return c.loop.Run(ctx) }

func (c *Controller) reconcile(ctx context.Context, key cache.ObjectName) error {
	api := c.Client.CoreV1().Endpoints(key.Namespace)
	current, err := c.endpoints.Endpoints(key.Namespace).Get(key.Name)
	if err != nil && !apierrors.IsNotFound(err) {
		return err
	}
	if apierrors.IsNotFound(err) {
		current = nil
	}
	if current == nil {
		c.written.Forget(key)
	} else if c.written.Has(current) {
		return nil
	}
	svc, err := c.services.Services(key.Namespace).Get(key.Name)
	if apierrors.IsNotFound(err) {
		c.triggers.DeleteService(key.Parts())
		if current == nil || current.Labels[managedBy] != managerName {
			return nil // endpoints without a service may be a user's
		}
		err := api.Delete(ctx, key.Name, metav1.DeleteOptions{Preconditions: &metav1.Preconditions{UID: &current.UID}})
		if err != nil && !apierrors.IsNotFound(err) {
			return fmt.Errorf("delete endpoints of a service that is gone: %w", err)
		}
		return nil
	}
	if err != nil || !service.Published(svc) {
		return err
	}
	pods := c.pods.Select(key.Namespace, labels.SelectorFromSet(svc.Spec.Selector))
	wanted := decide(svc, pods, current, c.triggers.ComputeEndpointLastChangeTriggerTime(key.Namespace, svc, pods))
	switch {
	case wanted == nil:
		return nil
	case current == nil:
		c.loop.ConfirmCreation(key)
		_, err = api.Create(ctx, wanted, metav1.CreateOptions{})
	default:
		_, err = superseded.Track(c.written, api.Update)(ctx, wanted, metav1.UpdateOptions{})
	}
	switch {
	case err == nil, apierrors.HasStatusCause(err, corev1.NamespaceTerminatingCause):
		return nil
	case apierrors.IsAlreadyExists(err):
		return reconcile.ErrStale
	}
	return fmt.Errorf("write endpoints: %w", err)
}
