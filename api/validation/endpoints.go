package validation

//lint:file-ignore SA1019 Endpoints are deprecated, and served all the same.

import (
	"fmt"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/apimachinery/pkg/util/validation/field"
	netutils "k8s.io/utils/net"
)

// Endpoints checks addresses and ports.
func Endpoints(e, _ *corev1.Endpoints) (errs field.ErrorList) {
	for i, subset := range e.Subsets {
		path := field.NewPath("subsets").Index(i)
		if len(subset.Addresses) == 0 && len(subset.NotReadyAddresses) == 0 {
			errs = append(errs, field.Required(path, "must specify `addresses` or `notReadyAddresses`"))
		}
		for j, a := range subset.Addresses {
			errs = append(errs, endpointAddress(path.Child("addresses").Index(j), &a)...)
		}
		for j, a := range subset.NotReadyAddresses {
			errs = append(errs, endpointAddress(path.Child("notReadyAddresses").Index(j), &a)...)
		}
		for j, p := range subset.Ports {
			at := path.Child("ports").Index(j)
			if p.Name != "" {
				errs = append(errs, dnsLabel(at.Child("name"), p.Name)...)
			} else if len(subset.Ports) > 1 {
				errs = append(errs, field.Required(at.Child("name"), ""))
			}
			errs = append(errs, port(at.Child("port"), p.Port)...)
			errs = append(errs, protocol(at.Child("protocol"), p.Protocol)...)
			if p.AppProtocol != nil {
				errs = append(errs, qualifiedName(at.Child("appProtocol"), *p.AppProtocol)...)
			}
		}
	}
	return errs
}

func endpointAddress(path *field.Path, a *corev1.EndpointAddress) field.ErrorList {
	errs := ip(path.Child("ip"), a.IP, nil)
	if a.Hostname != "" {
		errs = append(errs, dnsLabel(path.Child("hostname"), a.Hostname)...)
	}
	if a.NodeName != nil {
		errs = append(errs, nodeName(path.Child("nodeName"), *a.NodeName)...)
	}
	return append(errs, reachableIP(path.Child("ip"), a.IP)...)
}

// reachableIP rejects addresses that have only local meaning: unspecified, loopback and link-local.
func reachableIP(path *field.Path, text string) (errs field.ErrorList) {
	address := netutils.ParseIPSloppy(text)
	if address == nil {
		return field.ErrorList{field.Invalid(path, text, "must be a valid IP address")}
	}
	if address.IsUnspecified() {
		errs = append(errs, field.Invalid(path, text, fmt.Sprintf("may not be unspecified (%v)", text)))
	}
	if address.IsLoopback() {
		errs = append(errs, field.Invalid(path, text, "may not be in the loopback range (127.0.0.0/8, ::1/128)"))
	}
	if address.IsLinkLocalUnicast() {
		errs = append(errs, field.Invalid(path, text, "may not be in the link-local range (169.254.0.0/16, fe80::/10)"))
	}
	if address.IsLinkLocalMulticast() {
		errs = append(errs, field.Invalid(path, text, "may not be in the link-local multicast range (224.0.0.0/24, ff02::/10)"))
	}
	return errs
}

func protocol(path *field.Path, p corev1.Protocol) field.ErrorList {
	return oneOf(path, p, corev1.ProtocolSCTP, corev1.ProtocolTCP, corev1.ProtocolUDP)
}

// Limits of one EndpointSlice.
const (
	maxEndpoints = 1000
	maxAddresses = 100
	maxPorts     = 20000
	maxHints     = 8
)

// EndpointSlice validates the addresses, ports and size of a slice. Its addressType is immutable.
func EndpointSlice(e, old *discoveryv1.EndpointSlice) field.ErrorList {
	errs := oneOf(field.NewPath("addressType"), e.AddressType, discoveryv1.AddressTypeFQDN, discoveryv1.AddressTypeIPv4, discoveryv1.AddressTypeIPv6)
	if old != nil {
		errs = append(errs, immutableDeclared(field.NewPath("addressType"), e.AddressType, old.AddressType)...)
	}
	errs = append(errs, slicePorts(field.NewPath("ports"), e.Ports)...)
	path := field.NewPath("endpoints")
	if len(e.Endpoints) > maxEndpoints {
		return append(errs, field.TooMany(path, len(e.Endpoints), maxEndpoints))
	}
	for i := range e.Endpoints {
		errs = append(errs, sliceEndpoint(path.Index(i), &e.Endpoints[i], e.AddressType)...)
	}
	return errs
}

func slicePorts(path *field.Path, ports []discoveryv1.EndpointPort) (errs field.ErrorList) {
	if len(ports) > maxPorts {
		return field.ErrorList{field.TooMany(path, len(ports), maxPorts)}
	}
	names := map[string]bool{}
	for i, p := range ports {
		at, name := path.Index(i), ""
		if p.Name != nil {
			name = *p.Name
		}
		if name != "" {
			errs = append(errs, dnsLabel(at.Child("name"), name)...)
		}
		if names[name] {
			errs = append(errs, field.Duplicate(at.Child("name"), name))
		}
		names[name] = true
		if p.Protocol == nil {
			errs = append(errs, field.Required(at.Child("protocol"), ""))
		} else {
			errs = append(errs, supportedValue(at.Child("protocol"), *p.Protocol, corev1.ProtocolSCTP, corev1.ProtocolTCP, corev1.ProtocolUDP)...)
		}
		if p.AppProtocol != nil {
			errs = append(errs, qualifiedName(at.Child("appProtocol"), *p.AppProtocol)...)
		}
	}
	return errs
}

func sliceEndpoint(path *field.Path, e *discoveryv1.Endpoint, kind discoveryv1.AddressType) (errs field.ErrorList) {
	addresses := path.Child("addresses")
	if len(e.Addresses) == 0 {
		errs = append(errs, field.Required(addresses, ""))
	} else if len(e.Addresses) > maxAddresses {
		errs = append(errs, field.TooMany(addresses, len(e.Addresses), maxAddresses))
	}
	for i, a := range e.Addresses {
		errs = append(errs, sliceAddress(addresses, i, a, kind)...)
	}
	if e.NodeName != nil {
		errs = append(errs, nodeName(path.Child("nodeName"), *e.NodeName)...)
	}
	if e.Hostname != nil {
		errs = append(errs, dnsLabel(path.Child("hostname"), *e.Hostname)...)
	}
	if e.Hints != nil {
		errs = append(errs, hints(path.Child("hints"), e.Hints)...)
	}
	return errs
}

func sliceAddress(list *field.Path, i int, address string, kind discoveryv1.AddressType) field.ErrorList {
	path := list.Index(i)
	var errs field.ErrorList
	switch kind {
	case discoveryv1.AddressTypeFQDN:
		return validation.IsFullyQualifiedDomainName(path, address)
	case discoveryv1.AddressTypeIPv4:
		if errs = ip(path, address, nil); len(errs) > 0 {
			return errs
		}
		if !netutils.IsIPv4String(address) {
			errs = append(errs, field.Invalid(list, address, "must be an IPv4 address"))
		}
	case discoveryv1.AddressTypeIPv6:
		if errs = validation.IsValidIP(path, address); len(errs) > 0 {
			return errs
		}
		if !netutils.IsIPv6String(address) {
			errs = append(errs, field.Invalid(list, address, "must be an IPv6 address"))
		}
	default: // The type itself is rejected.
		return nil
	}
	return append(errs, reachableIP(path, address)...)
}

func hints(path *field.Path, h *discoveryv1.EndpointHints) (errs field.ErrorList) {
	zones, nodes := path.Child("forZones"), path.Child("forNodes")
	if len(h.ForZones) > maxHints {
		return field.ErrorList{field.TooMany(zones, len(h.ForZones), maxHints)}
	}
	seen := map[string]bool{}
	for i, zone := range h.ForZones {
		at := zones.Index(i).Child("name")
		if seen[zone.Name] {
			errs = append(errs, field.Duplicate(at, zone.Name))
		}
		seen[zone.Name] = true
		errs = append(errs, invalid(at, zone.Name, validation.IsValidLabelValue(zone.Name))...)
	}
	if len(h.ForNodes) > maxHints {
		return append(errs, field.TooMany(nodes, len(h.ForNodes), maxHints))
	}
	seen = map[string]bool{}
	for i, node := range h.ForNodes {
		at := nodes.Index(i).Child("name")
		if seen[node.Name] {
			errs = append(errs, field.Duplicate(at, node.Name))
		}
		seen[node.Name] = true
		errs = append(errs, nodeName(at, node.Name)...)
	}
	return errs
}
