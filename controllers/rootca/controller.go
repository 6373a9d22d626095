// Package rootca publishes the ConfigMap "kube-root-ca.crt" in every namespace. Pods use it to
// verify the API server's certificate.
package rootca

import (
	"context"
	"errors"
	"fmt"
	"maps"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	corelisters "k8s.io/client-go/listers/core/v1"
	"k8s.io/client-go/tools/cache"

	"github.com/xebec-io/xebec/controllers/reconcile"
)

const (
	workers = 2
	name    = "kube-root-ca.crt"
	entry   = "ca.crt"
	// Kubernetes puts this note on the ConfigMap.
	annotation  = "kubernetes.io/description"
	description = "Contains a CA bundle that can be used to verify the kube-apiserver when using internal endpoints such as the internal service IP or kubernetes.default.svc. No other usage is guaranteed across distributions of Kubernetes clusters."
)

// Controller creates the ConfigMap and resets its data to the bundle.
type Controller struct {
	reconcile.Config
	data       map[string]string
	loop       *reconcile.Loop[cache.ObjectName]
	namespaces corelisters.NamespaceLister
	maps       corelisters.ConfigMapLister
}

// New registers the controller with the informers. bundle is PEM.
func New(cfg reconcile.Config, bundle []byte) (*Controller, error) {
	core := cfg.Informers.Core().V1()
	c := &Controller{Config: cfg, data: map[string]string{entry: string(bundle)}, namespaces: core.Namespaces().Lister(), maps: core.ConfigMaps().Lister()}
	c.loop = reconcile.NewLoop(cfg, "rootca", workers, c.reconcile)
	return c, errors.Join(
		reconcile.Watch(c.loop, core.Namespaces().Informer(), func(_, new *corev1.Namespace) {
			if new != nil {
				c.loop.Add(cache.MetaObjectToName(new))
			}
		}),
		reconcile.Watch(c.loop, core.ConfigMaps().Informer(), func(old, new *corev1.ConfigMap) {
			if old != nil && old.Name == name {
				c.loop.Add(cache.ObjectName{Name: old.Namespace})
			}
		}),
	)
}

// Run works until ctx ends.
func (c *Controller) Run(ctx context.Context) error { return c.loop.Run(ctx) }

func (c *Controller) reconcile(ctx context.Context, key cache.ObjectName) error {
	ns, err := c.namespaces.Get(key.Name)
	if apierrors.IsNotFound(err) || err == nil && ns.DeletionTimestamp != nil {
		return nil
	}
	if err != nil {
		return err
	}
	api := c.Client.CoreV1().ConfigMaps(ns.Name)
	current, err := c.maps.ConfigMaps(ns.Name).Get(name)
	switch {
	case apierrors.IsNotFound(err):
		c.loop.ConfirmCreation(key)
		_, err = api.Create(ctx, &corev1.ConfigMap{
			ObjectMeta: metav1.ObjectMeta{Namespace: ns.Name, Name: name, Annotations: map[string]string{annotation: description}},
			Data:       c.data,
		}, metav1.CreateOptions{})
		if apierrors.IsAlreadyExists(err) || apierrors.HasStatusCause(err, corev1.NamespaceTerminatingCause) {
			return nil
		}
	case err == nil && !maps.Equal(current.Data, c.data):
		current = current.DeepCopy()
		current.Data, current.BinaryData = c.data, nil
		_, err = api.Update(ctx, current, metav1.UpdateOptions{})
	}
	if err != nil {
		return fmt.Errorf("write config map %s: %w", name, err)
	}
	return nil
}
