//lint:file-ignore SA1019 Endpoints are deprecated, but people still write them

// Package mirror is the EndpointSlice mirroring controller. It copies the Endpoints that users
// write for a Service without a selector into EndpointSlices, because proxies and DNS read only
// those.
package mirror

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/client-go/tools/leaderelection/resourcelock"
)

const (
	// managedBy is the label value of Kubernetes' controller, so that either takes over the other's
	// slices.
	managedBy = "endpointslicemirroring-controller.k8s.io"
	// perSlice is the capacity of a slice. Further addresses with the same ports are not mirrored.
	perSlice = 1000
)

// marks returns the labels that identify the mirrored slices of a Service.
func marks(service string) labels.Set {
	return labels.Set{discoveryv1.LabelServiceName: service, discoveryv1.LabelManagedBy: managedBy}
}

// plan returns the desired slices by name, one for each set of ports and address family. Either
// argument may be nil.
func plan(service *corev1.Service, from *corev1.Endpoints) map[string]*discoveryv1.EndpointSlice {
	if service == nil || len(service.Spec.Selector) > 0 || from == nil || from.DeletionTimestamp != nil ||
		from.Labels[discoveryv1.LabelSkipMirror] == "true" || metav1.HasAnnotation(from.ObjectMeta, resourcelock.LeaderElectionRecordAnnotationKey) {
		return nil
	}
	wanted := map[string]*discoveryv1.EndpointSlice{}
	for _, subset := range from.Subsets {
		for _, family := range []discoveryv1.AddressType{discoveryv1.AddressTypeIPv4, discoveryv1.AddressTypeIPv6} {
			found := append(endpoints(subset.Addresses, family, true), endpoints(subset.NotReadyAddresses, family, false)...)
			if len(found) == 0 {
				continue
			}
			slice := emptySlice(from, subset.Ports, family)
			if earlier := wanted[slice.Name]; earlier != nil {
				found = append(earlier.Endpoints, found...)
			}
			slice.Endpoints = found[:min(len(found), perSlice)]
			wanted[slice.Name] = slice
		}
	}
	return wanted
}

func endpoints(addresses []corev1.EndpointAddress, family discoveryv1.AddressType, ready bool) (found []discoveryv1.Endpoint) {
	for _, a := range addresses {
		ip, err := netip.ParseAddr(a.IP)
		if err != nil || ip.Is4() != (family == discoveryv1.AddressTypeIPv4) {
			continue
		}
		e := discoveryv1.Endpoint{
			Addresses: []string{ip.String()}, Conditions: discoveryv1.EndpointConditions{Ready: &ready}, NodeName: a.NodeName, TargetRef: a.TargetRef,
		}
		if a.Hostname != "" {
			e.Hostname = &a.Hostname
		}
		found = append(found, e)
	}
	return found
}

// emptySlice derives the name from the slice's purpose, so that a stale cache causes no duplicate.
func emptySlice(from *corev1.Endpoints, ports []corev1.EndpointPort, family discoveryv1.AddressType) *discoveryv1.EndpointSlice {
	slice := &discoveryv1.EndpointSlice{AddressType: family, ObjectMeta: metav1.ObjectMeta{
		Namespace: from.Namespace, Labels: labels.Merge(from.Labels, marks(from.Name)), Annotations: maps.Clone(from.Annotations),
		OwnerReferences: []metav1.OwnerReference{*metav1.NewControllerRef(from, corev1.SchemeGroupVersion.WithKind("Endpoints"))},
	}}
	delete(slice.Annotations, corev1.LastAppliedConfigAnnotation)
	delete(slice.Annotations, corev1.EndpointsLastChangeTriggerTime)
	purpose := fmt.Append(nil, from.UID, family)
	for _, p := range slices.SortedFunc(slices.Values(ports), func(a, b corev1.EndpointPort) int { return strings.Compare(a.Name, b.Name) }) {
		slice.Ports = append(slice.Ports, discoveryv1.EndpointPort{Name: &p.Name, Port: &p.Port, Protocol: &p.Protocol, AppProtocol: p.AppProtocol})
		purpose = append(purpose, p.String()...)
	}
	slice.Name = fmt.Sprintf("%s-%.5x", from.Name, sha256.Sum256(purpose))
	return slice
}
