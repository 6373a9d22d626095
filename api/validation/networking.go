package validation

import (
	"fmt"
	"strings"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/apimachinery/pkg/api/validate/content"
	apivalidation "k8s.io/apimachinery/pkg/api/validation"
	metavalidation "k8s.io/apimachinery/pkg/apis/meta/v1/validation"
	"k8s.io/apimachinery/pkg/util/intstr"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/apimachinery/pkg/util/validation/field"
	netutils "k8s.io/utils/net"
)

// ingressClassAnnotation is the deprecated predecessor of spec.ingressClassName.
const ingressClassAnnotation = "kubernetes.io/ingress.class"

// Ingress checks hosts, paths and backends.
func Ingress(i, old *networkingv1.Ingress) (errs field.ErrorList) {
	spec, path := &i.Spec, field.NewPath("spec")
	if len(spec.Rules) == 0 && spec.DefaultBackend == nil {
		errs = append(errs, field.Invalid(path, spec.Rules, "either `defaultBackend` or `rules` must be specified"))
	}
	if spec.DefaultBackend != nil {
		errs = append(errs, ingressBackend(path.Child("defaultBackend"), spec.DefaultBackend)...)
	}
	for n := range spec.Rules {
		errs = append(errs, ingressRule(path.Child("rules").Index(n), &spec.Rules[n])...)
	}
	for n, tls := range spec.TLS {
		at := path.Child("tls").Index(n)
		for h, host := range tls.Hosts {
			errs = append(errs, hostPattern(at.Child("hosts").Index(h), host)...)
		}
		if tls.SecretName != "" {
			errs = append(errs, dnsSubdomain(at.Child("secretName"), tls.SecretName)...)
		}
	}
	if spec.IngressClassName != nil {
		errs = append(errs, dnsSubdomain(path.Child("ingressClassName"), *spec.IngressClassName)...)
	}
	class, ok := i.Annotations[ingressClassAnnotation]
	if old == nil && ok && spec.IngressClassName != nil && class != *spec.IngressClassName {
		errs = append(errs, field.Invalid(field.NewPath("annotations").Child(ingressClassAnnotation), class, "must match `ingressClassName` when both are specified"))
	}
	return errs
}

func hostPattern(path *field.Path, host string) field.ErrorList {
	if strings.Contains(host, "*") {
		return invalid(path, host, validation.IsWildcardDNS1123Subdomain(host))
	}
	return dnsSubdomain(path, host)
}

func ingressRule(path *field.Path, rule *networkingv1.IngressRule) (errs field.ErrorList) {
	if rule.Host != "" {
		if netutils.ParseIPSloppy(rule.Host) != nil {
			errs = append(errs, field.Invalid(path.Child("host"), rule.Host, "must be a DNS name, not an IP address"))
		}
		errs = append(errs, hostPattern(path.Child("host"), rule.Host)...)
	}
	if rule.HTTP == nil {
		return errs
	}
	path = path.Child("http", "paths")
	if len(rule.HTTP.Paths) == 0 {
		errs = append(errs, field.Required(path, ""))
	}
	for n := range rule.HTTP.Paths {
		errs = append(errs, ingressPath(path.Index(n), &rule.HTTP.Paths[n])...)
	}
	return errs
}

func ingressPath(path *field.Path, p *networkingv1.HTTPIngressPath) (errs field.ErrorList) {
	if p.PathType == nil {
		return field.ErrorList{field.Required(path.Child("pathType"), "pathType must be specified")}
	}
	at := path.Child("path")
	absolute := strings.HasPrefix(p.Path, "/")
	switch *p.PathType {
	case networkingv1.PathTypeExact, networkingv1.PathTypePrefix:
		if !absolute {
			errs = append(errs, field.Invalid(at, p.Path, "must be an absolute path"))
		}
		for _, part := range []string{"//", "/./", "/../", "%2f", "%2F"} {
			if strings.Contains(p.Path, part) {
				errs = append(errs, field.Invalid(at, p.Path, fmt.Sprintf("must not contain '%s'", part)))
			}
		}
		for _, end := range []string{"/..", "/."} {
			if strings.HasSuffix(p.Path, end) {
				errs = append(errs, field.Invalid(at, p.Path, fmt.Sprintf("cannot end with '%s'", end)))
			}
		}
	case networkingv1.PathTypeImplementationSpecific:
		if p.Path != "" && !absolute {
			errs = append(errs, field.Invalid(at, p.Path, "must be an absolute path"))
		}
	default:
		errs = append(errs, supportedValue(path.Child("pathType"), *p.PathType,
			networkingv1.PathTypeExact, networkingv1.PathTypeImplementationSpecific, networkingv1.PathTypePrefix)...)
	}
	return append(errs, ingressBackend(path.Child("backend"), &p.Backend)...)
}

func ingressBackend(path *field.Path, b *networkingv1.IngressBackend) (errs field.ErrorList) {
	switch {
	case b.Resource != nil && b.Service != nil:
		return field.ErrorList{field.Invalid(path, "", "cannot set both resource and service backends")}
	case b.Resource != nil:
		return localReference(path.Child("resource"), b.Resource.APIGroup, b.Resource.Kind, b.Resource.Name)
	case b.Service == nil:
		return field.ErrorList{field.Invalid(path, "", "resource or service backend is required")}
	}
	at := path.Child("service")
	if b.Service.Name == "" {
		errs = append(errs, field.Required(at.Child("name"), ""))
	} else {
		errs = append(errs, dnsLabel(at.Child("name"), b.Service.Name)...)
	}
	switch p := b.Service.Port; {
	case p.Name != "" && p.Number != 0:
		errs = append(errs, field.Invalid(path, "", "cannot set both port name & port number"))
	case p.Name != "":
		errs = append(errs, invalid(at.Child("port", "name"), p.Name, validation.IsValidPortName(p.Name))...)
	case p.Number != 0:
		errs = append(errs, port(at.Child("port", "number"), p.Number)...)
	default:
		errs = append(errs, field.Required(path, "port name or number is required"))
	}
	return errs
}

// localReference validates a reference to an object of any kind.
func localReference(path *field.Path, group *string, kind, name string) (errs field.ErrorList) {
	if group != nil {
		errs = append(errs, dnsSubdomain(path.Child("apiGroup"), *group)...)
	}
	for _, f := range [][2]string{{"kind", kind}, {"name", name}} {
		if f[1] == "" {
			errs = append(errs, field.Required(path.Child(f[0]), ""))
		} else {
			errs = append(errs, invalid(path.Child(f[0]), f[1], content.IsPathSegmentName(f[1]))...)
		}
	}
	return errs
}

// IngressStatus validates the load balancer addresses of an Ingress.
func IngressStatus(i, old *networkingv1.Ingress) (errs field.ErrorList) {
	var known []string
	if old != nil {
		for _, b := range old.Status.LoadBalancer.Ingress {
			known = append(known, b.IP)
		}
	}
	for n, b := range i.Status.LoadBalancer.Ingress {
		at := field.NewPath("status", "loadBalancer", "ingress").Index(n)
		if b.IP != "" {
			errs = append(errs, ip(at.Child("ip"), b.IP, known)...)
		}
		if b.Hostname != "" {
			errs = append(errs, dnsSubdomain(at.Child("hostname"), b.Hostname)...)
			if netutils.ParseIPSloppy(b.Hostname) != nil {
				errs = append(errs, field.Invalid(at.Child("hostname"), b.Hostname, "must be a DNS name, not an IP address"))
			}
		}
	}
	return errs
}

// IngressClass validates an IngressClass. Its controller is immutable.
func IngressClass(c, old *networkingv1.IngressClass) (errs field.ErrorList) {
	path := field.NewPath("spec")
	if old != nil {
		errs = immutable(path.Child("controller"), c.Spec.Controller, old.Spec.Controller)
	}
	if at := path.Child("controller"); c.Spec.Controller == "" {
		errs = append(errs, field.Required(at, ""))
	} else {
		const longest = 250
		if len(c.Spec.Controller) > longest {
			errs = append(errs, field.TooLong(at, "", longest))
		}
		errs = append(errs, validation.IsDomainPrefixedPath(at, c.Spec.Controller)...)
	}
	p := c.Spec.Parameters
	if p == nil {
		return errs
	}
	path = path.Child("parameters")
	errs = append(errs, localReference(path, p.APIGroup, p.Kind, p.Name)...)
	switch {
	case p.Scope == nil:
		errs = append(errs, field.Required(path.Child("scope"), ""))
	case *p.Scope == networkingv1.IngressClassParametersReferenceScopeNamespace:
		if p.Namespace == nil {
			errs = append(errs, field.Required(path.Child("namespace"), "`parameters.scope` is set to 'Namespace'"))
		} else {
			errs = append(errs, invalid(path.Child("namespace"), *p.Namespace, apivalidation.ValidateNamespaceName(*p.Namespace, false))...)
		}
	case *p.Scope == networkingv1.IngressClassParametersReferenceScopeCluster:
		if p.Namespace != nil {
			errs = append(errs, field.Forbidden(path.Child("namespace"), "`parameters.scope` is set to 'Cluster'"))
		}
	default:
		errs = append(errs, field.NotSupported(path.Child("scope"), *p.Scope,
			[]string{networkingv1.IngressClassParametersReferenceScopeCluster, networkingv1.IngressClassParametersReferenceScopeNamespace}))
	}
	return errs
}

// NetworkPolicy checks ports and peers.
func NetworkPolicy(p, old *networkingv1.NetworkPolicy) field.ErrorList {
	var known []string // existing CIDRs, which may predate stricter validation
	if old != nil {
		eachPeer(&old.Spec, nil, func(_ *field.Path, peer *networkingv1.NetworkPolicyPeer) {
			if peer.IPBlock != nil {
				known = append(append(known, peer.IPBlock.CIDR), peer.IPBlock.Except...)
			}
		})
	}
	spec, path := &p.Spec, field.NewPath("spec")
	selector := metavalidation.LabelSelectorValidationOptions{
		AllowInvalidLabelValueInSelector: old != nil && len(metavalidation.ValidateLabelSelector(&old.Spec.PodSelector, metavalidation.LabelSelectorValidationOptions{}, nil)) > 0,
	}
	errs := metavalidation.ValidateLabelSelector(&spec.PodSelector, selector, path.Child("podSelector"))
	for i, rule := range spec.Ingress {
		for j := range rule.Ports {
			errs = append(errs, policyPort(path.Child("ingress").Index(i).Child("ports").Index(j), &rule.Ports[j])...)
		}
	}
	for i, rule := range spec.Egress {
		for j := range rule.Ports {
			errs = append(errs, policyPort(path.Child("egress").Index(i).Child("ports").Index(j), &rule.Ports[j])...)
		}
	}
	eachPeer(spec, path, func(at *field.Path, peer *networkingv1.NetworkPolicyPeer) {
		errs = append(errs, policyPeer(at, peer, selector, known)...)
	})
	if len(spec.PolicyTypes) > 2 {
		return append(errs, field.Invalid(path.Child("policyTypes"), &spec.PolicyTypes, "may not specify more than two policyTypes"))
	}
	for i, kind := range spec.PolicyTypes {
		errs = append(errs, supportedValue(path.Child("policyTypes").Index(i), kind, networkingv1.PolicyTypeIngress, networkingv1.PolicyTypeEgress)...)
	}
	return errs
}

func eachPeer(spec *networkingv1.NetworkPolicySpec, path *field.Path, visit func(*field.Path, *networkingv1.NetworkPolicyPeer)) {
	for i, rule := range spec.Ingress {
		for j := range rule.From {
			visit(path.Child("ingress").Index(i).Child("from").Index(j), &rule.From[j])
		}
	}
	for i, rule := range spec.Egress {
		for j := range rule.To {
			visit(path.Child("egress").Index(i).Child("to").Index(j), &rule.To[j])
		}
	}
}

func policyPort(path *field.Path, p *networkingv1.NetworkPolicyPort) (errs field.ErrorList) {
	if p.Protocol != nil {
		errs = append(errs, supportedValue(path.Child("protocol"), *p.Protocol, corev1.ProtocolTCP, corev1.ProtocolUDP, corev1.ProtocolSCTP)...)
	}
	end := path.Child("endPort")
	switch {
	case p.Port == nil:
		if p.EndPort != nil {
			errs = append(errs, field.Invalid(end, *p.EndPort, "may not be specified when `port` is not specified"))
		}
		return errs
	case p.EndPort == nil:
	case p.Port.Type == intstr.String:
		errs = append(errs, field.Invalid(end, *p.EndPort, "may not be specified when `port` is non-numeric"))
	default:
		if *p.EndPort < p.Port.IntVal {
			errs = append(errs, field.Invalid(end, *p.EndPort, "must be greater than or equal to `port`"))
		}
		errs = append(errs, port(end, *p.EndPort)...)
	}
	return append(errs, portOrName(path.Child("port"), *p.Port)...)
}

func policyPeer(path *field.Path, p *networkingv1.NetworkPolicyPeer, selector metavalidation.LabelSelectorValidationOptions, known []string) (errs field.ErrorList) {
	if p.PodSelector != nil {
		errs = append(errs, metavalidation.ValidateLabelSelector(p.PodSelector, selector, path.Child("podSelector"))...)
	}
	if p.NamespaceSelector != nil {
		errs = append(errs, metavalidation.ValidateLabelSelector(p.NamespaceSelector, selector, path.Child("namespaceSelector"))...)
	}
	selects := p.PodSelector != nil || p.NamespaceSelector != nil
	switch {
	case p.IPBlock == nil && !selects:
		errs = append(errs, field.Required(path, "must specify a peer"))
	case p.IPBlock != nil:
		errs = append(errs, ipBlock(path.Child("ipBlock"), p.IPBlock, known)...)
		if selects {
			errs = append(errs, field.Forbidden(path, "may not specify both ipBlock and another peer"))
		}
	}
	return errs
}

func ipBlock(path *field.Path, b *networkingv1.IPBlock, known []string) (errs field.ErrorList) {
	if b.CIDR == "" {
		return field.ErrorList{field.Required(path.Child("cidr"), "")}
	}
	errs = cidr(path.Child("cidr"), b.CIDR, known)
	_, whole, err := netutils.ParseCIDRSloppy(b.CIDR)
	if err != nil {
		return errs
	}
	for i, text := range b.Except {
		at := path.Child("except").Index(i)
		errs = append(errs, cidr(at, text, known)...)
		_, part, err := netutils.ParseCIDRSloppy(text)
		if err != nil {
			continue
		}
		size, _ := whole.Mask.Size()
		if own, _ := part.Mask.Size(); !whole.Contains(part.IP) || size >= own {
			errs = append(errs, field.Invalid(at, text, "must be a strict subset of `cidr`"))
		}
	}
	return errs
}
