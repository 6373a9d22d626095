// Package defaults sets the default values of API objects, as Kubernetes 1.37 does. It has one
// function per kind, which modifies only its argument.
//
// The API server calls them on every object that it decodes, including those read from the store.
// They are therefore idempotent, cheap if nothing is missing, and depend only on the object.
package defaults

//lint:file-ignore SA1019 Endpoints are deprecated, and served all the same.

import (
	certificatesv1 "k8s.io/api/certificates/v1"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/api/resource"
)

// Namespace labels a namespace with its name, so that selectors can match individual namespaces.
func Namespace(ns *corev1.Namespace) {
	if ns.Name != "" {
		if ns.Labels == nil {
			ns.Labels = map[string]string{}
		}
		ns.Labels[corev1.LabelMetadataName] = ns.Name
	}
	set(&ns.Status.Phase, corev1.NamespaceActive)
}

// Node defaults allocatable to the capacity, and keeps podCIDR and podCIDRs in sync. podCIDR wins,
// because old clients know only that field.
func Node(node *corev1.Node) {
	switch spec := &node.Spec; {
	case spec.PodCIDR == "" && len(spec.PodCIDRs) > 0:
		spec.PodCIDR = spec.PodCIDRs[0]
	case spec.PodCIDR != "" && (len(spec.PodCIDRs) == 0 || spec.PodCIDRs[0] != spec.PodCIDR):
		spec.PodCIDRs = []string{spec.PodCIDR}
	}
	if node.Status.Allocatable == nil && node.Status.Capacity != nil {
		node.Status.Allocatable = node.Status.Capacity.DeepCopy()
	}
	quantities(node.Status.Capacity)
	quantities(node.Status.Allocatable)
}

// ConfigMap defaults data to an empty map.
func ConfigMap(c *corev1.ConfigMap) {
	if c.Data == nil {
		c.Data = map[string]string{}
	}
}

// Secret defaults the type to Opaque, and moves stringData into data.
func Secret(s *corev1.Secret) {
	set(&s.Type, corev1.SecretTypeOpaque)
	for key, value := range s.StringData {
		if s.Data == nil {
			s.Data = map[string][]byte{}
		}
		s.Data[key] = []byte(value)
	}
	s.StringData = nil
}

// Endpoints defaults the protocol of ports to TCP.
func Endpoints(e *corev1.Endpoints) {
	for i := range e.Subsets {
		for j := range e.Subsets[i].Ports {
			set(&e.Subsets[i].Ports[j].Protocol, corev1.ProtocolTCP)
		}
	}
}

// EndpointSlice defaults the name and protocol of ports.
func EndpointSlice(e *discoveryv1.EndpointSlice) {
	for i := range e.Ports {
		setNew(&e.Ports[i].Name, "")
		setNew(&e.Ports[i].Protocol, corev1.ProtocolTCP)
	}
}

// PodCertificateRequest defaults maxExpirationSeconds to one day.
func PodCertificateRequest(r *certificatesv1.PodCertificateRequest) {
	setNew(&r.Spec.MaxExpirationSeconds, 24*60*60)
}

// set assigns a default to a field that has its zero value.
func set[T comparable](field *T, value T) {
	var zero T
	if *field == zero {
		*field = value
	}
}

// setNew is set for pointer fields: it assigns only if the pointer is nil, and keeps an explicit
// zero.
func setNew[T any](field **T, value T) {
	if *field == nil {
		*field = &value
	}
}

// quantities rounds quantities up to a thousandth, the finest precision that Kubernetes uses.
func quantities(list corev1.ResourceList) {
	for name, amount := range list {
		if !amount.RoundUp(resource.Milli) {
			list[name] = amount
		}
	}
}
