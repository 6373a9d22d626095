package addresspool

import (
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
)

// ReadyCondition is on every Service that Xebec's controller serves.
const ReadyCondition = "xebec.io/LoadBalancerReady"

// HasCondition reports whether a Service has the ReadyCondition, true or false.
func HasCondition(service *corev1.Service) bool {
	return meta.FindStatusCondition(service.Status.Conditions, ReadyCondition) != nil
}

// ForeignStatus reports whether another controller wrote the Service's addresses. Xebec's always
// writes its condition and the ports with them. The condition alone proves nothing, because another
// controller that replaces the addresses keeps it.
func ForeignStatus(service *corev1.Service) bool {
	return slices.ContainsFunc(service.Status.LoadBalancer.Ingress, func(in corev1.LoadBalancerIngress) bool {
		return !HasCondition(service) || len(in.Ports) == 0 || in.IP == ""
	})
}
