package kubelet

import (
	corev1 "k8s.io/api/core/v1"

	"github.com/xebec-io/xebec/internal/apis/clusterapi"
	"github.com/xebec-io/xebec/kubelet/internal/nodestatus"
)

// ComponentsHealthy is the node condition that describes the node's other components, such as the
// proxy.
const ComponentsHealthy corev1.NodeConditionType = clusterapi.ComponentsHealthy

// Health is the state of the node's other components.
type Health struct {
	Healthy bool
	// Message lists current problems and past failures.
	Message string
	// NotReady, if not empty, says why the node cannot run pods.
	NotReady string
}

// checkComponents sets the ComponentsHealthy condition. It returns the reason why the node is not
// ready, or "" if there is none.
func (n *node) checkComponents(s *corev1.NodeStatus) string {
	if n.kubelet.Health == nil {
		return ""
	}
	h := n.kubelet.Health()
	if err := n.CheckProviderID(); err != nil {
		h.Healthy, h.Message = false, "kubelet: "+err.Error()+"; "+h.Message
	}
	reason := "ComponentsRunning"
	if !h.Healthy {
		reason = "ComponentFailing"
	}
	nodestatus.SetCondition(s, ComponentsHealthy, h.Healthy, reason, h.Message)
	return h.NotReady
}
