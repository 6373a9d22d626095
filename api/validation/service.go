package validation

import (
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metavalidation "k8s.io/apimachinery/pkg/apis/meta/v1/validation"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/apimachinery/pkg/util/validation/field"
	netutils "k8s.io/utils/net"

	"github.com/xebec-io/xebec/api/defaults"
)

// Service validates a Service of any type, before its cluster IPs and node ports are allocated.
func Service(svc, old *corev1.Service) (errs field.ErrorList) {
	spec, path := &svc.Spec, field.NewPath("spec")
	if old != nil {
		errs = append(errs, serviceAddressUpdate(spec, &old.Spec)...)
		errs = append(errs, serviceBalancerUpdate(spec, &old.Spec)...)
	}
	errs = append(errs, oneOf(path.Child("type"), spec.Type,
		corev1.ServiceTypeClusterIP, corev1.ServiceTypeExternalName, corev1.ServiceTypeLoadBalancer, corev1.ServiceTypeNodePort)...)
	errs = append(errs, serviceType(path, spec)...)
	errs = append(errs, servicePorts(path.Child("ports"), spec)...)
	if spec.Selector != nil {
		errs = append(errs, metavalidation.ValidateLabels(spec.Selector, path.Child("selector"))...)
	}
	errs = append(errs, sessionAffinity(path, spec)...)
	if spec.Type != corev1.ServiceTypeExternalName {
		errs = append(errs, serviceAddresses(path, spec, old)...)
	}
	errs = append(errs, externalIPs(path.Child("externalIPs"), spec, old)...)
	errs = append(errs, serviceBalancer(path, svc, old)...)
	return append(errs, trafficPolicies(path, svc)...)
}

func headless(spec *corev1.ServiceSpec) bool {
	return len(spec.ClusterIPs) == 1 && spec.ClusterIPs[0] == corev1.ClusterIPNone
}

func serviceType(path *field.Path, spec *corev1.ServiceSpec) (errs field.ErrorList) {
	switch spec.Type {
	case corev1.ServiceTypeLoadBalancer, corev1.ServiceTypeNodePort:
		if headless(spec) {
			errs = append(errs, field.Invalid(path.Child("clusterIPs").Index(0), corev1.ClusterIPNone,
				fmt.Sprintf("may not be set to 'None' for %s services", spec.Type)))
		}
	case corev1.ServiceTypeExternalName:
		const message = "may not be set for ExternalName services"
		if len(spec.ClusterIPs) > 0 {
			errs = append(errs, field.Forbidden(path.Child("clusterIPs"), message))
		}
		if len(spec.IPFamilies) > 0 {
			errs = append(errs, field.Forbidden(path.Child("ipFamilies"), message))
		}
		if spec.IPFamilyPolicy != nil {
			errs = append(errs, field.Forbidden(path.Child("ipFamilyPolicy"), message))
		}
		if name := strings.TrimSuffix(spec.ExternalName, "."); name != "" {
			errs = append(errs, dnsSubdomain(path.Child("externalName"), name)...)
		} else {
			errs = append(errs, field.Required(path.Child("externalName"), ""))
		}
	}
	return errs
}

func servicePorts(path *field.Path, spec *corev1.ServiceSpec) (errs field.ErrorList) {
	if len(spec.Ports) == 0 && !headless(spec) && spec.Type != corev1.ServiceTypeExternalName {
		errs = append(errs, field.Required(path, ""))
	}
	type number struct {
		protocol corev1.Protocol
		port     int32
	}
	names, ports, nodePorts := map[string]bool{}, map[number]bool{}, map[number]bool{}
	for i, p := range spec.Ports {
		at := path.Index(i)
		switch {
		case p.Name != "":
			errs = append(errs, dnsLabel(at.Child("name"), p.Name)...)
			if names[p.Name] {
				errs = append(errs, field.Duplicate(at.Child("name"), p.Name))
			}
			names[p.Name] = true
		case len(spec.Ports) > 1:
			errs = append(errs, field.Required(at.Child("name"), ""))
		}
		errs = append(errs, port(at.Child("port"), p.Port)...)
		errs = append(errs, protocol(at.Child("protocol"), p.Protocol)...)
		errs = append(errs, portOrName(at.Child("targetPort"), p.TargetPort)...)
		if p.AppProtocol != nil {
			errs = append(errs, qualifiedName(at.Child("appProtocol"), *p.AppProtocol)...)
		}

		if key := (number{p.Protocol, p.Port}); ports[key] {
			errs = append(errs, field.Duplicate(at, corev1.ServicePort{Protocol: p.Protocol, Port: p.Port}))
		} else {
			ports[key] = true
		}
		if p.NodePort == 0 {
			continue
		}
		if spec.Type == corev1.ServiceTypeClusterIP {
			errs = append(errs, field.Forbidden(at.Child("nodePort"), "may not be used when `type` is 'ClusterIP'"))
		}
		if key := (number{p.Protocol, p.NodePort}); nodePorts[key] {
			errs = append(errs, field.Duplicate(at.Child("nodePort"), p.NodePort))
		} else {
			nodePorts[key] = true
		}
	}
	return errs
}

func sessionAffinity(path *field.Path, spec *corev1.ServiceSpec) field.ErrorList {
	errs := oneOf(path.Child("sessionAffinity"), spec.SessionAffinity, corev1.ServiceAffinityClientIP, corev1.ServiceAffinityNone)
	at, config := path.Child("sessionAffinityConfig"), spec.SessionAffinityConfig
	switch spec.SessionAffinity {
	case corev1.ServiceAffinityNone:
		if config != nil {
			errs = append(errs, field.Forbidden(at, "must not be set when session affinity is None"))
		}
	case corev1.ServiceAffinityClientIP:
		switch {
		case config == nil:
			errs = append(errs, field.Required(at, "when session affinity type is ClientIP"))
		case config.ClientIP == nil:
			errs = append(errs, field.Required(at.Child("clientIP"), "when session affinity type is ClientIP"))
		case config.ClientIP.TimeoutSeconds == nil:
			errs = append(errs, field.Required(at.Child("clientIP", "timeoutSeconds"), "when session affinity type is ClientIP"))
		default:
			if s := *config.ClientIP.TimeoutSeconds; s <= 0 || s > maxAffinitySeconds {
				errs = append(errs, field.Invalid(at.Child("clientIP", "timeoutSeconds"), s,
					fmt.Sprintf("must be greater than 0 and less than %d", maxAffinitySeconds)))
			}
		}
	}
	return errs
}

const maxAffinitySeconds = 86400

// serviceAddresses validates that clusterIP equals the first of clusterIPs, and that the IPs match
// ipFamilies.
func serviceAddresses(path *field.Path, spec *corev1.ServiceSpec, old *corev1.Service) (errs field.ErrorList) {
	ips, families := path.Child("clusterIPs"), path.Child("ipFamilies")
	switch {
	case spec.ClusterIP == "" && len(spec.ClusterIPs) > 0:
		errs = append(errs, field.Invalid(ips, spec.ClusterIPs, "must be empty when `clusterIP` is not specified"))
	case spec.ClusterIP != "" && len(spec.ClusterIPs) == 0:
		errs = append(errs, field.Required(ips, ""))
	case spec.ClusterIP != "" && spec.ClusterIPs[0] != spec.ClusterIP:
		errs = append(errs, field.Invalid(ips, spec.ClusterIPs, "first value must match `clusterIP`"))
	}
	for i, family := range spec.IPFamilies {
		errs = append(errs, supportedValue(families.Index(i), family, corev1.IPv4Protocol, corev1.IPv6Protocol)...)
		if slices.Contains(spec.IPFamilies[:i], family) {
			errs = append(errs, field.Duplicate(families.Index(i), family))
		}
	}
	if spec.IPFamilyPolicy != nil {
		errs = append(errs, supportedValue(path.Child("ipFamilyPolicy"), *spec.IPFamilyPolicy,
			corev1.IPFamilyPolicyPreferDualStack, corev1.IPFamilyPolicyRequireDualStack, corev1.IPFamilyPolicySingleStack)...)
	}

	var known []string
	if old != nil {
		known = old.Spec.ClusterIPs
	}
	wrong := false
	for i, address := range spec.ClusterIPs {
		if i == 0 && address == corev1.ClusterIPNone {
			if len(spec.ClusterIPs) > 1 {
				errs, wrong = append(errs, field.Invalid(ips, spec.ClusterIPs, "'None' must be the first and only value")), true
			}
			continue
		}
		if e := ip(ips.Index(i), address, known); len(e) > 0 {
			errs, wrong = append(errs, e...), true
		}
	}
	if len(spec.ClusterIPs) > 2 {
		errs = append(errs, field.Invalid(ips, spec.ClusterIPs, "may only hold up to 2 values"))
	}
	if wrong || headless(spec) { // Further errors would be redundant.
		return errs
	}
	if len(spec.ClusterIPs) > 1 {
		if both, err := netutils.IsDualStackIPStrings(spec.ClusterIPs); err != nil || !both {
			errs = append(errs, field.Invalid(ips, spec.ClusterIPs, "may specify no more than one IP for each IP family"))
		}
	}
	for i, address := range spec.ClusterIPs[:min(len(spec.ClusterIPs), len(spec.IPFamilies))] {
		family, other := spec.IPFamilies[i], corev1.IPv6Protocol
		if netutils.IsIPv6String(address) {
			other = corev1.IPv4Protocol
		}
		if family == other {
			errs = append(errs, field.Invalid(ips.Index(i), address, fmt.Sprintf("expected an %s value as indicated by `ipFamilies[%v]`", family, i)))
		}
	}
	return errs
}

// serviceAddressUpdate allows adding or removing the secondary cluster IP and family. The primary
// ones are immutable as long as the Service has a cluster IP.
func serviceAddressUpdate(spec, old *corev1.ServiceSpec) (errs field.ErrorList) {
	if spec.Type == corev1.ServiceTypeExternalName || old.Type == corev1.ServiceTypeExternalName || headless(spec) && headless(old) {
		return nil
	}
	policy := field.NewPath("spec", "ipFamilyPolicy")
	single := spec.IPFamilyPolicy != nil && *spec.IPFamilyPolicy == corev1.IPFamilyPolicySingleStack

	ips := field.NewPath("spec", "clusterIPs")
	if len(old.ClusterIPs) > 0 && len(spec.ClusterIPs) == 0 {
		errs = append(errs, field.Invalid(ips.Index(0), spec.ClusterIPs, "primary clusterIP can not be unset"))
	}
	for i := range min(len(spec.ClusterIPs), len(old.ClusterIPs)) {
		if spec.ClusterIPs[i] != old.ClusterIPs[i] {
			errs = append(errs, field.Invalid(ips.Index(i), spec.ClusterIPs, "may not change once set"))
		}
	}
	if len(old.ClusterIPs) > len(spec.ClusterIPs) && len(spec.ClusterIPs) == 1 && !single {
		errs = append(errs, field.Invalid(policy, spec.IPFamilyPolicy, "must be set to 'SingleStack' when releasing the secondary clusterIP"))
	}

	if headless(spec) != headless(old) {
		return errs
	}
	families := field.NewPath("spec", "ipFamilies").Index(0)
	for i := range min(len(spec.IPFamilies), len(old.IPFamilies)) {
		if spec.IPFamilies[i] != old.IPFamilies[i] {
			errs = append(errs, field.Invalid(families, spec.IPFamilies, "may not change once set"))
		}
	}
	if len(old.IPFamilies) > len(spec.IPFamilies) && len(spec.IPFamilies) == 1 && !single {
		errs = append(errs, field.Invalid(policy, spec.IPFamilyPolicy, "must be set to 'SingleStack' when releasing the secondary ipFamily"))
	}
	return errs
}

func externalIPs(path *field.Path, spec *corev1.ServiceSpec, old *corev1.Service) (errs field.ErrorList) {
	var known []string
	if old != nil {
		known = old.Spec.ExternalIPs
	}
	for i, address := range spec.ExternalIPs {
		e := ip(path.Index(i), address, known)
		if len(e) == 0 {
			e = reachableIP(path.Index(i), address)
		}
		errs = append(errs, e...)
	}
	return errs
}

// serviceBalancer validates the load balancer fields.
func serviceBalancer(path *field.Path, svc, old *corev1.Service) (errs field.ErrorList) {
	const message = "may only be used when `type` is 'LoadBalancer'"
	spec, balancer := &svc.Spec, svc.Spec.Type == corev1.ServiceTypeLoadBalancer

	annotation, annotated := svc.Annotations[corev1.AnnotationLoadBalancerSourceRangesKey]
	switch {
	case len(spec.LoadBalancerSourceRanges) > 0:
		at := path.Child("LoadBalancerSourceRanges") // Upstream's spelling.
		if !balancer {
			errs = append(errs, field.Forbidden(at, message))
		}
		var known []string
		if old != nil {
			for _, r := range old.Spec.LoadBalancerSourceRanges {
				known = append(known, strings.TrimSpace(r))
			}
		}
		for i, r := range spec.LoadBalancerSourceRanges {
			errs = append(errs, cidr(at.Index(i), strings.TrimSpace(r), known)...)
		}
	case annotated:
		at := field.NewPath("metadata", "annotations").Key(corev1.AnnotationLoadBalancerSourceRangesKey)
		if !balancer {
			errs = append(errs, field.Forbidden(at, message))
		}
		unchanged := old != nil && old.Annotations[corev1.AnnotationLoadBalancerSourceRangesKey] == annotation
		if strings.TrimSpace(annotation) != "" && !unchanged {
			for r := range strings.SplitSeq(annotation, ",") {
				errs = append(errs, cidr(at, strings.TrimSpace(r), nil)...)
			}
		}
	}

	if spec.AllocateLoadBalancerNodePorts != nil && !balancer {
		errs = append(errs, field.Forbidden(path.Child("allocateLoadBalancerNodePorts"), message))
	}
	if class := spec.LoadBalancerClass; class != nil {
		if balancer {
			errs = append(errs, qualifiedName(path.Child("loadBalancerClass"), *class)...)
		} else {
			errs = append(errs, field.Forbidden(path.Child("loadBalancerClass"), message))
		}
	}
	return errs
}

func serviceBalancerUpdate(spec, old *corev1.ServiceSpec) (errs field.ErrorList) {
	if spec.Type != corev1.ServiceTypeLoadBalancer || old.Type != corev1.ServiceTypeLoadBalancer {
		return nil
	}
	if is, was := spec.LoadBalancerClass, old.LoadBalancerClass; (is == nil) != (was == nil) || is != nil && *is != *was {
		errs = append(errs, field.Invalid(field.NewPath("spec", "loadBalancerClass"), is, "may not change once set"))
	}
	local := corev1.ServiceExternalTrafficPolicyLocal
	if spec.ExternalTrafficPolicy == local && old.ExternalTrafficPolicy == local && spec.HealthCheckNodePort != old.HealthCheckNodePort {
		errs = append(errs, field.Forbidden(field.NewPath("spec", "healthCheckNodePort"), "field is immutable"))
	}
	return errs
}

func trafficPolicies(path *field.Path, svc *corev1.Service) (errs field.ErrorList) {
	spec, external := &svc.Spec, path.Child("externalTrafficPolicy")
	if defaults.ExternallyReachable(svc) {
		errs = append(errs, oneOf(external, spec.ExternalTrafficPolicy, corev1.ServiceExternalTrafficPolicyCluster, corev1.ServiceExternalTrafficPolicyLocal)...)
	} else if spec.ExternalTrafficPolicy != "" {
		errs = append(errs, field.Invalid(external, spec.ExternalTrafficPolicy, "may only be set for externally-accessible services"))
	}
	if n := spec.HealthCheckNodePort; n != 0 {
		at := path.Child("healthCheckNodePort")
		if spec.Type == corev1.ServiceTypeLoadBalancer && spec.ExternalTrafficPolicy == corev1.ServiceExternalTrafficPolicyLocal {
			errs = append(errs, port(at, n)...)
		} else {
			errs = append(errs, field.Invalid(at, n, "may only be set when `type` is 'LoadBalancer' and `externalTrafficPolicy` is 'Local'"))
		}
	}
	if p := spec.InternalTrafficPolicy; p != nil {
		errs = append(errs, supportedValue(path.Child("internalTrafficPolicy"), *p, corev1.ServiceInternalTrafficPolicyCluster, corev1.ServiceInternalTrafficPolicyLocal)...)
	}
	if d := spec.TrafficDistribution; d != nil {
		errs = append(errs, supportedValue(path.Child("trafficDistribution"), *d,
			corev1.ServiceTrafficDistributionPreferClose, corev1.ServiceTrafficDistributionPreferSameZone, corev1.ServiceTrafficDistributionPreferSameNode)...)
	}
	return errs
}

// ServiceStatus validates the load balancer status.
func ServiceStatus(svc, old *corev1.Service) (errs field.ErrorList) {
	path, list := field.NewPath("status", "loadBalancer", "ingress"), svc.Status.LoadBalancer.Ingress
	if svc.Spec.Type != corev1.ServiceTypeLoadBalancer && len(list) > 0 {
		return field.ErrorList{field.Forbidden(path, "may only be used when `spec.type` is 'LoadBalancer'")}
	}
	var known []string
	if old != nil {
		for _, ingress := range old.Status.LoadBalancer.Ingress {
			known = append(known, ingress.IP)
		}
	}
	for i, ingress := range list {
		at := path.Index(i)
		if ingress.IP != "" {
			errs = append(errs, ip(at.Child("ip"), ingress.IP, known)...)
		}
		switch mode := ingress.IPMode; {
		case mode == nil && ingress.IP != "":
			errs = append(errs, field.Required(at.Child("ipMode"), "must be specified when `ip` is set"))
		case mode != nil && ingress.IP == "":
			errs = append(errs, field.Forbidden(at.Child("ipMode"), "may not be specified when `ip` is not set"))
		case mode != nil:
			errs = append(errs, supportedValue(at.Child("ipMode"), *mode, corev1.LoadBalancerIPModeProxy, corev1.LoadBalancerIPModeVIP)...)
		}
		if name := ingress.Hostname; name != "" {
			errs = append(errs, invalid(at.Child("hostname"), name, validation.IsDNS1123Subdomain(name))...)
			if netutils.ParseIPSloppy(name) != nil {
				errs = append(errs, field.Invalid(at.Child("hostname"), name, "must be a DNS name, not an IP address"))
			}
		}
	}
	return errs
}
