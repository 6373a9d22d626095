package deployment

import (
	"context"
	"errors"
	"fmt"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"
	appslisters "k8s.io/client-go/listers/apps/v1"
	"k8s.io/client-go/tools/cache"
	"k8s.io/utils/ptr"

	"github.com/xebec-io/xebec/api/semantic"
	"github.com/xebec-io/xebec/controllers/internal/superseded"
	"github.com/xebec-io/xebec/controllers/owner"
	"github.com/xebec-io/xebec/controllers/pod"
	"github.com/xebec-io/xebec/controllers/reconcile"
	"github.com/xebec-io/xebec/internal/apis/federationapi"
	"github.com/xebec-io/xebec/internal/kube/informer"
)

const workers = 5

// Controller manages the ReplicaSets of all Deployments.
type Controller struct {
	reconcile.Config
	loop        *reconcile.Loop[cache.ObjectName]
	deployments appslisters.DeploymentLister
	sets        appslisters.ReplicaSetLister
	setsByOwner informer.ByOwner[*appsv1.ReplicaSet]
	pods        cache.Indexer
	written     *superseded.Versions
}

// New registers the controller with the informers.
func New(cfg reconcile.Config) (*Controller, error) {
	apps, pods := cfg.Informers.Apps().V1(), cfg.Informers.Core().V1().Pods().Informer()
	c := &Controller{Config: cfg, deployments: apps.Deployments().Lister(), sets: apps.ReplicaSets().Lister(), pods: pods.GetIndexer()}
	c.written = new(superseded.Versions)
	c.setsByOwner = informer.IndexOwners[*appsv1.ReplicaSet](apps.ReplicaSets().Informer())
	c.loop = reconcile.NewLoop(cfg, "deployment", workers, c.reconcile)
	c.loop.PreferChanges()
	return c, errors.Join(
		reconcile.Watch(c.loop, apps.Deployments().Informer(), func(old, new *appsv1.Deployment) {
			if new == nil {
				new = old
			}
			c.loop.Add(cache.MetaObjectToName(new))
		}),
		reconcile.Watch(c.loop, apps.ReplicaSets().Informer(), c.setChanged),
		reconcile.Watch(c.loop, pods, c.podChanged),
	)
}

// Run works until ctx ends.
func (c *Controller) Run(ctx context.Context) error { return c.loop.Run(ctx) }

func (c *Controller) setChanged(old, new *appsv1.ReplicaSet) {
	for _, set := range []*appsv1.ReplicaSet{old, new} {
		if set == nil {
			continue
		}
		if ref := metav1.GetControllerOfNoCopy(set); ref != nil {
			if ref.Kind == kind.Kind {
				c.loop.Add(cache.NewObjectName(set.Namespace, ref.Name))
			}
			continue
		}
		// An orphan affects every Deployment that could adopt it.
		all, err := c.deployments.Deployments(set.Namespace).List(labels.Everything())
		if err != nil {
			continue
		}
		for _, d := range all {
			if selector, err := metav1.LabelSelectorAsSelector(d.Spec.Selector); err == nil && selector.Matches(labels.Set(set.Labels)) {
				c.loop.Add(cache.MetaObjectToName(d))
			}
		}
	}
}

// podChanged queues a Deployment with the Recreate strategy when one of its pods has terminated.
func (c *Controller) podChanged(old, new *corev1.Pod) {
	if old == nil || new != nil && (pod.Terminal(old) || !pod.Terminal(new)) {
		return
	}
	ref := metav1.GetControllerOfNoCopy(old)
	if ref == nil || ref.Kind != "ReplicaSet" {
		return
	}
	set, err := c.sets.ReplicaSets(old.Namespace).Get(ref.Name)
	if err != nil {
		return
	}
	if ref := metav1.GetControllerOfNoCopy(set); ref != nil && ref.Kind == kind.Kind {
		d, err := c.deployments.Deployments(set.Namespace).Get(ref.Name)
		if err == nil && d.Spec.Strategy.Type == appsv1.RecreateDeploymentStrategyType {
			c.loop.Add(cache.MetaObjectToName(d))
		}
	}
}

func (c *Controller) reconcile(ctx context.Context, key cache.ObjectName) error {
	d, err := c.deployments.Deployments(key.Namespace).Get(key.Name)
	if apierrors.IsNotFound(err) {
		c.written.Forget(key)
		return nil
	}
	if err != nil || federationapi.IsTemplate(d) || c.written.Has(d) {
		return err
	}
	if semantic.Equal(d.Spec.Selector, &metav1.LabelSelector{}) {
		c.Recorder.Event(d, corev1.EventTypeWarning, "SelectingAll", "This deployment is selecting all pods. A non-empty selector is required.")
		return nil
	}
	sets, err := c.claim(ctx, d)
	if err != nil {
		return err
	}
	p := decide(observed{deployment: d, sets: sets, pods: c.running(sets), now: time.Now()})
	if err := c.change(ctx, d, sets, p); err != nil {
		return err
	}
	if err := c.report(ctx, d, p.status, p.revision); err != nil {
		return err
	}
	if p.again > 0 {
		c.loop.AddAfter(key, p.again)
	}
	return nil
}

// claim adopts and releases ReplicaSets, and returns those that d controls.
func (c *Controller) claim(ctx context.Context, d *appsv1.Deployment) ([]*appsv1.ReplicaSet, error) {
	return owner.Claims[*appsv1.ReplicaSet]{
		Controller: d,
		Kind:       kind,
		Selector:   d.Spec.Selector,
		Live: func(ctx context.Context) (metav1.Object, error) {
			return c.Client.AppsV1().Deployments(d.Namespace).Get(ctx, d.Name, metav1.GetOptions{})
		},
		Patch: func(ctx context.Context, name string, patch []byte) (*appsv1.ReplicaSet, error) {
			return c.Client.AppsV1().ReplicaSets(d.Namespace).Patch(ctx, name, types.MergePatchType, patch, metav1.PatchOptions{})
		},
	}.Settle(ctx, c.setsByOwner.Claimable(d))
}

func (c *Controller) running(sets []*appsv1.ReplicaSet) map[types.UID]int {
	count := map[types.UID]int{}
	for _, set := range sets {
		for _, p := range pod.Owned(c.pods, set.UID) {
			if !pod.Terminal(p) {
				count[set.UID]++
			}
		}
	}
	return count
}

// change carries out p. It creates the new set before it scales down the old ones, in case it is
// interrupted.
func (c *Controller) change(ctx context.Context, d *appsv1.Deployment, sets []*appsv1.ReplicaSet, p plan) error {
	api := c.Client.AppsV1().ReplicaSets(d.Namespace)
	if p.create != nil {
		if err := c.create(ctx, d, p.create); err != nil {
			return err
		}
	}
	before := map[types.UID]int32{}
	for _, set := range sets {
		before[set.UID] = replicasOf(set)
	}
	for _, set := range p.update {
		if _, err := api.Update(ctx, set, metav1.UpdateOptions{}); err != nil {
			return fmt.Errorf("update replica set %s: %w", set.Name, err)
		}
		c.scaled(d, set, before[set.UID])
	}
	for _, set := range p.remove {
		// The resourceVersion protects a set that a rollback has scaled up again.
		err := api.Delete(ctx, set.Name, metav1.DeleteOptions{Preconditions: &metav1.Preconditions{UID: &set.UID, ResourceVersion: &set.ResourceVersion}})
		if err != nil && !apierrors.IsNotFound(err) {
			return fmt.Errorf("delete replica set %s: %w", set.Name, err)
		}
	}
	return nil
}

func (c *Controller) scaled(d *appsv1.Deployment, set *appsv1.ReplicaSet, from int32) {
	switch to := replicasOf(set); {
	case to > from:
		c.Recorder.Eventf(d, corev1.EventTypeNormal, "ScalingReplicaSet", "Scaled up replica set %s from %d to %d", set.Name, from, to)
	case to < from:
		c.Recorder.Eventf(d, corev1.EventTypeNormal, "ScalingReplicaSet", "Scaled down replica set %s from %d to %d", set.Name, from, to)
	}
}

// create writes a new ReplicaSet, named by the hash of its template. If the name exists, either the
// cache does not show our own write yet, or the hash collides and the retry uses another one.
func (c *Controller) create(ctx context.Context, d *appsv1.Deployment, set *appsv1.ReplicaSet) error {
	api := c.Client.AppsV1().ReplicaSets(d.Namespace)
	_, err := api.Create(ctx, set, metav1.CreateOptions{})
	switch {
	case err == nil:
		c.scaled(d, set, 0)
		return nil
	case apierrors.HasStatusCause(err, corev1.NamespaceTerminatingCause):
		return nil
	case !apierrors.IsAlreadyExists(err):
		return fmt.Errorf("create replica set %s: %w", set.Name, err)
	}
	existing, err := api.Get(ctx, set.Name, metav1.GetOptions{})
	if err != nil {
		return fmt.Errorf("get replica set %s: %w", set.Name, err)
	}
	if metav1.IsControlledBy(existing, d) && sameTemplate(existing, d) {
		return reconcile.ErrStale
	}
	status := d.Status.DeepCopy()
	status.CollisionCount = ptr.To(ptr.Deref(status.CollisionCount, 0) + 1)
	if err := c.report(ctx, d, *status, ""); err != nil {
		return err
	}
	return fmt.Errorf("replica set %s exists for another template: %w", set.Name, reconcile.ErrStale)
}

// report writes the status and, unless it is empty, the revision annotation. The annotation goes
// through the status subresource too, where it does not count as a new generation.
func (c *Controller) report(ctx context.Context, d *appsv1.Deployment, status appsv1.DeploymentStatus, revision string) error {
	if revision == "" && semantic.Equal(d.Status, status) {
		return nil
	}
	d = d.DeepCopy()
	d.Status = status
	if revision != "" {
		metav1.SetMetaDataAnnotation(&d.ObjectMeta, revisionAnnotation, revision)
	}
	update := superseded.Track(c.written, c.Client.AppsV1().Deployments(d.Namespace).UpdateStatus)
	if _, err := update(ctx, d, metav1.UpdateOptions{}); err != nil && !apierrors.IsNotFound(err) {
		return fmt.Errorf("update status: %w", err)
	}
	return nil
}
