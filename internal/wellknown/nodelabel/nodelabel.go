// Package nodelabel defines the labels that a node may not set on itself (NodeRestriction).
package nodelabel

import (
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
)

// ControlPlane is on the nodes of the masters' hosts.
const ControlPlane = "node-role.kubernetes.io/control-plane"

// Relay is on the nodes that an administrator has chosen to relay the traffic of nodes behind NAT.
const Relay = "node-role.kubernetes.io/relay"

// kubeletLabels are the well-known labels whose values a node knows best.
var kubeletLabels = []string{
	corev1.LabelHostname, corev1.LabelOSStable, corev1.LabelArchStable, corev1.LabelTopologyZone, corev1.LabelTopologyRegion,
	corev1.LabelFailureDomainBetaZone, corev1.LabelFailureDomainBetaRegion, corev1.LabelInstanceType,
	"beta.kubernetes.io/os", "beta.kubernetes.io/arch",
}

// Reserved reports whether only an administrator may set the label.
func Reserved(key string) bool {
	prefix, _, prefixed := strings.Cut(key, "/")
	within := func(domain string) bool { return prefixed && strings.HasSuffix("."+prefix, "."+domain) }
	if slices.Contains(kubeletLabels, key) || within(corev1.LabelNamespaceSuffixKubelet) || within(corev1.LabelNamespaceSuffixNode) {
		return false
	}
	return within("kubernetes.io") || within("k8s.io")
}
