// Package defaults fills in what a client left out of an object, by the rules of Kubernetes 1.37: a function for each
// kind, each changing only its argument.
//
// The machinery calls them on every object that it decodes, also on those read from the store. So they are idempotent,
// cheap where nothing is missing, and depend on nothing but the object.
package defaults

//lint:file-ignore SA1019 Endpoints are deprecated, and served all the same.

import (
	certificatesv1 "k8s.io/api/certificates/v1"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/api/resource"
)

// Namespace labels a namespace with its name, so that selectors can choose single namespaces.
func Namespace(ns *corev1.Namespace) {
	if ns.Name != "" {
		if ns.Labels == nil {
			ns.Labels = map[string]string{}
		}
		ns.Labels[corev1.LabelMetadataName] = ns.Name
	}
	set(&ns.Status.Phase, corev1.NamespaceActive)
}

// Node takes all of a node's capacity as allocatable when the kubelet reserves nothing, and keeps the pod range and the list of ranges in
// step. The single one wins, as old clients know only that.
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

// ConfigMap makes an absent data an empty one.
func ConfigMap(c *corev1.ConfigMap) {
	if c.Data == nil {
		c.Data = map[string]string{}
	}
}

// Secret makes a secret without a type an opaque one. What was written as text goes to the data, where it is read from.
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

// Endpoints gives ports their protocol.
func Endpoints(e *corev1.Endpoints) {
	for i := range e.Subsets {
		for j := range e.Subsets[i].Ports {
			set(&e.Subsets[i].Ports[j].Protocol, corev1.ProtocolTCP)
		}
	}
}

// EndpointSlice gives ports their name and protocol.
func EndpointSlice(e *discoveryv1.EndpointSlice) {
	for i := range e.Ports {
		setNew(&e.Ports[i].Name, "")
		setNew(&e.Ports[i].Protocol, corev1.ProtocolTCP)
	}
}

// PodCertificateRequest asks for a certificate of one day.
func PodCertificateRequest(r *certificatesv1.PodCertificateRequest) {
	setNew(&r.Spec.MaxExpirationSeconds, 24*60*60)
}

// set gives a field that has its zero value another one.
func set[T comparable](field *T, value T) {
	var zero T
	if *field == zero {
		*field = value
	}
}

// setNew is set for optional fields: absent is nil, and a zero value was chosen by the client.
func setNew[T any](field **T, value T) {
	if *field == nil {
		*field = &value
	}
}

// quantities rounds amounts finer than a thousandth up, the finest that Kubernetes counts in.
func quantities(list corev1.ResourceList) {
	for name, amount := range list {
		if !amount.RoundUp(resource.Milli) {
			list[name] = amount
		}
	}
}
