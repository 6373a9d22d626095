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
	loop        *reconcile.Loop[cache.ObjectName]
	nodes       corelisters.NodeLister
	*allocation // a pointer, because Controller is released as a comparable type
}

type allocation struct {
	mu    sync.Mutex // guards pools: the event handler releases while the worker allocates
	pools []*ranges  // one for each IP family, the primary first
}

// New is [NewDualStack] for one IP family. Each node gets a subnet of all with a prefix length of
// bits.
func New(cfg reconcile.Config, all netip.Prefix, bits int) (*Controller, error) {
	return NewDualStack(cfg, Pool{all, bits}, Pool{})
}

// NewDualStack registers the controller with the informers. A secondary pool without a range is
// ignored.
func NewDualStack(cfg reconcile.Config, primary, secondary Pool) (*Controller, error) {
	nodes := cfg.Informers.Core().V1().Nodes()
	c := &Controller{Config: cfg, nodes: nodes.Lister(), allocation: &allocation{}}
	pools := []Pool{primary}
	if secondary.Range.IsValid() {
		pools = append(pools, secondary)
	}
	for _, p := range pools {
		r, err := newRanges(p.Range, p.Bits)
		if err != nil {
			return nil, err
		}
		c.pools = append(c.pools, r)
	}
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
		for _, r := range c.pools {
			r.release(old.Name)
		}
		return
	}
	if old == nil || new.Spec.PodCIDR == "" || old.Spec.PodCIDR == "" || maxPods(old) != maxPods(new) {
		c.loop.Add(cache.MetaObjectToName(new))
	}
	if new.Spec.PodCIDR == "" {
		return
	}
	for _, r := range c.pools {
		if part := r.subnetOf(new); part.IsValid() {
			if err := r.hold(new.Name, part); err != nil && old == nil {
				c.Logger.Error("node IPAM found a duplicate pod CIDR: delete the node and register it again", "node", new.Name, "err", err)
			}
		}
	}
}

func maxPods(node *corev1.Node) int { return int(node.Status.Capacity.Pods().Value()) }

// subnetOf returns the node's pod CIDR in the family of r, or the zero Prefix.
func (r *ranges) subnetOf(node *corev1.Node) netip.Prefix {
	for _, text := range append([]string{node.Spec.PodCIDR}, node.Spec.PodCIDRs...) {
		if p, err := netip.ParsePrefix(text); err == nil && p.Addr().Is4() == r.all.Addr().Is4() {
			return p
		}
	}
	return netip.Prefix{}
}

func (c *Controller) reconcile(ctx context.Context, key cache.ObjectName) error {
	node, err := c.nodes.Get(key.Name)
	if apierrors.IsNotFound(err) {
		return nil
	} else if err != nil {
		return err
	}
	if node.Spec.PodCIDR != "" {
		c.warn(node)
		return nil
	}
	parts, err := c.give(node.Name)
	if err != nil {
		c.Recorder.Event(node, corev1.EventTypeWarning, "CIDRNotAvailable", err.Error())
		return err
	}
	// The preconditions keep the subnets from going to a new node of the same name.
	patch, err := json.Marshal(map[string]any{
		"metadata": map[string]any{"uid": node.UID, "resourceVersion": node.ResourceVersion},
		"spec":     map[string]any{"podCIDR": parts[0], "podCIDRs": parts},
	})
	if err != nil {
		return err
	}
	if _, err := c.Client.CoreV1().Nodes().Patch(ctx, node.Name, types.MergePatchType, patch, metav1.PatchOptions{}); err != nil {
		return fmt.Errorf("write pod CIDRs %v: %w", parts, err)
	}
	c.Logger.Info("node IPAM allocated pod CIDRs", "node", node.Name, "ranges", parts)
	return nil
}

// give returns a subnet of each family. If one family has none left, the node keeps what it has got
// of the other for the next attempt.
func (c *Controller) give(node string) ([]string, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	var parts []string
	for _, r := range c.pools {
		part, ok := r.give(node)
		if !ok {
			return nil, fmt.Errorf("the pod range %s has no free /%d left, so the node cannot run pods: delete nodes that are gone", r.all, r.bits)
		}
		parts = append(parts, part.String())
	}
	return parts, nil
}

// warn reports pod CIDRs that do not suit the node. They are immutable, so the user has to act.
func (c *Controller) warn(node *corev1.Node) {
	for _, r := range c.pools {
		part := r.subnetOf(node)
		if !part.IsValid() {
			c.Recorder.Eventf(node, corev1.EventTypeWarning, "CIDRFamilyMissing",
				"The node has no part of the pod range %s: drain it and delete the Node object, so that it registers again", r.all)
		} else if err := (Pool{part, part.Bits()}).CheckRoom(maxPods(node)); err != nil {
			c.Recorder.Event(node, corev1.EventTypeWarning, "CIDRTooSmall", err.Error())
		}
	}
}
