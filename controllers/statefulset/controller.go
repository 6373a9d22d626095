package statefulset

import (
	"context"
	"errors"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	appslisters "k8s.io/client-go/listers/apps/v1"
	corelisters "k8s.io/client-go/listers/core/v1"
	"k8s.io/client-go/tools/cache"
	"k8s.io/utils/ptr"

	"github.com/xebec-io/xebec/controllers/podowner"
	"github.com/xebec-io/xebec/controllers/reconcile"
	"github.com/xebec-io/xebec/controllers/revision"
	"github.com/xebec-io/xebec/internal/apis/federationapi"
)

const workers = 2

var kind = appsv1.SchemeGroupVersion.WithKind("StatefulSet")

// Controller manages the pods, claims and revisions of all StatefulSets.
type Controller struct {
	reconcile.Config
	loop    *reconcile.Loop[cache.ObjectName]
	sets    appslisters.StatefulSetLister
	claims  corelisters.PersistentVolumeClaimLister
	pods    *podowner.Pods
	history *revision.History
}

// New registers the controller with the informers.
func New(cfg reconcile.Config) (*Controller, error) {
	sets, claims := cfg.Informers.Apps().V1().StatefulSets(), cfg.Informers.Core().V1().PersistentVolumeClaims()
	c := &Controller{Config: cfg, sets: sets.Lister(), claims: claims.Lister(), pods: podowner.New(cfg, kind), history: revision.New(cfg, kind)}
	c.pods.MayAdopt = func(set podowner.Owner, orphan *corev1.Pod) bool {
		_, named := ordinalOf(set.GetName(), orphan.Name)
		return named
	}
	c.loop = reconcile.NewLoop(cfg, "statefulset", workers, c.reconcile)
	c.loop.Await(c.history.Synced)
	return c, errors.Join(
		podowner.WatchOwners[appsv1.StatefulSet](c.pods, c.loop, sets.Informer()),
		reconcile.Watch(c.loop, claims.Informer(), c.claimChanged),
		c.pods.WatchChanges(c.loop, func(p *corev1.Pod) []cache.ObjectName { return podowner.Names(c.sets.GetPodStatefulSets(p)) }),
	)
}

// Run works until ctx ends.
func (c *Controller) Run(ctx context.Context) error { return c.loop.Run(ctx) }

func (c *Controller) reconcile(ctx context.Context, key cache.ObjectName) error {
	set, err := c.sets.StatefulSets(key.Namespace).Get(key.Name)
	if apierrors.IsNotFound(err) {
		return nil
	}
	if err != nil || federationapi.IsTemplate(set) {
		return err
	}
	live := func(ctx context.Context) (metav1.Object, error) {
		return c.Client.AppsV1().StatefulSets(set.Namespace).Get(ctx, set.Name, metav1.GetOptions{})
	}
	settled := c.pods.Satisfied(ctx, set)
	pods, err := c.pods.Claim(ctx, set, set.Spec.Selector, live)
	if err != nil || set.DeletionTimestamp != nil {
		return err
	}
	update, old, err := c.history.Current(ctx, revision.Workload{Object: set, Selector: set.Spec.Selector, Template: &set.Spec.Template, Live: live})
	if err != nil {
		return err
	}
	p := decide(observed{set: set, pods: pods, update: update.Name, settled: settled, now: time.Now()})
	if err = c.settleClaims(ctx, set, pods, &p); err != nil {
		p.create, p.remove = nil, nil // the status is still written
	}
	next := func(i int) *corev1.Pod { return c.newPod(set, p.create[i], p.status.CurrentRevision, update, old) }
	err = errors.Join(
		err,
		c.pods.Delete(ctx, set, p.remove),
		c.pods.Create(ctx, set, len(p.create), next),
		reconcile.Report(ctx, set, p.status, func(o *appsv1.StatefulSet) *appsv1.StatefulSetStatus { return &o.Status }, c.Client.AppsV1().StatefulSets(set.Namespace).UpdateStatus),
	)
	if err != nil {
		return err
	}
	if p.again > 0 {
		c.loop.AddAfter(key, p.again)
	}
	return c.history.Trim(ctx, old, int(ptr.Deref(set.Spec.RevisionHistoryLimit, 10)), func(r *appsv1.ControllerRevision) bool {
		if r.Name == p.status.CurrentRevision {
			return true
		}
		for _, pod := range pods {
			if revisionOf(pod) == r.Name {
				return true
			}
		}
		return false
	})
}

// newPod builds the pod for an ordinal: from the current revision below the partition, and from the
// update revision otherwise.
func (c *Controller) newPod(set *appsv1.StatefulSet, ordinal int, current string, update *appsv1.ControllerRevision, old []*appsv1.ControllerRevision) *corev1.Pod {
	if ordinal < partition(set) {
		for _, r := range old {
			if r.Name != current {
				continue
			}
			if template, err := revision.Template(r); err == nil {
				return identify(c.pods.FromTemplate(set, template), set, ordinal, current)
			}
		}
	}
	return identify(c.pods.FromTemplate(set, &set.Spec.Template), set, ordinal, update.Name)
}
