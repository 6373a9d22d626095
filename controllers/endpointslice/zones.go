package endpointslice

import (
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/client-go/tools/cache"

	"github.com/xebec-io/xebec/internal/kube/condition"
)

// zonesKey queues reconcileZones. No Service has this name.
var zonesKey = cache.ObjectName{Name: "zones"}

// nodeChanged queues the zones if their shares of the cluster's CPU may have changed.
func (c *Controller) nodeChanged(old, new *corev1.Node) {
	if old == nil || new == nil || condition.NodeReady(old) != condition.NodeReady(new) || old.Labels[corev1.LabelTopologyZone] != new.Labels[corev1.LabelTopologyZone] {
		c.loop.Add(zonesKey)
	}
}

// reconcileZones recomputes the zones' shares, and queues the Services whose hints depend on them.
// Kubernetes queues only those that are overloaded, so one without hints waits for its next change.
func (c *Controller) reconcileZones() error {
	nodes, err := c.nodes.List(labels.Everything())
	if err != nil {
		return err
	}
	c.topology.SetNodes(c.log, nodes)
	services, err := c.services.List(labels.Everything())
	for _, s := range services {
		if s.Annotations[corev1.AnnotationTopologyMode] != "" || s.Annotations[corev1.DeprecatedAnnotationTopologyAwareHints] != "" {
			c.loop.Add(cache.MetaObjectToName(s))
		}
	}
	return err
}
