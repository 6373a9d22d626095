package replicaset

import (
	"context"
	"errors"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	appslisters "k8s.io/client-go/listers/apps/v1"
	"k8s.io/client-go/tools/cache"

	"github.com/xebec-io/xebec/controllers/internal/superseded"
	"github.com/xebec-io/xebec/controllers/pod"
	"github.com/xebec-io/xebec/controllers/podowner"
	"github.com/xebec-io/xebec/controllers/reconcile"
	"github.com/xebec-io/xebec/internal/apis/federationapi"
	"github.com/xebec-io/xebec/internal/kube/informer"
)

const workers = 5

var kind = appsv1.SchemeGroupVersion.WithKind("ReplicaSet")

// Controller manages the pods of all ReplicaSets.
type Controller struct {
	reconcile.Config
	loop     *reconcile.Loop[cache.ObjectName]
	sets     appslisters.ReplicaSetLister
	siblings informer.ByOwner[*appsv1.ReplicaSet]
	pods     *podowner.Pods
	written  *superseded.Versions
}

// New registers the controller with the informers.
func New(cfg reconcile.Config) (*Controller, error) {
	sets := cfg.Informers.Apps().V1().ReplicaSets()
	c := &Controller{Config: cfg, sets: sets.Lister(), siblings: informer.IndexOwners[*appsv1.ReplicaSet](sets.Informer()), pods: podowner.New(cfg, kind)}
	c.written = new(superseded.Versions)
	c.loop = reconcile.NewLoop(cfg, "replicaset", workers, c.reconcile)
	return c, errors.Join(
		podowner.WatchOwners[appsv1.ReplicaSet](c.pods, c.loop, sets.Informer()),
		c.pods.WatchChanges(c.loop, func(p *corev1.Pod) []cache.ObjectName { return podowner.Names(c.sets.GetPodReplicaSets(p)) }),
	)
}

// Run works until ctx ends.
func (c *Controller) Run(ctx context.Context) error { return c.loop.Run(ctx) }

func (c *Controller) reconcile(ctx context.Context, key cache.ObjectName) error {
	set, err := c.sets.ReplicaSets(key.Namespace).Get(key.Name)
	if apierrors.IsNotFound(err) {
		c.written.Forget(key)
		return nil
	}
	if err != nil || federationapi.IsTemplate(set) || c.written.Has(set) {
		return err
	}
	settled := c.pods.Satisfied(ctx, set)
	pods, err := c.pods.Claim(ctx, set, set.Spec.Selector, func(ctx context.Context) (metav1.Object, error) {
		return c.Client.AppsV1().ReplicaSets(set.Namespace).Get(ctx, set.Name, metav1.GetOptions{})
	})
	if err != nil {
		return err
	}
	p := decide(observed{set: set, pods: pods, crowd: c.crowd(set), settled: settled, now: time.Now()})
	reason, err := c.change(ctx, set, p)
	if settled {
		failed(&p.status, reason, err, time.Now())
	}
	if err := c.report(ctx, set, p.status); err != nil {
		return err
	}
	if p.again > 0 {
		c.loop.AddAfter(key, p.again)
	}
	return err
}

// crowd counts the active pods per node of set and of the other sets of its Deployment, which
// serve the same purpose during a rolling update.
func (c *Controller) crowd(set *appsv1.ReplicaSet) map[string]int {
	related := []*appsv1.ReplicaSet{set}
	if ref := metav1.GetControllerOfNoCopy(set); ref != nil {
		for _, other := range c.siblings.Owned(set.Namespace, ref.UID) {
			if other.UID != set.UID {
				related = append(related, other)
			}
		}
	}
	count := map[string]int{}
	for _, s := range related {
		for _, p := range c.pods.Owned(s.UID) {
			if pod.Active(p) {
				count[p.Spec.NodeName]++
			}
		}
	}
	return count
}

// change creates or deletes pods. reason is for the ReplicaFailure condition, should it fail.
func (c *Controller) change(ctx context.Context, set *appsv1.ReplicaSet, p plan) (reason string, err error) {
	if p.create > 0 {
		return "FailedCreate", c.pods.Create(ctx, set, p.create, func(int) *corev1.Pod { return c.pods.FromTemplate(set, &set.Spec.Template) })
	}
	return "FailedDelete", c.pods.Delete(ctx, set, p.remove)
}

// report writes the status when it changed.
func (c *Controller) report(ctx context.Context, set *appsv1.ReplicaSet, status appsv1.ReplicaSetStatus) error {
	update := superseded.Track(c.written, c.Client.AppsV1().ReplicaSets(set.Namespace).UpdateStatus)
	return reconcile.Report(ctx, set, status, func(o *appsv1.ReplicaSet) *appsv1.ReplicaSetStatus { return &o.Status }, update)
}
