// Package serviceaccount ensures that every namespace has the ServiceAccount "default", which pods
// use unless they name another.
package serviceaccount

import (
	"context"
	"errors"
	"fmt"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	corelisters "k8s.io/client-go/listers/core/v1"
	"k8s.io/client-go/tools/cache"

	"github.com/xebec-io/xebec/controllers/reconcile"
)

const (
	workers = 2
	name    = "default"
)

// Controller creates the account wherever it is missing.
type Controller struct {
	reconcile.Config
	loop       *reconcile.Loop[cache.ObjectName]
	namespaces corelisters.NamespaceLister
	accounts   corelisters.ServiceAccountLister
}

// New registers the controller with the informers.
func New(cfg reconcile.Config) (*Controller, error) {
	core := cfg.Informers.Core().V1()
	c := &Controller{Config: cfg, namespaces: core.Namespaces().Lister(), accounts: core.ServiceAccounts().Lister()}
	c.loop = reconcile.NewLoop(cfg, "serviceaccount", workers, c.reconcile)
	return c, errors.Join(
		reconcile.Watch(c.loop, core.Namespaces().Informer(), func(_, new *corev1.Namespace) {
			if new != nil {
				c.loop.Add(cache.MetaObjectToName(new))
			}
		}),
		reconcile.Watch(c.loop, core.ServiceAccounts().Informer(), func(old, new *corev1.ServiceAccount) {
			if new == nil && old.Name == name {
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
	if _, err := c.accounts.ServiceAccounts(ns.Name).Get(name); !apierrors.IsNotFound(err) {
		return err
	}
	c.loop.ConfirmCreation(key)
	account := &corev1.ServiceAccount{ObjectMeta: metav1.ObjectMeta{Namespace: ns.Name, Name: name}}
	_, err = c.Client.CoreV1().ServiceAccounts(ns.Name).Create(ctx, account, metav1.CreateOptions{})
	if err != nil && !apierrors.IsAlreadyExists(err) && !apierrors.HasStatusCause(err, corev1.NamespaceTerminatingCause) {
		return fmt.Errorf("create service account %s: %w", name, err)
	}
	return nil
}
