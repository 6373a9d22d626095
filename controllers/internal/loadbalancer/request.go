package loadbalancer

import (
	"cmp"
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/xebec-io/xebec/internal/apis/addresspool"
	"github.com/xebec-io/xebec/internal/dualstack"
)

// request is what a Service asks for.
type request struct {
	source    source
	addresses []netip.Addr // at most one per family
}

func parseRequest(service *corev1.Service) (request, *problem) {
	invalid := func(format string, args ...any) (request, *problem) {
		return request{}, problemf("InvalidRequest", format, args...)
	}
	r := request{source: source(service.Annotations[sourceAnnotation])}
	if !slices.Contains([]source{automatic, fromPool, fromNodes}, r.source) {
		return invalid("The annotation %s is %.100q: use pool or nodes", sourceAnnotation, r.source)
	}
	list, single := service.Annotations[addressesAnnotation], service.Spec.LoadBalancerIP
	if list != "" && single != "" {
		return invalid("Both spec.loadBalancerIP and the annotation %s are set: remove one", addressesAnnotation)
	}
	for _, text := range addresspool.Fields(cmp.Or(list, single)) {
		a, err := netip.ParseAddr(text)
		switch {
		case err != nil || a.Zone() != "" || a.Is4In6():
			return invalid("The requested address %.100q is not an IP address", text)
		case !slices.Contains(service.Spec.IPFamilies, familyOf(a)):
			return invalid("The requested address %s is of none of the Service's IP families: set spec.ipFamilyPolicy", a)
		case ofFamily(r.addresses, familyOf(a)).IsValid():
			return invalid("Two addresses of one family are requested: name at most one IPv4 and one IPv6 address")
		case r.source == fromNodes:
			return invalid("Only an address from the pool can be requested: remove it, or the annotation %s", sourceAnnotation)
		}
		r.addresses, r.source = append(r.addresses, a), fromPool
	}
	return r, nil
}

func familyOf(a netip.Addr) corev1.IPFamily { return corev1.IPFamily(dualstack.FamilyOf(a)) }

// ofFamily returns the first address of a family, or the zero address.
func ofFamily(list []netip.Addr, family corev1.IPFamily) netip.Addr {
	for _, a := range list {
		if familyOf(a) == family {
			return a
		}
	}
	return netip.Addr{}
}
