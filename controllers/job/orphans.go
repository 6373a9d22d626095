package job

import (
	"context"
	"errors"
	"fmt"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/client-go/tools/cache"

	"github.com/xebec-io/xebec/controllers/reconcile"
)

// orphanRecheck is the requeue delay for a pod whose Job exists but is not in the cache.
const orphanRecheck = 30 * time.Second

// The orphan loop removes the tracking finalizer from pods that no Job will count: the Job is gone
// or was recreated, it orphaned the pod, or the pod no longer matches its selector.

func (c *Controller) enqueueIfTracked(p *corev1.Pod) {
	if p != nil && tracked(p) {
		c.orphans.Add(cache.MetaObjectToName(p))
	}
}

func (c *Controller) watchOrphans(jobs, pods cache.SharedInformer) error {
	return errors.Join(
		reconcile.Watch(c.orphans, pods, func(_, new *corev1.Pod) { c.enqueueIfTracked(new) }),
		reconcile.Watch(c.orphans, jobs, func(old, new *batchv1.Job) {
			if new == nil {
				for _, p := range c.pods.Owned(old.UID) {
					c.enqueueIfTracked(p)
				}
			}
		}),
	)
}

func (c *Controller) reconcileOrphan(ctx context.Context, key cache.ObjectName) error {
	p, err := c.allPods.Pods(key.Namespace).Get(key.Name)
	if err != nil || !tracked(p) {
		return nil // a lister's only error is NotFound
	}
	if ref := metav1.GetControllerOfNoCopy(p); ref != nil {
		if ref.APIVersion != kind.GroupVersion().String() || ref.Kind != kind.Kind {
			return nil // another controller may use the finalizer in the same way
		}
		job, err := c.jobs.Jobs(p.Namespace).Get(ref.Name)
		if err != nil || job.UID != ref.UID {
			job, err = c.Client.BatchV1().Jobs(p.Namespace).Get(ctx, ref.Name, metav1.GetOptions{})
			if err != nil && !apierrors.IsNotFound(err) {
				return fmt.Errorf("get job %s: %w", ref.Name, err)
			}
			c.orphans.AddAfter(key, orphanRecheck)
		}
		if err == nil && job.UID == ref.UID && (!managed(job) || selects(job, p)) {
			return nil
		}
	}
	return c.release(ctx, []*corev1.Pod{p})
}

func selects(job *batchv1.Job, p *corev1.Pod) bool {
	selector, err := metav1.LabelSelectorAsSelector(job.Spec.Selector)
	return err == nil && selector.Matches(labels.Set(p.Labels))
}
