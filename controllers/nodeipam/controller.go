package nodeipam

import (
	"context"
	"encoding/json"
	"fmt"
	"net/netip"
	"sync"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	corelisters "k8s.io/client-go/listers/core/v1"
	"k8s.io/client-go/tools/cache"

	"github.com/xebec-io/xebec/controllers/reconcile"
)

// Controller allocates the pod CIDRs of all nodes.
type Controller struct {
	reconcile.Config
	loop  *reconcile.Loop[cache.ObjectName]
	nodes corelisters.NodeLister

	mu     sync.Mutex // guards ranges: the event handler releases while the worker allocates
	ranges *ranges
}

// New registers the controller with the informers. Each node gets a subnet of all with a prefix
// length of bits.
func New(cfg reconcile.Config, all netip.Prefix, bits int) (*Controller, error) {
	ranges, err := newRanges(all, bits)
	if err != nil {
		return nil, err
	}
	nodes := cfg.Informers.Core().V1().Nodes()
	c := &Controller{Config: cfg, nodes: nodes.Lister(), ranges: ranges}
	c.loop = reconcile.NewLoop(cfg, "nodeipam", 1, c.reconcile)
	return c, reconcile.Watch(c.loop, nodes.Informer(), c.nodeChanged)
}

// Run works until ctx ends. It first lists the existing allocations from the server, because the
// cache may be stale.
func (c *Controller) Run(ctx context.Context) error {
	nodes, err := c.Client.CoreV1().Nodes().List(ctx, metav1.ListOptions{})
	if err != nil {
		return fmt.Errorf("list the allocated pod CIDRs: %w", err)
	}
	for i := range nodes.Items {
		c.nodeChanged(nil, &nodes.Items[i])
	}
	return c.loop.Run(ctx)
}

func (c *Controller) nodeChanged(old, new *corev1.Node) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if new == nil {
		c.ranges.release(old.Name)
		return
	}
	if new.Spec.PodCIDR == "" {
		c.loop.Add(cache.MetaObjectToName(new))
		return
	}
	part, err := netip.ParsePrefix(new.Spec.PodCIDR)
	if err == nil {
		err = c.ranges.hold(new.Name, part)
	}
	if err != nil && old == nil {
		c.Logger.Error("node IPAM found an invalid or duplicate pod CIDR: delete the node and register it again", "node", new.Name, "range", new.Spec.PodCIDR, "err", err)
	}
}

func (c *Controller) reconcile(ctx context.Context, key cache.ObjectName) error {
	node, err := c.nodes.Get(key.Name)
	if apierrors.IsNotFound(err) || err == nil && node.Spec.PodCIDR != "" {
		return nil
	}
	if err != nil {
		return err
	}
	c.mu.Lock()
	part, ok := c.ranges.give(node.Name)
	c.mu.Unlock()
	if !ok {
		c.Recorder.Event(node, corev1.EventTypeWarning, "CIDRNotAvailable", "Node has no pod range: all are taken")
		return fmt.Errorf("no pod range is left")
	}
	// The preconditions keep the subnet from going to a new node of the same name.
	patch, err := json.Marshal(map[string]any{
		"metadata": map[string]any{"uid": node.UID, "resourceVersion": node.ResourceVersion},
		"spec":     map[string]any{"podCIDR": part.String(), "podCIDRs": []string{part.String()}},
	})
	if err != nil {
		return err
	}
	if _, err := c.Client.CoreV1().Nodes().Patch(ctx, node.Name, types.MergePatchType, patch, metav1.PatchOptions{}); err != nil {
		return fmt.Errorf("write pod range %v: %w", part, err)
	}
	c.Logger.Info("node IPAM allocated a pod CIDR", "node", node.Name, "range", part)
	return nil
}
