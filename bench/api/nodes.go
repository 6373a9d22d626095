package api

import (
	"context"
	"fmt"
	"log/slog"
	"path/filepath"

	"golang.org/x/sync/errgroup"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/xebec-io/xebec/apiserver/authn"
	"github.com/xebec-io/xebec/internal/kube/hollow"
	"github.com/xebec-io/xebec/internal/pki"
)

var administrator = pki.Subject{User: "admin", Groups: []string{authn.Masters}}

// startComponents starts the controller managers and schedulers of a system that has them as
// separate programs.
func (c *cluster) startComponents() error {
	if c.system.components == nil {
		return nil
	}
	for _, p := range c.places {
		config, err := c.local.Kubeconfig("https://"+p.api.String(), administrator)
		if err != nil {
			return err
		}
		kubeconfig := filepath.Join(c.servers.Folder(), p.name+".kubeconfig")
		if err := clientcmd.WriteToFile(*config, kubeconfig); err != nil {
			return err
		}
		for name, command := range c.system.components(c, kubeconfig) {
			if err := c.servers.Start(p.name+"-"+name, command); err != nil {
				return err
			}
		}
	}
	return nil
}

// startNodes returns when all nodes can take pods.
func (c *cluster) startNodes(ctx context.Context) error {
	if !c.controllers {
		return c.each(ctx, c.nodes, func(n int) request { return post("/api/v1/nodes", newNode(n)) })
	}
	if c.wholeNodes {
		deny := &networkingv1.NetworkPolicy{ObjectMeta: metav1.ObjectMeta{Name: "deny"}}
		if err := c.admins[0].do(ctx, post("/apis/networking.k8s.io/v1/namespaces/"+namespace+"/networkpolicies", deny)); err != nil {
			return err
		}
	}
	cfg := hollow.Config{Nodes: c.nodes, Prefix: "node-", MaxPods: 110, Keep: true, KubeletOnly: !c.wholeNodes, Logger: slog.New(slog.DiscardHandler)}
	for _, p := range c.places {
		kubeconfig, err := c.local.Kubeconfig("https://"+p.api.String(), administrator)
		if err != nil {
			return err
		}
		config, err := clientcmd.NewDefaultClientConfig(*kubeconfig, nil).ClientConfig()
		if err != nil {
			return err
		}
		cfg.Masters = append(cfg.Masters, config)
	}
	lifetime, stop := context.WithCancel(context.WithoutCancel(ctx))
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	var running errgroup.Group
	running.Go(func() error {
		err := hollow.Run(lifetime, cfg)
		fail(err)
		return err
	})
	c.stopNodes = func() error { stop(); return running.Wait() }
	return c.poll(ctx, func() (bool, error) {
		usable, err := c.usableNodes(ctx)
		return usable == c.nodes, err
	})
}

// usableNodes counts the nodes without taints.
func (c *cluster) usableNodes(ctx context.Context) (usable int, err error) {
	var list corev1.NodeList
	err = c.admins[0].do(ctx, request{path: "/api/v1/nodes?resourceVersion=0", into: &list})
	for _, n := range list.Items {
		if len(n.Spec.Taints) == 0 {
			usable++
		}
	}
	return usable, err
}

func newNode(n int) *corev1.Node {
	name := fmt.Sprint("node-", n)
	capacity := corev1.ResourceList{corev1.ResourceCPU: resource.MustParse("32"), corev1.ResourceMemory: resource.MustParse("128Gi"), corev1.ResourcePods: resource.MustParse("110")}
	return &corev1.Node{
		ObjectMeta: metav1.ObjectMeta{Name: name, Labels: map[string]string{corev1.LabelHostname: name, corev1.LabelTopologyZone: fmt.Sprint("zone-", n%3)}},
		Status:     corev1.NodeStatus{Capacity: capacity, Allocatable: capacity, Conditions: []corev1.NodeCondition{{Type: corev1.NodeReady, Status: corev1.ConditionTrue}}},
	}
}
