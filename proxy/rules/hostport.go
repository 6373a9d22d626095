package rules

import (
	"cmp"
	"net/netip"

	corev1 "k8s.io/api/core/v1"
)

// UsesHostPort reports whether a pod needs host port forwarding. A hostNetwork pod does not,
// because it listens on the node's ports directly.
func UsesHostPort(pod *corev1.Pod) bool { return !pod.Spec.HostNetwork && len(hostPorts(pod)) > 0 }

// AddHostPorts adds a frontend for each host port of the pods on the node.
func (t Table) AddHostPorts(node string, pods []*corev1.Pod) {
	for _, pod := range pods {
		address, err := netip.ParseAddr(pod.Status.PodIP)
		ended := pod.Status.Phase == corev1.PodSucceeded || pod.Status.Phase == corev1.PodFailed
		if err != nil || !address.Is4() || ended || pod.Spec.NodeName != node || pod.Spec.HostNetwork {
			continue
		}
		for _, p := range hostPorts(pod) {
			on, err := netip.ParseAddr(p.HostIP)
			if err != nil {
				on = netip.IPv4Unspecified()
			}
			if on = on.Unmap(); !on.Is4() {
				continue // An IPv6 host port needs an IPv6 pod address, and pods have none.
			}
			t[Frontend{on, uint16(p.HostPort), cmp.Or(p.Protocol, corev1.ProtocolTCP)}] = Target{
				Endpoints: []netip.AddrPort{netip.AddrPortFrom(address, uint16(p.ContainerPort))},
			}
		}
	}
}

func hostPorts(pod *corev1.Pod) []corev1.ContainerPort {
	var ports []corev1.ContainerPort
	for _, containers := range [][]corev1.Container{pod.Spec.InitContainers, pod.Spec.Containers} {
		for i := range containers {
			for _, p := range containers[i].Ports {
				if p.HostPort != 0 {
					ports = append(ports, p)
				}
			}
		}
	}
	return ports
}
