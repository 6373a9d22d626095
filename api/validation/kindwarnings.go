package validation

import (
	"fmt"
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	networkingv1 "k8s.io/api/networking/v1"
	nodev1 "k8s.io/api/node/v1"
	storagev1 "k8s.io/api/storage/v1"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/apimachinery/pkg/util/validation/field"
)

//lint:file-ignore SA1019 Deprecated fields are what some of this is about.

// NodeWarnings warns about unused fields and ambiguous CIDRs.
func NodeWarnings(n *corev1.Node) (warnings []string) {
	if n.Spec.ConfigSource != nil {
		warnings = append(warnings, "spec.configSource: the feature is removed")
	}
	if n.Spec.DoNotUseExternalID != "" {
		warnings = append(warnings, "spec.externalID: this field is deprecated, and is unused by Kubernetes")
	}
	for i, r := range n.Spec.PodCIDRs {
		warnings = append(warnings, validation.GetWarningsForCIDR(field.NewPath("spec", "podCIDRs").Index(i), r)...)
	}
	return warnings
}

// EndpointsWarnings warns about non-canonical IP addresses.
func EndpointsWarnings(e *corev1.Endpoints) (warnings []string) {
	for i, subset := range e.Subsets {
		path := field.NewPath("subsets").Index(i)
		for j, a := range subset.Addresses {
			warnings = append(warnings, validation.GetWarningsForIP(path.Child("addresses").Index(j).Child("ip"), a.IP)...)
		}
		for j, a := range subset.NotReadyAddresses {
			warnings = append(warnings, validation.GetWarningsForIP(path.Child("notReadyAddresses").Index(j).Child("ip"), a.IP)...)
		}
	}
	return warnings
}

// EndpointSliceWarnings warns about non-canonical IP addresses, and about a new slice of type FQDN.
func EndpointSliceWarnings(e, old *discoveryv1.EndpointSlice) (warnings []string) {
	if old == nil && e.AddressType == discoveryv1.AddressTypeFQDN {
		warnings = append(warnings, "spec.addressType: FQDN endpoints are deprecated")
	}
	for i, endpoint := range e.Endpoints {
		for j, address := range endpoint.Addresses {
			warnings = append(warnings, validation.GetWarningsForIP(field.NewPath("endpoints").Index(i).Child("addresses").Index(j), address)...)
		}
	}
	return warnings
}

// NetworkPolicyWarnings warns about ambiguous CIDRs.
func NetworkPolicyWarnings(p *networkingv1.NetworkPolicy) (warnings []string) {
	eachPeer(&p.Spec, field.NewPath("spec"), func(path *field.Path, peer *networkingv1.NetworkPolicyPeer) {
		if peer.IPBlock == nil {
			return
		}
		path = path.Child("ipBlock")
		warnings = append(warnings, validation.GetWarningsForCIDR(path.Child("cidr"), peer.IPBlock.CIDR)...)
		for i, r := range peer.IPBlock.Except {
			warnings = append(warnings, validation.GetWarningsForCIDR(path.Child("except").Index(i), r)...)
		}
	})
	return warnings
}

// ResourceQuotaWarnings warns about a quota for requests that exceeds the one for limits.
func ResourceQuotaWarnings(q *corev1.ResourceQuota) (warnings []string) {
	for _, r := range []struct{ limit, request, short corev1.ResourceName }{
		{corev1.ResourceLimitsCPU, corev1.ResourceRequestsCPU, corev1.ResourceCPU},
		{corev1.ResourceLimitsMemory, corev1.ResourceRequestsMemory, corev1.ResourceMemory},
		{limit: corev1.ResourceLimitsEphemeralStorage, request: corev1.ResourceRequestsEphemeralStorage},
	} {
		name := r.request
		request, ok := q.Spec.Hard[name]
		if !ok && r.short != "" {
			name = r.short
			request, ok = q.Spec.Hard[name]
		}
		if limit, limited := q.Spec.Hard[r.limit]; ok && limited && request.Cmp(limit) > 0 {
			warnings = append(warnings, fmt.Sprintf("ResourceQuota %s (%s) should be less than %s (%s)", name, request.String(), r.limit, limit.String()))
		}
	}
	return warnings
}

// RuntimeClassWarnings warns about deprecated node labels.
func RuntimeClassWarnings(c *nodev1.RuntimeClass) []string {
	var w warner
	if c.Scheduling != nil {
		for _, label := range slices.Sorted(maps.Keys(c.Scheduling.NodeSelector)) {
			if message := oldNodeLabels[label]; message != "" {
				w.warn(field.NewPath("scheduling", "nodeSelector"), "%s", message)
			}
		}
	}
	return w
}

// StorageClassWarnings warns about deprecated node labels.
func StorageClassWarnings(c *storagev1.StorageClass) []string {
	var w warner
	for i, term := range c.AllowedTopologies {
		for j, e := range term.MatchLabelExpressions {
			if message := oldNodeLabels[e.Key]; message != "" {
				w.warn(field.NewPath("allowedTopologies").Index(i).Child("matchLabelExpressions").Index(j).Child("key"), "%s", message)
			}
		}
	}
	return w
}

// CSIStorageCapacityWarnings warns about deprecated node labels.
func CSIStorageCapacityWarnings(c *storagev1.CSIStorageCapacity) []string {
	var w warner
	if c.NodeTopology == nil {
		return nil
	}
	path := field.NewPath("nodeTopology")
	for i, e := range c.NodeTopology.MatchExpressions {
		if message := oldNodeLabels[e.Key]; message != "" {
			w.warn(path.Child("matchExpressions").Index(i).Child("key"), "%s is %s", e.Key, message)
		}
	}
	for _, label := range slices.Sorted(maps.Keys(c.NodeTopology.MatchLabels)) {
		if message := oldNodeLabels[label]; message != "" {
			w.warn(path.Child("matchLabels", label), "%s", message)
		}
	}
	return w
}

// CSIDriverWarnings warns about service account tokens that may end up in logs.
func CSIDriverWarnings(d *storagev1.CSIDriver) []string {
	if len(d.Spec.TokenRequests) > 0 && d.Spec.ServiceAccountTokenInSecrets == nil {
		return []string{"spec.serviceAccountTokenInSecrets is unset; if supported by this CSI driver, set to true to prevent possible logging of tokens in volume attributes"}
	}
	return nil
}
