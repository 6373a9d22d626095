package rules

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"
)

// UsesHostPort reports whether a pod needs host port forwarding. A hostNetwork pod does not,
// because it listens on the node's ports directly.
func UsesHostPort(pod *corev1.Pod) bool { return !pod.Spec.HostNetwork && len(hostPorts(pod)) > 0 }

// AddHostPorts is [Node.AddHostPorts] for an IPv4 node.
func (t Table) AddHostPorts(node string, pods []*corev1.Pod) {
	Node{Name: node, IPv4: true}.AddHostPorts(t, pods)
}

// AddHostPorts adds the frontends for the host ports of the pods on the node to t. A port without
// hostIP gets one in each family of its pod. It returns the ports that cannot work.
func (n Node) AddHostPorts(t Table, pods []*corev1.Pod) (refused []error) {
	for _, pod := range pods {
		ended := pod.Status.Phase == corev1.PodSucceeded || pod.Status.Phase == corev1.PodFailed
		texts := []string{pod.Status.PodIP}
		for _, ip := range pod.Status.PodIPs {
			texts = append(texts, ip.IP)
		}
		addresses := n.parse(texts...)
		if len(addresses) == 0 || ended || pod.Spec.NodeName != n.Name || pod.Spec.HostNetwork {
			continue
		}
		for _, p := range hostPorts(pod) {
			if err := t.addHostPort(p, addresses, pod.DeletionTimestamp != nil); err != nil {
				refused = append(refused, fmt.Errorf("host port %d on %q does not work: %w", p.HostPort, p.HostIP, err))
			}
		}
	}
	return refused
}

func (t Table) addHostPort(p corev1.ContainerPort, pod []netip.Addr, terminating bool) error {
	on, err := netip.ParseAddr(p.HostIP)
	switch on = on.Unmap().WithZone(""); {
	case p.HostIP == "":
	case err != nil:
		return errors.New("hostIP must be an IP address")
	case on == netip.IPv6Loopback():
		return errors.New("the kernel cannot forward from IPv6's loopback address; use 127.0.0.1")
	case !slices.ContainsFunc(pod, func(a netip.Addr) bool { return a.Is4() == on.Is4() }):
		return errors.New("the pod has no address of that family; remove hostIP")
	}
	for _, a := range pod {
		f := Frontend{a, uint16(p.HostPort), cmp.Or(p.Protocol, corev1.ProtocolTCP)}.AnyAddress()
		if on.IsValid() {
			f.Address = on
		}
		if f.Address.Is4() == a.Is4() {
			target := Target{Kind: HostPort, Endpoints: []netip.AddrPort{netip.AddrPortFrom(a, uint16(p.ContainerPort))}}
			if terminating && f.Protocol == corev1.ProtocolTCP {
				target.Terminating = target.Endpoints
			}
			t.put(f, target)
		}
	}
	return nil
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
