package nodelifecycle

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	corelisters "k8s.io/client-go/listers/core/v1"
	"k8s.io/client-go/tools/cache"

	"github.com/xebec-io/xebec/controllers/pod"
	"github.com/xebec-io/xebec/controllers/reconcile"
)

const workers = 4

// taintRetry is the requeue delay for a node whose NoExecute taint was rate-limited.
const taintRetry = 5 * time.Second

// Controller monitors the heartbeats of all nodes and maintains their taints.
type Controller struct {
	reconcile.Config
	grace time.Duration
	loop  *reconcile.Loop[cache.ObjectName]
	nodes corelisters.NodeLister
	pods  cache.Indexer

	mu         sync.Mutex // guards the following
	heartbeats map[string]heartbeat
	zones      *zones
	podsMarked map[string]bool // nodes with Ready=False whose pods were marked as not ready
}

// heartbeat is a node's last status update or lease renewal.
type heartbeat struct {
	received time.Time // by our own clock, so that the nodes' clocks do not matter
	renewal  time.Time // the lease's renewTime
}

// New registers the controller with the informers. A node that sends no heartbeat for longer
// than grace is unreachable.
func New(cfg reconcile.Config, grace time.Duration) (*Controller, error) {
	nodes, leases := cfg.Informers.Core().V1().Nodes(), cfg.Informers.Coordination().V1().Leases()
	pods := cfg.Informers.Core().V1().Pods().Informer()
	c := &Controller{
		Config:     cfg,
		grace:      grace,
		nodes:      nodes.Lister(),
		pods:       pods.GetIndexer(),
		heartbeats: map[string]heartbeat{},
		zones:      newZones(),
		podsMarked: map[string]bool{},
	}
	c.loop = reconcile.NewLoop(cfg, "nodelifecycle", workers, c.reconcile)
	return c, errors.Join(
		reconcile.Watch(c.loop, nodes.Informer(), c.nodeChanged),
		reconcile.Watch(c.loop, pods, c.podChanged),
		reconcile.Watch(c.loop, leases.Informer(), func(_, new *coordinationv1.Lease) {
			if new != nil && new.Namespace == corev1.NamespaceNodeLease {
				c.observeLease(new)
			}
		}),
	)
}

// Run works until ctx ends.
func (c *Controller) Run(ctx context.Context) error { return c.loop.Run(ctx) }

// observeStatus records a heartbeat in the node's status.
func (c *Controller) observeStatus(node string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.heartbeats[node] = heartbeat{received: time.Now(), renewal: c.heartbeats[node].renewal}
}

// observeLease records a heartbeat if the lease was renewed since it was last seen.
func (c *Controller) observeLease(lease *coordinationv1.Lease) {
	if lease.Spec.RenewTime == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.heartbeats[lease.Name].renewal.Equal(lease.Spec.RenewTime.Time) {
		c.heartbeats[lease.Name] = heartbeat{received: time.Now(), renewal: lease.Spec.RenewTime.Time}
	}
}

func (c *Controller) nodeChanged(old, new *corev1.Node) {
	switch {
	case new == nil:
		c.mu.Lock()
		delete(c.heartbeats, old.Name)
		delete(c.podsMarked, old.Name)
		c.mu.Unlock()
		c.loop.Add(cache.MetaObjectToName(old))
		return
	case old == nil:
		c.observeStatus(new.Name)
	case old.ResourceVersion == new.ResourceVersion:
		return
	case statusHeartbeat(old).Before(statusHeartbeat(new)):
		c.observeStatus(new.Name)
	}
	c.mu.Lock()
	c.zones.set(new, readiness(new.Status.Conditions) == corev1.ConditionTrue)
	c.mu.Unlock()
	c.loop.Add(cache.MetaObjectToName(new))
}

// statusHeartbeat returns the latest heartbeat time in a node's conditions.
func statusHeartbeat(node *corev1.Node) (latest time.Time) {
	for _, condition := range node.Status.Conditions {
		if condition.LastHeartbeatTime.After(latest) {
			latest = condition.LastHeartbeatTime.Time
		}
	}
	return latest
}

func (c *Controller) reconcile(ctx context.Context, key cache.ObjectName) error {
	node, err := c.nodes.Get(key.Name)
	if apierrors.IsNotFound(err) {
		c.updateZones(func() { c.zones.remove(key.Name) })
		return nil
	}
	if err != nil {
		return err
	}
	conditions, again := checkHeartbeat(node, c.lastHeartbeat(node.Name), time.Now(), c.grace)
	expired := again == 0 && readiness(node.Status.Conditions) != corev1.ConditionUnknown
	if expired {
		// The lease cache may be stale.
		lease, err := c.Client.CoordinationV1().Leases(corev1.NamespaceNodeLease).Get(ctx, node.Name, metav1.GetOptions{})
		if err != nil && !apierrors.IsNotFound(err) {
			return fmt.Errorf("get the node's lease: %w", err)
		}
		if err == nil {
			c.observeLease(lease)
		}
		conditions, again = checkHeartbeat(node, c.lastHeartbeat(node.Name), time.Now(), c.grace)
		expired = again == 0
	}
	if again > 0 {
		c.loop.AddAfter(key, again)
	}
	if expired {
		if node, err = c.updateStatus(ctx, node, conditions); err != nil {
			return err
		}
		c.Logger.Warn("node lifecycle controller marked a node as unreachable", "node", node.Name, "grace", c.grace)
		c.Recorder.Eventf(node, corev1.EventTypeNormal, "NodeNotReady", "Node %s status is now: NodeNotReady", node.Name)
	}
	return errors.Join(c.taint(ctx, node, conditions), c.syncPodReadiness(ctx, node, readiness(conditions)))
}

// syncPodReadiness marks the pods of a node that is not ready. A kubelet that reports its node as
// not ready may still know better about single pods, so it is overruled only once per transition.
func (c *Controller) syncPodReadiness(ctx context.Context, node *corev1.Node, ready corev1.ConditionStatus) error {
	c.mu.Lock()
	marked := c.podsMarked[node.Name]
	c.mu.Unlock()
	if ready == corev1.ConditionUnknown || ready == corev1.ConditionFalse && !marked {
		if err := c.markPodsNotReady(ctx, node); err != nil {
			return err
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.podsMarked[node.Name] = ready == corev1.ConditionFalse
	return nil
}

// podChanged catches a pod that the cache shows as ready only after its node became unreachable.
func (c *Controller) podChanged(_, new *corev1.Pod) {
	if new == nil || !pod.Ready(new) {
		return
	}
	if node, err := c.nodes.Get(new.Spec.NodeName); err == nil && readiness(node.Status.Conditions) == corev1.ConditionUnknown {
		c.loop.Add(cache.MetaObjectToName(node))
	}
}

func (c *Controller) lastHeartbeat(node string) time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.heartbeats[node].received
}

func (c *Controller) updateStatus(ctx context.Context, node *corev1.Node, conditions []corev1.NodeCondition) (*corev1.Node, error) {
	node = node.DeepCopy()
	node.Status.Conditions = conditions
	updated, err := c.Client.CoreV1().Nodes().UpdateStatus(ctx, node, metav1.UpdateOptions{})
	if err != nil {
		return nil, fmt.Errorf("mark node as unreachable: %w", err)
	}
	return updated, nil
}

func (c *Controller) taint(ctx context.Context, node *corev1.Node, conditions []corev1.NodeCondition) error {
	// The cache does not show yet a status that was just written.
	disrupted := c.updateZones(func() { c.zones.set(node, readiness(conditions) == corev1.ConditionTrue) })
	wanted, refused := taints(node, conditions, time.Now(), disrupted, func() bool {
		c.mu.Lock()
		defer c.mu.Unlock()
		return c.zones.allow(node, time.Now(), c.grace)
	})
	if refused {
		c.loop.AddAfter(cache.MetaObjectToName(node), taintRetry)
	}
	if equality.Semantic.DeepEqual(node.Spec.Taints, wanted) {
		return nil
	}
	if wanted == nil {
		wanted = []corev1.Taint{}
	}
	patch, err := json.Marshal(map[string]any{
		"metadata": map[string]any{"resourceVersion": node.ResourceVersion},
		"spec":     map[string]any{"taints": wanted},
	})
	if err != nil {
		return err
	}
	if _, err := c.Client.CoreV1().Nodes().Patch(ctx, node.Name, types.MergePatchType, patch, metav1.PatchOptions{}); err != nil {
		return fmt.Errorf("taint node: %w", err)
	}
	return nil
}

// updateZones applies a change to the zones and reports whether the cluster is fully disrupted. When
// a full disruption begins or ends, it queues all nodes.
func (c *Controller) updateZones(change func()) (disrupted bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	change()
	if c.zones.evaluate(time.Now()) {
		if c.zones.disrupted {
			c.Logger.Warn("node lifecycle controller suspended evictions: no node is ready")
		} else {
			c.Logger.Info("node lifecycle controller resumed evictions")
		}
		for node := range c.heartbeats {
			c.loop.Add(cache.ObjectName{Name: node})
		}
	}
	return c.zones.disrupted
}

// markPodsNotReady sets the Ready condition of a node's pods to False, so that Services stop sending
// traffic to them.
func (c *Controller) markPodsNotReady(ctx context.Context, node *corev1.Node) error {
	var failures []error
	for _, p := range pod.OnNode(c.pods, node.Name) {
		if !pod.Ready(p) {
			continue
		}
		patch, err := json.Marshal(map[string]any{
			"metadata": map[string]any{"uid": p.UID},
			"status": map[string]any{"conditions": []corev1.PodCondition{{
				Type: corev1.PodReady, Status: corev1.ConditionFalse, Reason: "NodeNotReady", Message: "The pod's node is not ready.",
				ObservedGeneration: p.Generation, LastTransitionTime: metav1.Now(),
			}}},
		})
		if err != nil {
			return err
		}
		_, err = c.Client.CoreV1().Pods(p.Namespace).Patch(ctx, p.Name, types.StrategicMergePatchType, patch, metav1.PatchOptions{}, "status")
		if err != nil && !apierrors.IsNotFound(err) {
			failures = append(failures, fmt.Errorf("mark pod %s/%s as not ready: %w", p.Namespace, p.Name, err))
			continue
		}
		c.Recorder.Event(p, corev1.EventTypeWarning, "NodeNotReady", "Node is not ready")
	}
	return errors.Join(failures...)
}
