package disruption

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	appslisters "k8s.io/client-go/listers/apps/v1"
	corelisters "k8s.io/client-go/listers/core/v1"
	policylisters "k8s.io/client-go/listers/policy/v1"
	"k8s.io/client-go/tools/cache"

	"github.com/xebec-io/xebec/controllers/reconcile"
	"github.com/xebec-io/xebec/internal/component"
	"github.com/xebec-io/xebec/internal/kube/informer"
)

const workers = 2

// Controller keeps the status of all budgets up to date.
type Controller struct {
	reconcile.Config
	loop    *reconcile.Loop[cache.ObjectName] // of budgets
	targets *reconcile.Loop[cache.ObjectName] // of pods with the condition DisruptionTarget

	budgets     policylisters.PodDisruptionBudgetLister
	pods        corelisters.PodLister
	selected    informer.ByLabels[*corev1.Pod]
	sets        appslisters.ReplicaSetLister
	deployments appslisters.DeploymentLister
	stateful    appslisters.StatefulSetLister
	replication corelisters.ReplicationControllerLister
}

// New registers the controller with the informers.
func New(cfg reconcile.Config) (*Controller, error) {
	budgets, pods := cfg.Informers.Policy().V1().PodDisruptionBudgets(), cfg.Informers.Core().V1().Pods()
	apps := cfg.Informers.Apps().V1()
	c := &Controller{
		Config: cfg, budgets: budgets.Lister(), pods: pods.Lister(), sets: apps.ReplicaSets().Lister(), deployments: apps.Deployments().Lister(),
		stateful: apps.StatefulSets().Lister(), replication: cfg.Informers.Core().V1().ReplicationControllers().Lister(),
	}
	c.selected = informer.IndexLabels[*corev1.Pod](pods.Informer())
	covering := informer.IndexSelectors(budgets.Informer(), selectorOf)
	c.loop = reconcile.NewLoop(cfg, "disruption", workers, c.reconcile)
	c.targets = reconcile.NewLoop(cfg, "stale-pod-disruption", 1, c.resetStale)
	return c, errors.Join(
		reconcile.Watch(c.targets, pods.Informer(), c.enqueueTarget),
		watchScale[appsv1.Deployment](c, apps.Deployments().Informer()),
		watchScale[appsv1.ReplicaSet](c, apps.ReplicaSets().Informer()),
		watchScale[appsv1.StatefulSet](c, apps.StatefulSets().Informer()),
		watchScale[corev1.ReplicationController](c, cfg.Informers.Core().V1().ReplicationControllers().Informer()),
		reconcile.Watch(c.loop, budgets.Informer(), func(_, new *policyv1.PodDisruptionBudget) {
			if new != nil {
				c.loop.Add(cache.MetaObjectToName(new))
			}
		}),
		reconcile.WatchChanges(c.loop, pods.Informer(), func(old, new *corev1.Pod) {
			for _, p := range []*corev1.Pod{old, new} {
				if p == nil {
					continue
				}
				for _, b := range covering.Selecting(p.Namespace, p.Labels) {
					c.loop.Add(cache.MetaObjectToName(b))
				}
			}
		}),
	)
}

// Run works until ctx ends.
func (c *Controller) Run(ctx context.Context) error {
	g, ctx := component.WithContext(ctx)
	g.Go(func() error { return c.loop.Run(ctx) })
	g.Go(func() error { return c.targets.Run(ctx) })
	return g.Wait()
}

// enqueueScaled queues the budgets of a namespace that depend on the scale of workloads.
func (c *Controller) enqueueScaled(namespace string) {
	all, _ := c.budgets.PodDisruptionBudgets(namespace).List(labels.Everything()) // a lister does not fail
	for _, b := range all {
		if usesScale(b) {
			c.loop.Add(cache.MetaObjectToName(b))
		}
	}
}

// selectorOf selects nothing for an invalid selector, which observe reports.
func selectorOf(b *policyv1.PodDisruptionBudget) labels.Selector {
	selector, err := metav1.LabelSelectorAsSelector(b.Spec.Selector)
	if err != nil {
		return labels.Nothing()
	}
	return selector
}

func (c *Controller) reconcile(ctx context.Context, key cache.ObjectName) error {
	b, err := c.budgets.PodDisruptionBudgets(key.Namespace).Get(key.Name)
	if apierrors.IsNotFound(err) {
		return nil
	}
	if err != nil {
		return err
	}
	var s policyv1.PodDisruptionBudgetStatus
	var again time.Duration
	o, err := c.observe(ctx, b)
	if err == nil {
		s, again, err = status(o)
	}
	if err != nil {
		s = failSafe(b, err)
	}
	if again > 0 {
		c.loop.AddAfter(key, again)
	}
	statusOf := func(b *policyv1.PodDisruptionBudget) *policyv1.PodDisruptionBudgetStatus { return &b.Status }
	return errors.Join(err, reconcile.Report(ctx, b, s, statusOf, c.Client.PolicyV1().PodDisruptionBudgets(key.Namespace).UpdateStatus))
}

// observe collects what the budget's status depends on.
func (c *Controller) observe(ctx context.Context, b *policyv1.PodDisruptionBudget) (o observed, err error) {
	o = observed{budget: b, now: time.Now()}
	selector, err := metav1.LabelSelectorAsSelector(b.Spec.Selector)
	if err != nil {
		return o, fmt.Errorf("parse the selector: %w", err)
	}
	o.pods = c.selected.Select(b.Namespace, selector)
	// An error goes into the status, so it must name the same pod each time.
	slices.SortFunc(o.pods, func(a, b *corev1.Pod) int { return cmp.Compare(a.Name, b.Name) })
	for _, p := range o.pods {
		// An evicted pod counts again after evictionTime. Check that its deletion really failed,
		// and is not just missing from the cache.
		if since, ok := b.Status.DisruptedPods[p.Name]; ok && p.DeletionTimestamp == nil && o.now.Sub(since.Time) >= evictionTime {
			live, err := c.Client.CoreV1().Pods(p.Namespace).Get(ctx, p.Name, metav1.GetOptions{})
			if apierrors.IsNotFound(err) || err == nil && (live.UID != p.UID || live.DeletionTimestamp != nil) {
				err = reconcile.ErrStale
			}
			if err != nil {
				return o, fmt.Errorf("check evicted pod %s: %w", p.Name, err)
			}
		}
	}
	if usesScale(b) {
		s := &scales{Controller: c, namespace: b.Namespace}
		if o.scale, err = s.sum(ctx, o.pods); s.polled {
			c.loop.AddAfter(cache.MetaObjectToName(b), scaleRecheck)
		}
	}
	return o, err
}
