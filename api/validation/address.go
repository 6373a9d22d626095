package validation

import (
	"slices"

	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/apimachinery/pkg/api/validate/content"
	apivalidation "k8s.io/apimachinery/pkg/api/validation"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/apimachinery/pkg/util/validation/field"
	netutils "k8s.io/utils/net"
)

// IPAddressName requires the name to be an IP address in canonical form.
func IPAddressName(name string, _ bool) (messages []string) {
	for _, err := range validation.IsValidIP(&field.Path{}, name) {
		messages = append(messages, err.Detail)
	}
	return messages
}

// IPAddress validates an IPAddress. Its parentRef is immutable.
func IPAddress(a, old *networkingv1.IPAddress) (errs field.ErrorList) {
	path, parent := field.NewPath("spec", "parentRef"), a.Spec.ParentRef
	if old != nil {
		return immutable(path, parent, old.Spec.ParentRef)
	}
	if parent == nil {
		return field.ErrorList{field.Required(path, "")}
	}
	if parent.Group != "" {
		errs = dnsSubdomain(path.Child("group"), parent.Group)
	}
	errs = append(errs, pathSegment(path.Child("resource"), parent.Resource, "")...)
	errs = append(errs, pathSegment(path.Child("name"), parent.Name, "")...)
	if parent.Namespace != "" {
		errs = append(errs, invalid(path.Child("namespace"), parent.Namespace, content.IsPathSegmentName(parent.Namespace))...)
	}
	return errs
}

// ServiceCIDR validates a ServiceCIDR. Its ranges are immutable, except that one of the other IP
// family may be added.
func ServiceCIDR(c, old *networkingv1.ServiceCIDR) (errs field.ErrorList) {
	path, ranges := field.NewPath("spec", "cidrs"), c.Spec.CIDRs
	if old != nil {
		was := old.Spec.CIDRs
		if len(ranges) != len(was) && !(len(was) == 1 && len(ranges) == 2) {
			return field.ErrorList{field.Invalid(path, ranges, apivalidation.FieldImmutableErrorMsg)}
		}
		for i := range was {
			if ranges[i] != was[i] {
				errs = append(errs, field.Invalid(path.Index(i), ranges[i], apivalidation.FieldImmutableErrorMsg))
			}
		}
		if len(ranges) == len(was) {
			return errs
		}
	}
	switch {
	case len(ranges) == 0:
		return append(errs, field.Required(path, "at least one CIDR required"))
	case len(ranges) > 2:
		return append(errs, field.Invalid(path, c.Spec, "may only hold up to 2 values"))
	}
	var families []netutils.IPFamily
	for i, text := range ranges {
		errs = append(errs, validation.IsValidCIDR(path.Index(i), text)...)
		family := netutils.IPFamilyOfCIDRString(text)
		if family != netutils.IPFamilyUnknown && slices.Contains(families, family) {
			errs = append(errs, field.Invalid(path, ranges, "may specify no more than one IP for each IP family, i.e 192.168.0.0/24 and 2001:db8::/64"))
		}
		families = append(families, family)
	}
	return errs
}
