package definition

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"
	"k8s.io/apiextensions-apiserver/pkg/apihelpers"
	apiextensionsv1 "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/apiserver/cache"
	"github.com/xebec-io/xebec/apiserver/registry"
	"github.com/xebec-io/xebec/apiserver/write"
	"github.com/xebec-io/xebec/internal/wait"
)

// Back-off between checks of a terminating CRD. Most custom resources are deleted at once, but one
// with a finalizer may take arbitrarily long.
const (
	minBackoff = 20 * time.Millisecond
	maxBackoff = 5 * time.Second
)

// runFinalizer deletes the custom resources of terminating CRDs, and then removes the CRDs'
// finalizers.
func (c *Controller) runFinalizer(ctx context.Context, changed <-chan struct{}) {
	backoff := wait.Backoff{First: minBackoff, Max: maxBackoff}
	for ctx.Err() == nil {
		waiting := c.deleted()
		for _, crd := range waiting {
			if err := c.finalize(ctx, crd); err != nil && ctx.Err() == nil {
				c.Logger.Warn("CRD finalizer failed to delete custom resources, retrying", "definition", crd.Name, "err", err)
			}
		}
		if len(waiting) == 0 {
			backoff.Reset()
			select {
			case <-changed:
			case <-ctx.Done():
			}
			continue
		}
		backoff.Wait(ctx)
	}
}

// finalize deletes the custom resources of a CRD. When none is left, it removes the cleanup
// finalizer.
func (c *Controller) finalize(ctx context.Context, crd *apiextensionsv1.CustomResourceDefinition) error {
	resource := c.stored(crd.UID)
	done := apiextensionsv1.CustomResourceDefinitionCondition{
		Type: apiextensionsv1.Terminating, Status: apiextensionsv1.ConditionFalse, Reason: "InstanceDeletionCompleted", Message: "removed all instances",
	}
	if resource == nil {
		done.Reason, done.Message = "NeverEstablished", "resource was never established"
	} else {
		left, err := c.deleteObjects(ctx, crd, resource)
		if err != nil || left > 0 {
			return err
		}
	}
	return c.update(ctx, crd.Name, func(now *apiextensionsv1.CustomResourceDefinition) {
		if now.UID != crd.UID {
			return
		}
		apihelpers.SetCRDCondition(now, done)
		now.Finalizers = slices.DeleteFunc(now.Finalizers, func(f string) bool { return f == apiextensionsv1.CustomResourceCleanupFinalizer })
	})
}

// deleteObjects deletes every object of a resource, and returns how many it found.
func (c *Controller) deleteObjects(ctx context.Context, crd *apiextensionsv1.CustomResourceDefinition, resource *registry.Resource) (left int, err error) {
	// Include objects created just before the CRD began terminating.
	if err := c.Cache.Sync(ctx); err != nil {
		return 0, err
	}
	kind := c.Cache.Kind(resource)
	if kind == nil {
		return 0, fmt.Errorf("%s is not in the cache", resource.Name)
	}
	// The CRD may have been force-finalized, and these may be the objects of its successor.
	objects := kind.State()
	if !slices.ContainsFunc(c.deleted(), func(d *apiextensionsv1.CustomResourceDefinition) bool { return d.UID == crd.UID }) {
		return 0, errors.New("the CRD is no longer terminating")
	}
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(8)
	objects.Range(kind.Prefix, "", func(o *cache.Object) bool {
		left++
		g.Go(func() error { return c.delete(ctx, resource, o) })
		return ctx.Err() == nil
	})
	return left, g.Wait()
}

func (c *Controller) delete(ctx context.Context, resource *registry.Resource, o *cache.Object) error {
	obj, err := o.Decoded()
	if err != nil {
		return err
	}
	if obj.GetDeletionTimestamp() != nil {
		return nil
	}
	t := write.Target{Resource: resource, Namespace: obj.GetNamespace(), Name: obj.GetName(), Warn: func(string) {}}
	_, _, err = c.Writer.Delete(ctx, t, metav1.NewPreconditionDeleteOptions(string(obj.GetUID())))
	if apierrors.IsNotFound(err) || apierrors.IsConflict(err) {
		return nil
	}
	return err
}
