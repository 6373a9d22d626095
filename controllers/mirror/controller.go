//lint:file-ignore SA1019 Endpoints are deprecated, but people still write them

package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	corelisters "k8s.io/client-go/listers/core/v1"
	discoverylisters "k8s.io/client-go/listers/discovery/v1"
	"k8s.io/client-go/tools/cache"

	"github.com/xebec-io/xebec/controllers/reconcile"
	"github.com/xebec-io/xebec/internal/kube/informer"
)

const workers = 2

// Controller writes the mirrored EndpointSlices of all Services without a selector.
type Controller struct {
	reconcile.Config
	loop      *reconcile.Loop[cache.ObjectName]
	services  corelisters.ServiceLister
	endpoints corelisters.EndpointsLister
	slices    discoverylisters.EndpointSliceLister
	labelled  informer.ByLabels[*discoveryv1.EndpointSlice]
}

// New registers the controller with the informers.
func New(cfg reconcile.Config) (*Controller, error) {
	core, slices := cfg.Informers.Core().V1(), cfg.Informers.Discovery().V1().EndpointSlices()
	c := &Controller{Config: cfg, services: core.Services().Lister(), endpoints: core.Endpoints().Lister(), slices: slices.Lister()}
	c.labelled = informer.IndexLabels[*discoveryv1.EndpointSlice](slices.Informer())
	c.loop = reconcile.NewLoop(cfg, "mirror", workers, c.reconcile)
	changed := func(obj metav1.Object) { c.loop.Add(cache.MetaObjectToName(obj)) }
	return c, errors.Join(
		reconcile.Watch(c.loop, core.Services().Informer(), func(old, new *corev1.Service) { changed(cmp.Or(new, old)) }),
		reconcile.Watch(c.loop, core.Endpoints().Informer(), func(old, new *corev1.Endpoints) { changed(cmp.Or(new, old)) }),
		reconcile.Watch(c.loop, slices.Informer(), func(old, new *discoveryv1.EndpointSlice) {
			if slice := cmp.Or(old, new); slice.Labels[discoveryv1.LabelManagedBy] == managedBy {
				c.loop.Add(cache.NewObjectName(slice.Namespace, slice.Labels[discoveryv1.LabelServiceName]))
			}
		}),
	)
}

// Run works until ctx ends.
func (c *Controller) Run(ctx context.Context) error { return c.loop.Run(ctx) }

// reconcile writes before it deletes, so that a service whose ports change is never without endpoints.
func (c *Controller) reconcile(ctx context.Context, key cache.ObjectName) error {
	// A lister's only error is NotFound.
	service, _ := c.services.Services(key.Namespace).Get(key.Name)
	endpoints, _ := c.endpoints.Endpoints(key.Namespace).Get(key.Name)
	wanted := plan(service, endpoints)
	for name, slice := range wanted {
		if err := c.write(ctx, key, slice); err != nil {
			return fmt.Errorf("write slice %s: %w", name, err)
		}
	}
	for _, slice := range c.labelled.Select(key.Namespace, marks(key.Name).AsSelector()) {
		if wanted[slice.Name] != nil {
			continue
		}
		err := c.Client.DiscoveryV1().EndpointSlices(key.Namespace).Delete(ctx, slice.Name, metav1.DeleteOptions{Preconditions: &metav1.Preconditions{UID: &slice.UID}})
		if err != nil && !apierrors.IsNotFound(err) {
			return fmt.Errorf("delete slice %s: %w", slice.Name, err)
		}
	}
	return nil
}

func (c *Controller) write(ctx context.Context, key cache.ObjectName, wanted *discoveryv1.EndpointSlice) error {
	api := c.Client.DiscoveryV1().EndpointSlices(wanted.Namespace)
	old, err := c.slices.EndpointSlices(wanted.Namespace).Get(wanted.Name)
	if err != nil {
		c.loop.ConfirmCreation(key)
		if _, err = api.Create(ctx, wanted, metav1.CreateOptions{}); apierrors.IsAlreadyExists(err) {
			return reconcile.ErrStale
		}
		return err
	}
	slice := old.DeepCopy()
	slice.Labels, slice.Annotations, slice.Ports, slice.Endpoints = wanted.Labels, wanted.Annotations, wanted.Ports, wanted.Endpoints
	if !equality.Semantic.DeepEqual(slice, old) {
		_, err = api.Update(ctx, slice, metav1.UpdateOptions{})
	}
	return err
}
