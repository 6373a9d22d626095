// Package endpointslice maintains the EndpointSlices that list the pods behind each Service.
// Proxies and DNS read them.
//
// The controller has no plan of its own: k8s.io/endpointslice computes the desired slices and the
// writes needed to reach them.
package endpointslice

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/go-logr/logr"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	corelisters "k8s.io/client-go/listers/core/v1"
	"k8s.io/client-go/tools/cache"
	"k8s.io/endpointslice"
	"k8s.io/endpointslice/topologycache"
	"k8s.io/endpointslice/util"

	"github.com/xebec-io/xebec/controllers/internal/podservices"
	"github.com/xebec-io/xebec/controllers/reconcile"
	"github.com/xebec-io/xebec/controllers/service"
	"github.com/xebec-io/xebec/internal/kube/informer"
)

const (
	workers = 5
	// managedBy is the label value of Kubernetes' controller, so that either takes over the other's slices.
	managedBy = "endpointslice-controller.k8s.io"
	// perSlice is the maximum number of endpoints in a slice.
	perSlice = 100
	// verifyAfter is how long the cache may look stale before it is compared with the server.
	verifyAfter = 5 * time.Second
)

// Controller feeds the library's reconciler from the informers.
type Controller struct {
	reconcile.Config
	loop       *reconcile.Loop[cache.ObjectName]
	services   corelisters.ServiceLister
	pods       informer.ByLabels[*corev1.Pod]
	nodes      corelisters.NodeLister
	slices     informer.ByLabels[*discoveryv1.EndpointSlice]
	seen       *util.EndpointSliceTracker // our own writes, to detect a stale cache
	staleSince *sync.Map                  // Service name -> time.Time at which the tracker first found the cache stale
	triggers   *util.TriggerTimeTracker
	topology   *topologycache.TopologyCache // the CPU of each zone, for topology-mode: Auto
	reconciler *endpointslice.Reconciler
	log        logr.Logger
}

// New registers the controller with the informers.
func New(cfg reconcile.Config) (*Controller, error) {
	core, slices := cfg.Informers.Core().V1(), cfg.Informers.Discovery().V1().EndpointSlices()
	c := &Controller{
		staleSince: new(sync.Map),
		Config:     cfg,
		services:   core.Services().Lister(),
		pods:       informer.IndexLabels[*corev1.Pod](core.Pods().Informer()),
		nodes:      core.Nodes().Lister(),
		slices:     informer.IndexLabels[*discoveryv1.EndpointSlice](slices.Informer()),
		seen:       util.NewEndpointSliceTracker(),
		triggers:   util.NewTriggerTimeTracker(),
		topology:   topologycache.NewTopologyCache(),
		log:        logr.FromSlogHandler(cfg.Logger.Handler()).WithValues("controller", "endpointslice"),
	}
	client := boundClient{cfg.Client, cmp.Or(cfg.Lifetime, context.Background())}
	c.reconciler = endpointslice.NewReconciler(client, core.Nodes().Lister(), perSlice, c.seen, c.topology, cfg.Recorder,
		managedBy, endpointslice.WithPreferSameTrafficDistributionEnabled(true))
	c.loop = reconcile.NewLoop(cfg, "endpointslice", workers, c.reconcile)
	c.loop.PreferChanges()
	c.loop.Add(zonesKey) // ahead of the Services whose hints depend on it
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
		reconcile.WatchChanges(c.loop, slices.Informer(), c.sliceChanged),
		reconcile.Watch(c.loop, core.Nodes().Informer(), c.nodeChanged),
	)
}

// Run works until ctx ends.
func (c *Controller) Run(ctx context.Context) error { return c.loop.Run(ctx) }

// sliceChanged queues the Service of a slice that another client changed.
func (c *Controller) sliceChanged(old, new *discoveryv1.EndpointSlice) {
	switch {
	case new == nil:
		// The tracker cannot tell whose deletion it was: it does not know a slice whose creation
		// timed out after it took effect.
		if c.reconciler.ManagedByController(old) {
			c.seen.HandleDeletion(old)
			c.enqueueService(old)
		}
	case old != nil && c.reconciler.ManagedByChanged(old, new):
		c.enqueueService(old)
		c.enqueueService(new)
	case c.reconciler.ManagedByController(new) && c.seen.ShouldSync(new):
		c.enqueueService(new)
	}
}

func (c *Controller) enqueueService(slice *discoveryv1.EndpointSlice) {
	if name := slice.Labels[discoveryv1.LabelServiceName]; name != "" {
		// Several slices often change together.
		c.loop.AddAfter(cache.NewObjectName(slice.Namespace, name), time.Second)
	}
}

func (c *Controller) reconcile(ctx context.Context, key cache.ObjectName) error {
	if key == zonesKey {
		return c.reconcileZones()
	}
	svc, err := c.services.Services(key.Namespace).Get(key.Name)
	if apierrors.IsNotFound(err) {
		// The garbage collector deletes the slices.
		c.staleSince.Delete(key)
		c.triggers.DeleteService(key.Parts())
		c.reconciler.DeleteService(key.Parts())
		c.seen.DeleteService(key.Parts())
		return nil
	}
	if err != nil || !service.Published(svc) {
		return err
	}
	pods := c.pods.Select(key.Namespace, labels.SelectorFromSet(svc.Spec.Selector))
	ours := labels.SelectorFromSet(labels.Set{discoveryv1.LabelServiceName: key.Name, discoveryv1.LabelManagedBy: managedBy})
	all := c.slices.Select(key.Namespace, ours)
	var existing []*discoveryv1.EndpointSlice
	for _, slice := range all {
		if slice.DeletionTimestamp == nil {
			own := *slice
			own.Ports = slices.Clone(slice.Ports) // The library sorts them.
			existing = append(existing, &own)
		}
	}
	if c.seen.StaleSlices(svc, existing) {
		if err := c.verifyCache(ctx, key, ours, all); err != nil {
			return err
		}
		c.seen.DeleteService(key.Parts())
	}
	c.staleSince.Delete(key)
	trigger := c.triggers.ComputeEndpointLastChangeTriggerTime(key.Namespace, svc, pods)
	err = c.reconciler.Reconcile(c.log, svc, pods, existing, trigger)
	if err != nil || c.seen.StaleSlices(svc, existing) { // it may have created a slice
		c.loop.ConfirmCreation(key)
	}
	return err
}

// verifyCache returns nil if the cached slices of a Service are current although the tracker says
// otherwise. The tracker waits for ever for a slice that came and went between two lists.
func (c *Controller) verifyCache(ctx context.Context, key cache.ObjectName, selector labels.Selector, cached []*discoveryv1.EndpointSlice) error {
	if since, _ := c.staleSince.LoadOrStore(key, time.Now()); time.Since(since.(time.Time)) < verifyAfter {
		return reconcile.ErrStale
	}
	live, err := c.Client.DiscoveryV1().EndpointSlices(key.Namespace).List(ctx, metav1.ListOptions{LabelSelector: selector.String()})
	if err != nil {
		return fmt.Errorf("list slices: %w", err)
	}
	versions := map[string]string{}
	for _, slice := range live.Items {
		versions[slice.Name] = slice.ResourceVersion
	}
	differs := func(slice *discoveryv1.EndpointSlice) bool { return versions[slice.Name] != slice.ResourceVersion }
	if len(versions) != len(cached) || slices.ContainsFunc(cached, differs) {
		return reconcile.ErrStale
	}
	return nil
}
