// Package runtimeclass publishes the container runtimes that nodes report in their status. It labels
// each node with its runtimes, and creates a RuntimeClass that selects the label.
//
// It knows only the handlers of package runtimehandler, so a node cannot choose the name or the
// content of a RuntimeClass. It never changes or deletes a RuntimeClass.
package runtimeclass

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	nodev1 "k8s.io/api/node/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"
	corelisters "k8s.io/client-go/listers/core/v1"
	nodelisters "k8s.io/client-go/listers/node/v1"

	"github.com/xebec-io/xebec/controllers/reconcile"
	"github.com/xebec-io/xebec/internal/kube/runtimehandler"
)

// key names either a node to label or a RuntimeClass to create.
type key struct{ node, class string }

// Controller keeps the labels and creates the RuntimeClasses.
type Controller struct {
	reconcile.Config
	loop    *reconcile.Loop[key]
	nodes   corelisters.NodeLister
	classes nodelisters.RuntimeClassLister
}

// New registers the controller with the informers.
func New(cfg reconcile.Config) (*Controller, error) {
	nodes, classes := cfg.Informers.Core().V1().Nodes(), cfg.Informers.Node().V1().RuntimeClasses()
	c := &Controller{Config: cfg, nodes: nodes.Lister(), classes: classes.Lister()}
	c.loop = reconcile.NewLoop(cfg, "runtimeclass", 1, func(ctx context.Context, k key) error {
		if k.node != "" {
			return c.labelNode(ctx, k.node)
		}
		return c.createClass(ctx, k.class)
	})
	return c, errors.Join(
		reconcile.Watch(c.loop, nodes.Informer(), func(_, node *corev1.Node) {
			if node == nil {
				return
			}
			if len(labelChanges(node)) > 0 {
				c.loop.Add(key{node: node.Name})
			}
			for _, handler := range runtimehandler.All() {
				if reports(node, handler) {
					c.loop.Add(key{class: handler})
				}
			}
		}),
		reconcile.Watch(c.loop, classes.Informer(), func(old, class *nodev1.RuntimeClass) {
			if class == nil && slices.Contains(runtimehandler.All(), old.Name) {
				c.loop.Add(key{class: old.Name})
			}
		}),
	)
}

// Run works until ctx ends.
func (c *Controller) Run(ctx context.Context) error { return c.loop.Run(ctx) }

func (c *Controller) labelNode(ctx context.Context, name string) error {
	node, err := c.nodes.Get(name)
	if err != nil {
		return nil // The node is gone.
	}
	changes := labelChanges(node)
	if len(changes) == 0 {
		return nil
	}
	patch, err := json.Marshal(map[string]any{"metadata": map[string]any{"labels": changes}})
	if err == nil {
		_, err = c.Client.CoreV1().Nodes().Patch(ctx, name, types.MergePatchType, patch, metav1.PatchOptions{})
	}
	if err != nil && !apierrors.IsNotFound(err) {
		return fmt.Errorf("label node %s: %w", name, err)
	}
	return nil
}

func (c *Controller) createClass(ctx context.Context, handler string) error {
	if _, err := c.classes.Get(handler); !apierrors.IsNotFound(err) {
		return err
	}
	nodes, err := c.nodes.List(labels.Everything())
	if err != nil || !slices.ContainsFunc(nodes, func(node *corev1.Node) bool { return reports(node, handler) }) {
		return err
	}
	c.loop.ConfirmCreation(key{class: handler})
	_, err = c.Client.NodeV1().RuntimeClasses().Create(ctx, class(handler), metav1.CreateOptions{})
	if err != nil && !apierrors.IsAlreadyExists(err) {
		return fmt.Errorf("create RuntimeClass %s: %w", handler, err)
	}
	return nil
}
