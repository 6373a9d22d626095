package upkeep

import (
	"context"
	"errors"

	corev1 "k8s.io/api/core/v1"

	"github.com/xebec-io/xebec/apiserver/quota"
)

// countQuotas computes the first usage of new quotas and of those with new limits. From then on,
// package write updates the usage with every change.
func (c *Controller) countQuotas(ctx context.Context) error {
	return syncAndWait(ctx, c, c.resource("", "resourcequotas"), func(quotas []*corev1.ResourceQuota) error {
		var errs []error
		for _, q := range quotas {
			if !quota.Known(q) {
				errs = append(errs, c.Writer.CountQuota(ctx, q.Namespace, q.Name))
			}
		}
		return errors.Join(errs...)
	})
}
