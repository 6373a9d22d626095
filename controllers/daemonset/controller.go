package daemonset

import (
	"context"
	"errors"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	appslisters "k8s.io/client-go/listers/apps/v1"
	corelisters "k8s.io/client-go/listers/core/v1"
	"k8s.io/client-go/tools/cache"
	"k8s.io/client-go/util/flowcontrol"
	"k8s.io/utils/ptr"

	"github.com/xebec-io/xebec/controllers/podowner"
	"github.com/xebec-io/xebec/controllers/reconcile"
	"github.com/xebec-io/xebec/controllers/revision"
	"github.com/xebec-io/xebec/internal/apis/federationapi"
)

const (
	workers = 2
	// The exponential back-off for replacing a pod that terminated.
	firstBackoff, maxBackoff = time.Second, 15 * time.Minute
)

var kind = appsv1.SchemeGroupVersion.WithKind("DaemonSet")

// Controller manages the pods and revisions of all DaemonSets.
type Controller struct {
	reconcile.Config
	loop    *reconcile.Loop[cache.ObjectName]
	sets    appslisters.DaemonSetLister
	nodes   corelisters.NodeLister
	pods    *podowner.Pods
	history *revision.History
	ended   *flowcontrol.Backoff // by set and node
}

// New registers the controller with the informers.
func New(cfg reconcile.Config) (*Controller, error) {
	sets, nodes := cfg.Informers.Apps().V1().DaemonSets(), cfg.Informers.Core().V1().Nodes()
	c := &Controller{
		Config: cfg, sets: sets.Lister(), nodes: nodes.Lister(),
		pods: podowner.New(cfg, kind), history: revision.New(cfg, kind), ended: flowcontrol.NewBackOff(firstBackoff, maxBackoff),
	}
	c.loop = reconcile.NewLoop(cfg, "daemonset", workers, c.reconcile)
	c.loop.Await(c.history.Synced)
	return c, errors.Join(
		podowner.WatchOwners[appsv1.DaemonSet](c.pods, c.loop, sets.Informer()),
		c.pods.WatchChanges(c.loop, func(p *corev1.Pod) []cache.ObjectName { return podowner.Names(c.sets.GetPodDaemonSets(p)) }),
		reconcile.Watch(c.loop, nodes.Informer(), c.nodeChanged),
	)
}

// Run works until ctx ends.
func (c *Controller) Run(ctx context.Context) error { return c.loop.Run(ctx) }

// nodeChanged queues the sets that a node's change concerns. It ignores heartbeats.
func (c *Controller) nodeChanged(old, new *corev1.Node) {
	if old != nil && new != nil && equality.Semantic.DeepEqual(old.Labels, new.Labels) && equality.Semantic.DeepEqual(old.Spec.Taints, new.Spec.Taints) {
		return
	}
	sets, err := c.sets.List(labels.Everything())
	if err != nil {
		return // a lister does not fail
	}
	for _, set := range sets {
		if concerns(&set.Spec.Template.Spec, old, new) {
			c.loop.Add(cache.MetaObjectToName(set))
		}
	}
}

func (c *Controller) reconcile(ctx context.Context, key cache.ObjectName) error {
	set, err := c.sets.DaemonSets(key.Namespace).Get(key.Name)
	if apierrors.IsNotFound(err) {
		return nil
	}
	if err != nil || federationapi.IsTemplate(set) {
		return err
	}
	live := func(ctx context.Context) (metav1.Object, error) {
		return c.Client.AppsV1().DaemonSets(set.Namespace).Get(ctx, set.Name, metav1.GetOptions{})
	}
	settled := c.pods.Satisfied(ctx, set)
	pods, err := c.pods.Claim(ctx, set, set.Spec.Selector, live)
	if err != nil || set.DeletionTimestamp != nil {
		return err
	}
	current, old, err := c.history.Current(ctx, revision.Workload{Object: set, Selector: set.Spec.Selector, Template: &set.Spec.Template, Live: live})
	if err != nil {
		return err
	}
	nodes, err := c.nodes.List(labels.Everything())
	if err != nil {
		return err
	}
	hash := current.Labels[appsv1.ControllerRevisionHashLabelKey]
	p := decide(observed{set: set, nodes: nodes, pods: pods, hash: hash, settled: settled, now: time.Now()})
	c.replaceEnded(set, &p)
	err = errors.Join(
		c.pods.Delete(ctx, set, p.remove),
		c.pods.Create(ctx, set, len(p.create), func(i int) *corev1.Pod {
			return c.pods.FromTemplate(set, pinned(&set.Spec.Template, p.create[i], hash))
		}),
		c.report(ctx, set, p.status),
	)
	if err != nil {
		return err
	}
	if p.again > 0 {
		c.loop.AddAfter(key, p.again)
	}
	return c.history.Trim(ctx, old, int(ptr.Deref(set.Spec.RevisionHistoryLimit, 10)), func(r *appsv1.ControllerRevision) bool {
		for _, pod := range pods {
			if updated(pod, r.Labels[appsv1.ControllerRevisionHashLabelKey]) {
				return true
			}
		}
		return false
	})
}

// replaceEnded adds the terminated pods whose back-off has passed to those that are removed.
func (c *Controller) replaceEnded(set *appsv1.DaemonSet, p *plan) {
	now := time.Now()
	for _, pod := range p.ended {
		key := string(set.UID) + "/" + nodeOf(pod)
		if c.ended.IsInBackOffSinceUpdate(key, now) {
			if wait := c.ended.Get(key); p.again == 0 || wait < p.again {
				p.again = wait
			}
			continue
		}
		c.ended.Next(key, now)
		c.Recorder.Eventf(set, corev1.EventTypeWarning, "FailedDaemonPod", "Found ended daemon pod %s/%s on node %s, will delete it", pod.Namespace, pod.Name, pod.Spec.NodeName)
		p.remove = append(p.remove, pod)
	}
	c.ended.GC()
}

// report writes the status when it changed.
func (c *Controller) report(ctx context.Context, set *appsv1.DaemonSet, status appsv1.DaemonSetStatus) error {
	return reconcile.Report(ctx, set, status, func(o *appsv1.DaemonSet) *appsv1.DaemonSetStatus { return &o.Status }, c.Client.AppsV1().DaemonSets(set.Namespace).UpdateStatus)
}
