package registry

import (
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/xebec-io/xebec/internal/dualstack"
)

func familyOf(ip netip.Addr) corev1.IPFamily { return corev1.IPFamily(dualstack.FamilyOf(ip)) }

func (p serviceAllocator) dualStack() bool { return p.addresses[1].IsValid() }

// anyEndpoints reports whether a Service may have endpoints of both families, whatever the
// cluster's ranges are. That holds for a headless Service without a selector.
func anyEndpoints(spec *corev1.ServiceSpec) bool {
	return spec.ClusterIP == corev1.ClusterIPNone && len(spec.Selector) == 0
}

// keepsFamilies reports whether an update leaves the families of a PreferDualStack Service alone.
// Such a Service does not gain or lose an address just because the cluster's ranges have changed.
func keepsFamilies(svc, old *corev1.Service) bool {
	prefer := new(corev1.IPFamilyPolicyPreferDualStack)
	return old != nil && svc.Spec.Type == old.Spec.Type &&
		equal(svc.Spec.IPFamilyPolicy, prefer) && equal(old.Spec.IPFamilyPolicy, prefer) &&
		slices.Equal(svc.Spec.ClusterIPs, old.Spec.ClusterIPs) && slices.Equal(svc.Spec.IPFamilies, old.Spec.IPFamilies)
}

// fillFamilies infers the IP family policy and the families that a Service does not specify.
func (p serviceAllocator) fillFamilies(svc, old *corev1.Service) {
	spec := &svc.Spec
	if !hasClusterIP(spec) || keepsFamilies(svc, old) {
		return
	}
	if spec.IPFamilyPolicy == nil {
		switch {
		case old != nil && old.Spec.IPFamilyPolicy != nil:
			spec.IPFamilyPolicy = old.Spec.IPFamilyPolicy
		case anyEndpoints(spec):
			spec.IPFamilyPolicy = new(corev1.IPFamilyPolicyRequireDualStack)
		default:
			spec.IPFamilyPolicy = new(corev1.IPFamilyPolicySingleStack)
		}
	}
	single := *spec.IPFamilyPolicy == corev1.IPFamilyPolicySingleStack
	if single && old != nil { // Changing only the policy releases the secondary address.
		if len(spec.ClusterIPs) > 1 && slices.Equal(spec.ClusterIPs, old.Spec.ClusterIPs) {
			spec.ClusterIPs = spec.ClusterIPs[:1]
		}
		if len(spec.IPFamilies) > 1 && slices.Equal(spec.IPFamilies, old.Spec.IPFamilies) {
			spec.IPFamilies = spec.IPFamilies[:1]
		}
	}
	if !single && old != nil && len(spec.IPFamilies) == 1 && len(old.Spec.IPFamilies) > 1 {
		return // Validation rejects dropping a family without changing the policy.
	}
	for i, text := range spec.ClusterIPs {
		if ip, err := netip.ParseAddr(text); err == nil && i >= len(spec.IPFamilies) {
			spec.IPFamilies = append(spec.IPFamilies, familyOf(ip))
		}
	}
	if len(spec.IPFamilies) == 0 {
		spec.IPFamilies = []corev1.IPFamily{familyOf(p.addresses[0].Addr())}
	}
	if !single && len(spec.IPFamilies) == 1 && (anyEndpoints(spec) || p.dualStack()) {
		other := corev1.IPv6Protocol
		if spec.IPFamilies[0] == corev1.IPv6Protocol {
			other = corev1.IPv4Protocol
		}
		spec.IPFamilies = append(spec.IPFamilies, other)
	}
}

// checkFamilies rejects families that contradict the policy, or for which the cluster has no range.
func (p serviceAllocator) checkFamilies(svc, old *corev1.Service) *field.Error {
	spec, path := &svc.Spec, field.NewPath("spec", "ipFamilyPolicy")
	if !hasClusterIP(spec) || keepsFamilies(svc, old) {
		return nil
	}
	const needsDualStack = "must be 'RequireDualStack' or 'PreferDualStack' when multiple "
	switch single := equal(spec.IPFamilyPolicy, new(corev1.IPFamilyPolicySingleStack)); {
	case single && len(spec.ClusterIPs) > 1:
		return field.Invalid(path, *spec.IPFamilyPolicy, needsDualStack+"cluster IPs are specified")
	case single && len(spec.IPFamilies) > 1:
		return field.Invalid(path, *spec.IPFamilyPolicy, needsDualStack+"IP families are specified")
	case anyEndpoints(spec):
		return nil
	case !p.dualStack() && equal(spec.IPFamilyPolicy, new(corev1.IPFamilyPolicyRequireDualStack)):
		return field.Invalid(path, *spec.IPFamilyPolicy, "this cluster is not configured for dual-stack services")
	}
	for i, family := range spec.IPFamilies {
		if !p.pool(family).IsValid() {
			return field.Invalid(field.NewPath("spec", "ipFamilies").Index(i), family, "not configured on this cluster")
		}
	}
	return nil
}
