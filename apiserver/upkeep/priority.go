package upkeep

import (
	"context"
	"fmt"

	corev1 "k8s.io/api/core/v1"
	schedulingv1 "k8s.io/api/scheduling/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/api/validation"
)

// ensurePriorityClasses creates the system priority classes, for cluster-critical and node-critical
// pods.
func (c *Controller) ensurePriorityClasses(ctx context.Context) error {
	resource := c.resource(schedulingv1.GroupName, "priorityclasses")
	if resource == nil {
		return nil
	}
	about := map[string]string{
		"system-cluster-critical": "Used for system critical pods that must run in the cluster, but can be moved to another node if necessary.",
		"system-node-critical":    "Used for system critical pods that must not be moved from their current node.",
	}
	for name, value := range validation.SystemPriorities {
		class := &schedulingv1.PriorityClass{ObjectMeta: metav1.ObjectMeta{Name: name}, Value: value, Description: about[name], PreemptionPolicy: new(corev1.PreemptLowerPriority)}
		if err := c.ensure(ctx, resource, class); err != nil {
			return fmt.Errorf("priority class %s: %w", name, err)
		}
	}
	return nil
}
