package network

import (
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"

	"github.com/xebec-io/xebec/internal/kube/nodeview"
	"github.com/xebec-io/xebec/network/internal/policy"
)

// Verdict is what the NetworkPolicies of one direction decide about a connection.
type Verdict struct {
	Allowed bool
	// Policies names those that allow the connection or, if none does, those that isolate the pod.
	Policies []string
}

// DryRun compiles the policies as a node does, and returns their verdicts on a new connection
// between two pods. It uses the destination's first address, and the source's address of that
// family. For a source with hostNetwork that is the node's address, although a tunnel would replace
// it.
func DryRun(policies []*networkingv1.NetworkPolicy, namespaces []*corev1.Namespace, from, to *corev1.Pod, protocol corev1.Protocol, port uint16) (egress, ingress Verdict) {
	destination, _ := netip.ParseAddr(to.Status.PodIP)
	var source netip.Addr
	for _, ip := range from.Status.PodIPs {
		if a, err := netip.ParseAddr(ip.IP); err == nil && a.Is4() == destination.Is4() {
			source = a
		}
	}
	open := Verdict{Allowed: true}
	if source == destination || from.Spec.HostNetwork && from.Spec.NodeName == to.Spec.NodeName {
		return open, open // such packets pass no filter
	}
	cluster := policy.Cluster{Namespaces: map[string]map[string]string{}}
	for _, n := range namespaces {
		cluster.Namespaces[n.Name] = n.Labels
	}
	for address, pod := range map[netip.Addr]*corev1.Pod{source: from, destination: to} {
		if !pod.Spec.HostNetwork {
			p := policyPod(nodeview.Pod(pod))
			p.Addresses, p.Local = []netip.Addr{address}, true
			cluster.Pods = append(cluster.Pods, p)
		}
	}
	// Policies only add to one another, so each can be compiled alone to learn its share.
	egress, ingress = open, open
	for _, p := range policies {
		cluster.Policies = []*networkingv1.NetworkPolicy{p}
		rules := policy.Compile(cluster)
		if !from.Spec.HostNetwork && !slices.Contains(rules.Egress.Open, source) {
			egress.add(p.Name, rules.Egress.Allows(source, destination, protocol, port))
		}
		if !to.Spec.HostNetwork && !slices.Contains(rules.Ingress.Open, destination) {
			ingress.add(p.Name, rules.Ingress.Allows(destination, source, protocol, port))
		}
	}
	return egress, ingress
}

// add counts a policy that isolates the pod.
func (v *Verdict) add(name string, allows bool) {
	switch {
	case len(v.Policies) == 0, allows && !v.Allowed:
		*v = Verdict{allows, []string{name}}
	case allows == v.Allowed:
		v.Policies = append(v.Policies, name)
	}
}
