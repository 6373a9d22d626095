package namespace

import (
	"context"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/metadata"

	"github.com/xebec-io/xebec/controllers/reconcile"
	"github.com/xebec-io/xebec/controllers/resource"
)

const (
	workers           = 4
	parallelDeletions = 16 // for each worker
	// admissionDelay precedes the first pass. Another master may admit an object until it learns that
	// the namespace is terminating, and that object must not outlive the namespace.
	admissionDelay = 5 * time.Second
	// pageSize limits the objects in one list response.
	pageSize = 500
)

// key names one incarnation of a namespace.
type key struct {
	name string
	uid  types.UID
}

// Controller empties and finalizes terminating namespaces.
type Controller struct {
	reconcile.Config
	objects metadata.Interface
	loop    *reconcile.Loop[key]
}

// New registers the controller with the informers. It accesses all resources through objects.
func New(cfg reconcile.Config, objects metadata.Interface) (*Controller, error) {
	c := &Controller{Config: cfg, objects: objects}
	c.loop = reconcile.NewLoop(cfg, "namespace", workers, c.reconcile)
	return c, reconcile.Watch(c.loop, cfg.Informers.Core().V1().Namespaces().Informer(), func(old, new *corev1.Namespace) {
		if awaitsCleanup(new) && !awaitsCleanup(old) {
			c.loop.AddAfter(key{new.Name, new.UID}, admissionDelay)
		}
	})
}

// Run works until ctx ends.
func (c *Controller) Run(ctx context.Context) error { return c.loop.Run(ctx) }

func awaitsCleanup(ns *corev1.Namespace) bool {
	return ns != nil && ns.DeletionTimestamp != nil && slices.Contains(ns.Spec.Finalizers, corev1.FinalizerKubernetes)
}

// live reads the namespace from the server. It returns nil if this incarnation needs no cleanup any
// more. The cache must not decide that: content is deleted by the name of its namespace, and a new
// namespace may have that name by now.
func (c *Controller) live(ctx context.Context, k key) (*corev1.Namespace, error) {
	ns, err := c.Client.CoreV1().Namespaces().Get(ctx, k.name, metav1.GetOptions{})
	switch {
	case apierrors.IsNotFound(err):
		return nil, nil
	case err != nil:
		return nil, fmt.Errorf("get namespace: %w", err)
	case ns.UID != k.uid || !awaitsCleanup(ns):
		return nil, nil
	}
	return ns, nil
}

func (c *Controller) reconcile(ctx context.Context, k key) error {
	ns, err := c.live(ctx, k)
	if ns == nil {
		return err
	}
	served, discoveryErr := resource.Served(c.Client.Discovery())
	found := c.deleteContent(ctx, k, served)
	if ns, err = c.updateStatus(ctx, ns, describe(ns.Status.Conditions, found, discoveryErr, time.Now())); err != nil {
		return err
	}
	if !empty(found, discoveryErr) {
		c.loop.AddAfter(k, pollInterval(time.Since(ns.DeletionTimestamp.Time)))
		return nil
	}
	ns.Spec.Finalizers = slices.DeleteFunc(ns.Spec.Finalizers, func(f corev1.FinalizerName) bool { return f == corev1.FinalizerKubernetes })
	if _, err := c.Client.CoreV1().Namespaces().Finalize(ctx, ns, metav1.UpdateOptions{}); err != nil && !apierrors.IsNotFound(err) {
		return fmt.Errorf("finalize: %w", err)
	}
	c.Logger.Info("namespace controller finalized a namespace", "namespace", ns.Name)
	return nil
}

// deleteContent deletes everything in the namespace. The other resources wait until the pods are
// gone, so that no pod outlives the NetworkPolicy that restricts it.
func (c *Controller) deleteContent(ctx context.Context, k key, served []resource.Resource) []content {
	var found []content
	for _, pods := range []bool{true, false} {
		for _, r := range served {
			isPods := r.Group == "" && r.Resource == "pods"
			if isPods == pods && r.Preferred && r.Namespaced && r.Can("delete", "list") {
				found = append(found, c.deleteResource(ctx, k, r))
			}
		}
		if !empty(found, nil) {
			break
		}
	}
	return found
}

// deleteResource deletes the objects of one resource and returns what remains.
func (c *Controller) deleteResource(ctx context.Context, k key, r resource.Resource) content {
	api := c.objects.Resource(r.GroupVersionResource).Namespace(k.name)
	found, uids := list(ctx, api, r)
	if found.err != nil || len(uids) == 0 {
		return found
	}
	// A pass takes many requests. Check that the listed objects are not a successor's.
	if ns, err := c.live(ctx, k); ns == nil {
		found.err = err
		return found
	}
	// DeleteCollection would also take the objects of a namespace that was made since that check.
	var deletions errgroup.Group
	deletions.SetLimit(parallelDeletions)
	for name, uid := range uids {
		deletions.Go(func() error {
			err := api.Delete(ctx, name, metav1.DeleteOptions{
				PropagationPolicy: new(metav1.DeletePropagationBackground), Preconditions: &metav1.Preconditions{UID: &uid},
			})
			if apierrors.IsNotFound(err) || apierrors.IsConflict(err) {
				return nil
			}
			return err
		})
	}
	err := deletions.Wait()
	found, _ = list(ctx, api, r)
	if err != nil {
		found.err = fmt.Errorf("delete %s: %w", r.GroupResource(), err)
	}
	return found
}

// list counts the objects of a resource. It also returns their UIDs by name.
func list(ctx context.Context, api metadata.ResourceInterface, r resource.Resource) (found content, uids map[string]types.UID) {
	found, uids = content{resource: r.GroupVersionResource, finalizers: map[string]int{}}, map[string]types.UID{}
	for next := ""; ; {
		page, err := api.List(ctx, metav1.ListOptions{Limit: pageSize, Continue: next})
		if apierrors.IsNotFound(err) {
			return found, uids // the resource is no longer served
		}
		if err != nil {
			found.err = fmt.Errorf("list %s: %w", r.GroupResource(), err)
			return found, uids
		}
		for _, item := range page.Items {
			uids[item.Name] = item.UID
			found.left++
			for _, f := range item.Finalizers {
				found.finalizers[f]++
			}
		}
		if next = page.Continue; next == "" {
			return found, uids
		}
	}
}

func (c *Controller) updateStatus(ctx context.Context, ns *corev1.Namespace, conditions []corev1.NamespaceCondition) (*corev1.Namespace, error) {
	if ns.Status.Phase == corev1.NamespaceTerminating && equality.Semantic.DeepEqual(ns.Status.Conditions, conditions) {
		return ns, nil
	}
	ns.Status.Phase, ns.Status.Conditions = corev1.NamespaceTerminating, conditions
	updated, err := c.Client.CoreV1().Namespaces().UpdateStatus(ctx, ns, metav1.UpdateOptions{})
	if err != nil {
		return nil, fmt.Errorf("update status: %w", err)
	}
	return updated, nil
}
