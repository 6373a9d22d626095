package registry

import (
	"fmt"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	apivalidation "k8s.io/apimachinery/pkg/api/validation"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/xebec-io/xebec/api/defaults"
	"github.com/xebec-io/xebec/api/validation"
	"github.com/xebec-io/xebec/internal/dualstack"
)

func services(o Options) *Resource {
	pool := serviceAllocator{addresses: dualstack.Ranges{o.ServiceRange, o.SecondaryServiceRange}, ports: o.NodePorts}
	return &Resource{
		Version: "v1", Kind: "Service", Name: "services", Singular: "service", ShortNames: []string{"svc"}, Categories: []string{"all"}, Namespaced: true,
		Prefix:         "services/specs",
		New:            func() Object { return &corev1.Service{} },
		NewList:        func() runtime.Object { return &corev1.ServiceList{} },
		CreateOnUpdate: true,
		ReturnDeleted:  true,

		Default: mutator(defaults.Service),
		PrepareCreate: mutator(func(svc *corev1.Service) {
			svc.Status = corev1.ServiceStatus{}
			if svc.Spec.ClusterIP != "" && len(svc.Spec.ClusterIPs) == 0 {
				// An old client knows only the first address.
				svc.Spec.ClusterIPs = []string{svc.Spec.ClusterIP}
			}
			pool.fillFamilies(svc, nil)
		}),
		PrepareUpdate: mutatorWithOld(func(svc, old *corev1.Service) {
			svc.Status = old.Status
			keepAllocated(&svc.Spec, &old.Spec)
			matchClusterIPs(&svc.Spec, &old.Spec)
			dropUnused(svc, old)
			pool.fillFamilies(svc, old)
		}),
		ValidName:      apivalidation.NameIsDNSLabel,
		Validate:       typedWithOld(validation.Service),
		Warnings:       typedWithOld(func(svc, _ *corev1.Service) []string { return validation.ServiceWarnings(svc) }),
		Claims:         typed(serviceClaims),
		Allocate:       pool.allocate,
		Status:         mutatorWithOld(func(svc, old *corev1.Service) { svc.Spec = old.Spec }),
		ValidateStatus: typedWithOld(validation.ServiceStatus),
		Actions:        []Action{proxied("ServiceProxyOptions")},

		Fields: typed(func(svc *corev1.Service) fields.Set {
			return fields.Set{"spec.clusterIP": svc.Spec.ClusterIP, "spec.type": string(svc.Spec.Type)}
		}),
		Columns: []metav1.TableColumnDefinition{
			nameColumn,
			column("Type", corev1.ServiceSpec{}.SwaggerDoc()["type"]),
			column("Cluster-IP", corev1.ServiceSpec{}.SwaggerDoc()["clusterIP"]),
			column("External-IP", corev1.ServiceSpec{}.SwaggerDoc()["externalIPs"]),
			column("Port(s)", corev1.ServiceSpec{}.SwaggerDoc()["ports"]),
			ageColumn,
			wide(column("Selector", corev1.ServiceSpec{}.SwaggerDoc()["selector"])),
		},
		Cells: cells(func(svc *corev1.Service, now time.Time) []any {
			return []any{
				svc.Name, string(svc.Spec.Type), or(svc.Spec.ClusterIP, none), externalAddresses(svc), or(servicePorts(svc), none),
				age(svc.CreationTimestamp.Time, now), labels.FormatLabels(svc.Spec.Selector),
			}
		}),
	}
}

// keepAllocated copies allocated values from the old Service wherever the update omits them, so
// that a client can resubmit its original manifest.
func keepAllocated(spec, old *corev1.ServiceSpec) {
	if hasClusterIP(spec) && hasClusterIP(old) {
		if spec.ClusterIP == "" {
			spec.ClusterIP = old.ClusterIP
		}
		if len(spec.ClusterIPs) == 0 {
			spec.ClusterIPs = old.ClusterIPs
		}
	}
	if hasNodePorts(spec) && hasNodePorts(old) {
		byName, used := map[string]int32{}, map[int32]bool{}
		for _, p := range spec.Ports {
			used[p.NodePort] = true
		}
		for _, p := range old.Ports {
			byName[p.Name] = p.NodePort
		}
		for i := range spec.Ports {
			if p := &spec.Ports[i]; p.NodePort == 0 && !used[byName[p.Name]] {
				p.NodePort = byName[p.Name]
			}
		}
	}
	if hasHealthPort(spec) && hasHealthPort(old) && spec.HealthCheckNodePort == 0 {
		spec.HealthCheckNodePort = old.HealthCheckNodePort
	}
}

// matchClusterIPs keeps clusterIPs in sync with clusterIP for clients that changed only the latter.
func matchClusterIPs(spec, old *corev1.ServiceSpec) {
	if spec.ClusterIP == old.ClusterIP || !slices.Equal(spec.ClusterIPs, old.ClusterIPs) {
		return
	}
	spec.ClusterIPs = nil
	if spec.ClusterIP != "" {
		spec.ClusterIPs = []string{spec.ClusterIP}
	}
}

// dropUnused clears the fields that the Service's new type does not use, unless the client changed
// them. Those are left for validation to reject.
func dropUnused(svc, old *corev1.Service) {
	spec, before := &svc.Spec, &old.Spec
	if hasClusterIP(before) && !hasClusterIP(spec) {
		if spec.ClusterIP == before.ClusterIP && slices.Equal(spec.ClusterIPs, before.ClusterIPs) {
			spec.ClusterIP, spec.ClusterIPs = "", nil
		}
		if slices.Equal(spec.IPFamilies, before.IPFamilies) {
			spec.IPFamilies = nil
		}
		if equal(spec.IPFamilyPolicy, before.IPFamilyPolicy) {
			spec.IPFamilyPolicy = nil
		}
	}
	if mayHaveNodePorts(before) && !mayHaveNodePorts(spec) && !newNodePorts(spec, before) {
		for i := range spec.Ports {
			spec.Ports[i].NodePort = 0
		}
	}
	if hasHealthPort(before) && !hasHealthPort(spec) && spec.HealthCheckNodePort == before.HealthCheckNodePort {
		spec.HealthCheckNodePort = 0
	}
	if before.Type == corev1.ServiceTypeLoadBalancer && spec.Type != corev1.ServiceTypeLoadBalancer {
		if equal(spec.AllocateLoadBalancerNodePorts, before.AllocateLoadBalancerNodePorts) {
			spec.AllocateLoadBalancerNodePorts = nil
		}
		if equal(spec.LoadBalancerClass, before.LoadBalancerClass) {
			spec.LoadBalancerClass = nil
		}
	}
	if spec.Type == corev1.ServiceTypeExternalName {
		spec.InternalTrafficPolicy = nil
	}
	if defaults.ExternallyReachable(old) && !defaults.ExternallyReachable(svc) && spec.ExternalTrafficPolicy == before.ExternalTrafficPolicy {
		spec.ExternalTrafficPolicy = ""
	}
	if spec.Type != corev1.ServiceTypeLoadBalancer {
		svc.Status.LoadBalancer = corev1.LoadBalancerStatus{}
	}
}

func hasClusterIP(spec *corev1.ServiceSpec) bool { return spec.Type != corev1.ServiceTypeExternalName }

func mayHaveNodePorts(spec *corev1.ServiceSpec) bool {
	return spec.Type == corev1.ServiceTypeNodePort || spec.Type == corev1.ServiceTypeLoadBalancer
}

// hasNodePorts reports whether every port gets a node port. Load balancers that route directly to
// pods can opt out.
func hasNodePorts(spec *corev1.ServiceSpec) bool {
	return mayHaveNodePorts(spec) &&
		(spec.Type == corev1.ServiceTypeNodePort || spec.AllocateLoadBalancerNodePorts == nil || *spec.AllocateLoadBalancerNodePorts)
}

// hasHealthPort reports whether the Service needs a healthCheckNodePort, on which load balancers
// check whether a node has a local endpoint.
func hasHealthPort(spec *corev1.ServiceSpec) bool {
	return spec.Type == corev1.ServiceTypeLoadBalancer && spec.ExternalTrafficPolicy == corev1.ServiceExternalTrafficPolicyLocal
}

func newNodePorts(spec, old *corev1.ServiceSpec) bool {
	return slices.ContainsFunc(spec.Ports, func(p corev1.ServicePort) bool {
		return p.NodePort != 0 && !slices.ContainsFunc(old.Ports, func(q corev1.ServicePort) bool { return q.NodePort == p.NodePort })
	})
}

// equal compares optional values.
func equal[T comparable](a, b *T) bool {
	return a == b || a != nil && b != nil && *a == *b
}

func externalAddresses(svc *corev1.Service) string {
	switch svc.Spec.Type {
	case corev1.ServiceTypeExternalName:
		return svc.Spec.ExternalName
	case corev1.ServiceTypeLoadBalancer:
		var balancers []string
		for _, ingress := range svc.Status.LoadBalancer.Ingress {
			if address := or(ingress.IP, ingress.Hostname); address != "" {
				balancers = append(balancers, address)
			}
		}
		slices.Sort(balancers)
		return or(strings.Join(append(slices.Compact(balancers), svc.Spec.ExternalIPs...), ","), "<pending>")
	case corev1.ServiceTypeClusterIP, corev1.ServiceTypeNodePort:
		return or(strings.Join(svc.Spec.ExternalIPs, ","), none)
	}
	return "<unknown>"
}

func servicePorts(svc *corev1.Service) string {
	var list []string
	for _, p := range svc.Spec.Ports {
		if p.NodePort > 0 {
			list = append(list, fmt.Sprintf("%d:%d/%s", p.Port, p.NodePort, p.Protocol))
		} else {
			list = append(list, fmt.Sprintf("%d/%s", p.Port, p.Protocol))
		}
	}
	return strings.Join(list, ",")
}
