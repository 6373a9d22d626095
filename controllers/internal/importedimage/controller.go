// Package importedimage copies the images that an administrator imported to the nodes that lack
// them, such as those that join later.
//
// It streams each image from a node that has it, so nodes need no access to one another. The
// receiver verifies the content against the [ociimage.Record]. The controller removes nothing.
package importedimage

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	corelisters "k8s.io/client-go/listers/core/v1"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/util/workqueue"

	"github.com/xebec-io/xebec/controllers/reconcile"
	"github.com/xebec-io/xebec/internal/oci/ociimage"
)

const (
	workers    = 4
	maxSources = 16        // asked for an image in one attempt
	nodeLimit  = time.Hour // for one attempt at all images of a node
	// A retry can cost a whole transfer, so the loop's own back-off is too fast.
	firstRetry, resync = 2 * time.Second, 10 * time.Minute
)

// Controller reconciles nodes by name.
type Controller struct {
	reconcile.Config
	*reconcile.Loop[string]
	api        *rest.Config
	nodes      corelisters.NodeLister
	configMaps corelisters.ConfigMapLister
	retries    workqueue.TypedRateLimiter[string]
	running    sync.Map // the context.CancelFunc of each node that is being reconciled
}

// New registers the controller with the informers.
func New(cfg reconcile.Config, api *rest.Config) (*Controller, error) {
	core := cfg.Informers.Core().V1()
	c := &Controller{
		Config: cfg, api: api, nodes: core.Nodes().Lister(), configMaps: core.ConfigMaps().Lister(),
		retries: workqueue.NewTypedItemExponentialFailureRateLimiter[string](firstRetry, resync),
	}
	c.Loop = reconcile.NewLoop(cfg, "imported-image", workers, c.reconcile)
	c.StuckAfter(nodeLimit + time.Minute)
	return c, errors.Join(
		reconcile.Watch(c.Loop, core.Nodes().Informer(), func(old, new *corev1.Node) {
			if receives(old) != receives(new) {
				c.Add(cmp.Or(new, old).Name)
			}
		}),
		reconcile.Watch(c.Loop, core.ConfigMaps().Informer(), c.configMapChanged),
	)
}

func (c *Controller) configMapChanged(old, new *corev1.ConfigMap) {
	if m := cmp.Or(new, old); m.Namespace != metav1.NamespaceSystem || m.Name != ociimage.RecordsName {
		return
	}
	if withdraws(old, new) { // A running copy would bring back what was just removed.
		for _, cancel := range c.running.Range {
			cancel.(context.CancelFunc)()
		}
	}
	nodes, _ := c.nodes.List(labels.Everything()) // A lister does not fail.
	for _, node := range nodes {
		c.Add(node.Name)
	}
}

func (c *Controller) reconcile(ctx context.Context, name string) error {
	ctx, cancel := context.WithTimeout(ctx, nodeLimit)
	defer cancel()
	c.running.Store(name, cancel) // before the records are read
	defer c.running.Delete(name)

	node, _ := c.nodes.Get(name) // Both listers fail only for an absent object.
	records, _ := c.configMaps.ConfigMaps(metav1.NamespaceSystem).Get(ociimage.RecordsName)
	if !receives(node) || records == nil || len(records.Data) == 0 {
		c.retries.Forget(name)
		return nil
	}
	switch err := c.supply(ctx, node, ociimage.ParseRecords(records)); {
	case err == nil || errors.Is(err, ociimage.ErrOldNode):
		c.retries.Forget(name)
		c.AddAfter(name, resync)
	case !errors.Is(ctx.Err(), context.Canceled):
		c.Recorder.Eventf(node, corev1.EventTypeWarning, "ImageCopyFailed", "%.1000v", err)
		c.AddAfter(name, c.retries.When(name))
	}
	return nil
}

// supply copies the images that a node lacks. One that fails does not stop the others.
func (c *Controller) supply(ctx context.Context, node *corev1.Node, records map[string]ociimage.Record) error {
	to := ociimage.Node{Node: node, API: c.api}
	have, err := to.Images(ctx)
	if err != nil {
		return fmt.Errorf("list the node's images: %w", err)
	}
	var failed []error
	for name, target := range missing(records, node.Status.NodeInfo.Architecture, have) {
		if err := to.Copy(ctx, name, target, c.sources(node)); err != nil {
			failed = append(failed, fmt.Errorf("copy image %s: %v", name, err)) // Not %w: an old source is a failure.
		} else {
			c.Recorder.Eventf(node, corev1.EventTypeNormal, "ImageCopied", "Copied the imported image %s from another node", name)
		}
	}
	return errors.Join(failed...)
}

// sources chooses at random, which spreads the load and gets past a node that sends bad data.
func (c *Controller) sources(to *corev1.Node) (list []ociimage.Node) {
	nodes, _ := c.nodes.List(labels.Everything())
	nodes = slices.DeleteFunc(nodes, func(from *corev1.Node) bool { return !canSend(from, to) })
	for _, i := range rand.Perm(len(nodes))[:min(len(nodes), maxSources)] {
		list = append(list, ociimage.Node{Node: nodes[i], API: c.api})
	}
	return list
}
