package podeviction

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	corelisters "k8s.io/client-go/listers/core/v1"
	"k8s.io/client-go/tools/cache"

	"github.com/xebec-io/xebec/controllers/internal/evict"
	"github.com/xebec-io/xebec/controllers/pod"
	"github.com/xebec-io/xebec/controllers/reconcile"
	"github.com/xebec-io/xebec/internal/kube/election"
)

const workers = 4

// Controller evicts pods from nodes with NoExecute taints.
type Controller struct {
	reconcile.Config
	loop       *reconcile.Loop[cache.ObjectName]
	nodes      corelisters.NodeLister
	podsByNode cache.Indexer
	pods       corelisters.PodLister
	// started is the end of the last outage. No toleration counts from an earlier time: while
	// the masters were away, a healthy node had no way to get rid of its taint.
	started time.Time
}

// New registers the controller with the informers.
func New(cfg reconcile.Config) (*Controller, error) {
	nodes, pods := cfg.Informers.Core().V1().Nodes(), cfg.Informers.Core().V1().Pods()
	c := &Controller{Config: cfg, nodes: nodes.Lister(), pods: pods.Lister(), podsByNode: pods.Informer().GetIndexer()}
	c.started = election.Since(cmp.Or(cfg.Lifetime, context.Background()))
	c.loop = reconcile.NewLoop(cfg, "podeviction", workers, c.reconcile)
	return c, errors.Join(
		reconcile.Watch(c.loop, pods.Informer(), func(old, new *corev1.Pod) {
			if new != nil && c.tainted(new.Spec.NodeName) && (old == nil || old.Spec.NodeName == "" || !equality.Semantic.DeepEqual(old.Spec.Tolerations, new.Spec.Tolerations)) {
				c.loop.Add(cache.MetaObjectToName(new))
			}
		}),
		reconcile.Watch(c.loop, nodes.Informer(), func(old, new *corev1.Node) {
			if new == nil || len(new.Spec.Taints) == 0 || old != nil && equality.Semantic.DeepEqual(old.Spec.Taints, new.Spec.Taints) {
				return
			}
			for _, p := range pod.OnNode(c.podsByNode, new.Name) {
				c.loop.Add(cache.MetaObjectToName(p))
			}
		}),
	)
}

// tainted reports whether the cache shows a taint on a node. If one appears later, the node's event
// queues its pods.
func (c *Controller) tainted(name string) bool {
	node, err := c.nodes.Get(name)
	return err == nil && len(node.Spec.Taints) > 0
}

// Run works until ctx ends.
func (c *Controller) Run(ctx context.Context) error { return c.loop.Run(ctx) }

func (c *Controller) reconcile(ctx context.Context, key cache.ObjectName) error {
	p, err := c.pods.Pods(key.Namespace).Get(key.Name)
	if apierrors.IsNotFound(err) || err == nil && !pod.Active(p) {
		return nil
	}
	if err != nil {
		return err
	}
	node, err := c.nodes.Get(p.Spec.NodeName)
	if apierrors.IsNotFound(err) {
		return nil // podgc removes the pods of deleted nodes
	}
	if err != nil {
		return err
	}
	if !c.mustLeave(p, node) {
		return nil
	}
	live, err := c.Client.CoreV1().Nodes().Get(ctx, node.Name, metav1.GetOptions{})
	if err != nil {
		return fmt.Errorf("get node %s: %w", node.Name, err)
	}
	if !c.mustLeave(p, live) {
		return reconcile.ErrStale
	}
	// This fails if the cached pod is stale, because its tolerations may have changed.
	if err := evict.Pod(ctx, c.Client, p, "DeletionByTaintManager", "Taint manager: deleting due to NoExecute taint"); err != nil {
		return err
	}
	c.Recorder.Eventf(p, corev1.EventTypeNormal, "TaintManagerEviction", "Marking for deletion Pod %s/%s", p.Namespace, p.Name)
	return nil
}

// mustLeave reports whether p has to leave node now. If it has to later, it is queued for then.
func (c *Controller) mustLeave(p *corev1.Pod, node *corev1.Node) bool {
	at, stays := due(node.Spec.Taints, p.Spec.Tolerations, later(c.started, boundAt(p)))
	wait := time.Until(at)
	if !stays && wait > 0 {
		c.loop.AddAfter(cache.MetaObjectToName(p), wait)
	}
	return !stays && wait <= 0
}
