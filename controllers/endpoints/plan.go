// Package endpoints maintains the Endpoints object of each Service, for clients that do not read
// EndpointSlices yet.
package endpoints

//lint:file-ignore SA1019 Endpoints are deprecated, and this is for those who read them all the same.

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/endpointslice"
	"k8s.io/endpointslice/util"

	"github.com/xebec-io/xebec/api/semantic"
)

const (
	managedBy     = "endpoints.kubernetes.io/managed-by"
	managerName   = "endpoint-controller"
	truncated     = "truncated"
	mostAddresses = 1000 // the object is sent to every watcher on each change
)

// decide returns the Endpoints that service should have, or nil if current is up to date.
func decide(service *corev1.Service, pods []*corev1.Pod, current *corev1.Endpoints, trigger time.Time) *corev1.Endpoints {
	wanted := &corev1.Endpoints{ObjectMeta: metav1.ObjectMeta{Namespace: service.Namespace, Name: service.Name}}
	if current != nil {
		wanted.ObjectMeta = *current.ObjectMeta.DeepCopy()
	}
	var over bool
	wanted.Subsets, over = cut(subsets(service, pods))
	wanted.Labels = maps.Clone(service.Labels)
	if wanted.Labels == nil {
		wanted.Labels = map[string]string{}
	}
	wanted.Labels[managedBy] = managerName
	if service.Spec.ClusterIP == corev1.ClusterIPNone {
		wanted.Labels[corev1.IsHeadlessService] = ""
	}
	if wanted.Annotations == nil {
		wanted.Annotations = map[string]string{}
	}
	if over {
		wanted.Annotations[corev1.EndpointsOverCapacity] = truncated
	} else {
		delete(wanted.Annotations, corev1.EndpointsOverCapacity)
	}
	if current != nil && semantic.Equal(current.Subsets, wanted.Subsets) && maps.Equal(current.Labels, wanted.Labels) &&
		current.Annotations[corev1.EndpointsOverCapacity] == wanted.Annotations[corev1.EndpointsOverCapacity] {
		return nil
	}
	if trigger.IsZero() {
		delete(wanted.Annotations, corev1.EndpointsLastChangeTriggerTime)
	} else {
		wanted.Annotations[corev1.EndpointsLastChangeTriggerTime] = trigger.UTC().Format(time.RFC3339Nano)
	}
	return wanted
}

// subsets groups the pods by their ports. A named port may have a different number in each pod.
func subsets(service *corev1.Service, pods []*corev1.Pod) []corev1.EndpointSubset {
	var sets []corev1.EndpointSubset
	for _, pod := range pods {
		if !util.ShouldPodBeInEndpoints(pod, service.Spec.PublishNotReadyAddresses) {
			continue
		}
		address, ok := addressOf(service, pod)
		if !ok {
			continue
		}
		ports := portsOf(service, pod)
		if len(ports) == 0 && len(service.Spec.Ports) > 0 {
			continue
		}
		i := slices.IndexFunc(sets, func(s corev1.EndpointSubset) bool { return semantic.Equal(s.Ports, ports) })
		if i < 0 {
			i = len(sets)
			sets = append(sets, corev1.EndpointSubset{Ports: ports})
		}
		if service.Spec.PublishNotReadyAddresses || util.IsPodReady(pod) {
			sets[i].Addresses = append(sets[i].Addresses, address)
		} else {
			sets[i].NotReadyAddresses = append(sets[i].NotReadyAddresses, address)
		}
	}
	// Without a stable order, every reconciliation would rewrite the object.
	for i := range sets {
		slices.SortFunc(sets[i].Addresses, byIP)
		slices.SortFunc(sets[i].NotReadyAddresses, byIP)
	}
	slices.SortFunc(sets, func(a, b corev1.EndpointSubset) int { return slices.CompareFunc(a.Ports, b.Ports, byPort) })
	return sets
}

func byIP(a, b corev1.EndpointAddress) int { return cmp.Compare(a.IP, b.IP) }

func byPort(a, b corev1.EndpointPort) int {
	return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Port, b.Port), cmp.Compare(a.Protocol, b.Protocol))
}

// addressOf returns the pod's address in the Service's first IP family. Endpoints hold only that.
func addressOf(service *corev1.Service, pod *corev1.Pod) (corev1.EndpointAddress, bool) {
	family := corev1.IPv4Protocol
	if len(service.Spec.IPFamilies) > 0 {
		family = service.Spec.IPFamilies[0]
	} else if ip, err := netip.ParseAddr(pod.Status.PodIP); err == nil && ip.Is6() {
		family = corev1.IPv6Protocol
	}
	for _, candidate := range append([]corev1.PodIP{{IP: pod.Status.PodIP}}, pod.Status.PodIPs...) {
		ip, err := netip.ParseAddr(candidate.IP)
		if err != nil || ip.Is6() != (family == corev1.IPv6Protocol) {
			continue
		}
		address := corev1.EndpointAddress{
			IP:        candidate.IP,
			TargetRef: &corev1.ObjectReference{Kind: "Pod", Namespace: pod.Namespace, Name: pod.Name, UID: pod.UID},
		}
		if pod.Spec.NodeName != "" {
			address.NodeName = &pod.Spec.NodeName
		}
		if util.ShouldSetHostname(pod, service) {
			address.Hostname = pod.Spec.Hostname
		}
		return address, true
	}
	return corev1.EndpointAddress{}, false
}

// portsOf leaves out ports that the pod does not have.
func portsOf(service *corev1.Service, pod *corev1.Pod) []corev1.EndpointPort {
	var ports []corev1.EndpointPort
	for i := range service.Spec.Ports {
		port := &service.Spec.Ports[i]
		number, err := endpointslice.FindPort(pod, port)
		if err != nil {
			continue
		}
		ports = append(ports, corev1.EndpointPort{Name: port.Name, Port: int32(number), Protocol: port.Protocol, AppProtocol: port.AppProtocol})
	}
	slices.SortFunc(ports, byPort)
	return ports
}

// cut truncates the addresses to the limit, dropping unready ones first.
func cut(sets []corev1.EndpointSubset) (kept []corev1.EndpointSubset, over bool) {
	room := mostAddresses
	take := func(addresses []corev1.EndpointAddress) []corev1.EndpointAddress {
		over = over || len(addresses) > room
		addresses = addresses[:min(room, len(addresses))]
		room -= len(addresses)
		return addresses
	}
	for i := range sets {
		sets[i].Addresses = take(sets[i].Addresses)
	}
	for i := range sets {
		sets[i].NotReadyAddresses = take(sets[i].NotReadyAddresses)
		if len(sets[i].Addresses)+len(sets[i].NotReadyAddresses) > 0 {
			kept = append(kept, sets[i])
		}
	}
	return kept, over
}
