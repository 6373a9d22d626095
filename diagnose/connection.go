package diagnose

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/xebec-io/xebec/network"
)

// endpoint is a pod with the port that a connection arrives at.
type endpoint struct {
	pod      *corev1.Pod
	protocol corev1.Protocol
	port     int32
}

func (q *inquiry) connect(source, destination object, c Connection) (*Report, error) {
	from, ok := source.(*corev1.Pod)
	if !ok {
		return nil, fmt.Errorf("a connection comes from a pod, and %s is none", identify(source))
	}
	protocol := corev1.Protocol(strings.ToUpper(c.Protocol))
	if !slices.Contains([]corev1.Protocol{"", corev1.ProtocolTCP, corev1.ProtocolUDP, corev1.ProtocolSCTP}, protocol) {
		return nil, fmt.Errorf("protocol %q is not TCP, UDP or SCTP", c.Protocol)
	}
	var endpoints []endpoint
	var causes []*cause
	var err error
	switch to := destination.(type) {
	case *corev1.Pod:
		endpoints, causes, err = q.podEndpoint(to, c.Port, protocol)
	case *corev1.Service:
		endpoints, causes, err = q.serviceEndpoints(to, c.Port, protocol)
	default:
		err = fmt.Errorf("a connection goes to a pod or a Service, and %s is neither", identify(to))
	}
	if err != nil {
		return nil, err
	}
	if noAddress := q.withoutAddress(from); noAddress != nil {
		causes, endpoints = append(noAddress, causes...), nil
	}
	name := strings.TrimSuffix(fmt.Sprintf("The connection from %s to %s:%s", identify(from), identify(destination), c.Port), ":")
	blocked, allowedBy := 0, []string{}
	for _, e := range endpoints {
		stops, allows := q.policies(from, e)
		if causes, allowedBy = append(causes, stops...), append(allowedBy, allows...); stops != nil {
			blocked++
		}
	}
	slices.Sort(allowedBy)
	failing := slices.ContainsFunc(causes, func(c *cause) bool { return c.Certain && c.Severity == Error })
	if _, byName := destination.(*corev1.Service); byName && len(endpoints) > 0 {
		causes = append(causes, q.nameResolution(from, fmt.Sprintf("Pod %s cannot look up the Service's name", from.Name))...)
	}
	var summary string
	switch {
	case blocked > 0 && blocked < len(endpoints):
		summary = fmt.Sprintf("%s is blocked for %d of its %d pods.", name, blocked, len(endpoints))
	case failing && blocked > 0:
		summary = name + " is blocked."
	case failing:
		summary = name + " fails."
	case blocked == 0 && slices.ContainsFunc(causes, func(c *cause) bool { return strings.Contains(c.Code, "Listens") }):
		summary = name + " probably fails."
	case blocked > 0 || len(endpoints) == 0 || slices.ContainsFunc(q.notChecked, func(line string) bool { return !strings.HasPrefix(line, "sockets ") }):
		summary = name + " could not be checked completely."
	case len(allowedBy) > 0:
		summary = fmt.Sprintf("%s is allowed by NetworkPolicy %s.", name, some(slices.Compact(allowedBy)))
	default:
		summary = name + " is allowed: no NetworkPolicy restricts it."
	}
	if len(causes) == 0 {
		summary += " " + q.progress
	}
	return q.report(summary, causes), nil
}

// withoutAddress explains a pod that cannot take part in any connection.
func (q *inquiry) withoutAddress(pod *corev1.Pod) []*cause {
	if pod.Status.PodIP != "" && !hasEnded(pod) {
		return nil
	}
	if causes := q.explain(pod); causes != nil {
		return causes
	}
	return q.certain(Finding{Code: "PodNotRunning", Object: identify(pod), Cause: fmt.Sprintf("Pod %s is not running.", pod.Name), Next: kubectl("describe", identify(pod))})
}

func (q *inquiry) podEndpoint(pod *corev1.Pod, port string, protocol corev1.Protocol) ([]endpoint, []*cause, error) {
	declared := filter(portsOf(pod), func(p corev1.ContainerPort) bool {
		return (port == "" || port == p.Name || port == fmt.Sprint(p.ContainerPort)) && (protocol == "" || protocol == p.Protocol)
	})
	e := endpoint{pod, cmp.Or(protocol, corev1.ProtocolTCP), intstr.Parse(port).IntVal}
	if len(declared) == 1 {
		e.protocol, e.port = declared[0].Protocol, declared[0].ContainerPort
	}
	if e.port < 1 || e.port > 65535 {
		return nil, nil, fmt.Errorf("name a port of %s by its number; it declares: %s", identify(pod), some(describePorts(portsOf(pod))))
	}
	if causes := q.withoutAddress(pod); causes != nil {
		return nil, causes, nil
	}
	causes := q.explain(pod)
	if f, _ := q.listener(e); f != nil {
		causes = append(causes, q.likely(*f)...)
	}
	return []endpoint{e}, causes, nil
}

func (q *inquiry) serviceEndpoints(s *corev1.Service, name string, protocol corev1.Protocol) (endpoints []endpoint, causes []*cause, err error) {
	if s.Spec.Type == corev1.ServiceTypeExternalName || len(s.Spec.Selector) == 0 {
		q.skip("policies: the endpoints of " + identify(s).String() + " are not selected pods")
		return nil, q.explain(s), nil
	}
	var all []string
	for _, p := range s.Spec.Ports {
		all = append(all, fmt.Sprintf("%d/%s", p.Port, p.Protocol))
	}
	ports := filter(s.Spec.Ports, func(p corev1.ServicePort) bool {
		return (name == "" || name == p.Name || name == fmt.Sprint(p.Port)) && (protocol == "" || protocol == p.Protocol)
	})
	switch number := intstr.Parse(name); {
	case name == "" && len(ports) != 1:
		return nil, nil, fmt.Errorf("name a port of %s; it has: %s", identify(s), some(all))
	case len(ports) == 0 && s.Spec.ClusterIP == corev1.ClusterIPNone && number.IntVal > 0 && number.IntVal <= 65535:
		ports = []corev1.ServicePort{{Port: number.IntVal, Protocol: cmp.Or(protocol, corev1.ProtocolTCP)}}
	case len(ports) == 0:
		return nil, q.certain(Finding{
			Code: "ServicePortMissing", Object: identify(s), Cause: strings.TrimSuffix(fmt.Sprintf("Service %s has no port %s/%s", s.Name, name, protocol), "/") + ".",
			Evidence: []string{about(s, "its ports: "+some(all))}, Next: kubectl("describe", identify(s)),
		}), nil
	}
	port := ports[max(0, slices.IndexFunc(ports, func(p corev1.ServicePort) bool { return p.Protocol == corev1.ProtocolTCP }))]
	if s.Spec.ClusterIP == corev1.ClusterIPNone { // clients connect to the pods themselves
		port.TargetPort = intstr.FromInt32(port.Port)
	}
	pods, ok := q.selected(s.Namespace, s.Spec.Selector)
	pods = filter(pods, func(p *corev1.Pod) bool {
		return p.Status.PodIP != "" && (isReady(p) || s.Spec.PublishNotReadyAddresses)
	})
	if len(pods) == 0 {
		if causes = q.backends(s); causes == nil && ok {
			causes = q.certain(Finding{Code: "NoEndpoints", Object: identify(s), Cause: fmt.Sprintf("Service %s has no ready pod yet.", s.Name), Next: kubectl("describe", identify(s))})
		}
		return nil, causes, nil
	}
	for _, pod := range pods {
		if number, _ := findPort(pod, port.TargetPort, port.Protocol); number != 0 {
			endpoints = append(endpoints, endpoint{pod, port.Protocol, number})
		}
	}
	causes, settled := q.serviceListeners(s, []corev1.ServicePort{port}, pods)
	if len(endpoints) == 0 || !settled && declaresServingPort(pods[0]) && !slices.ContainsFunc(pods, func(p *corev1.Pod) bool { return declares(p, port) }) {
		causes = q.wrongTargetPort(s, port, pods[0])
	}
	return endpoints, causes, nil
}

// policies returns the causes that block a connection to an endpoint, or else the policies that
// allow it.
func (q *inquiry) policies(from *corev1.Pod, to endpoint) (causes []*cause, allowedBy []string) {
	var policies []*networkingv1.NetworkPolicy
	var namespaces []*corev1.Namespace
	for _, name := range slices.Compact([]string{from.Namespace, to.pod.Namespace}) {
		own, _ := list[*networkingv1.NetworkPolicy](q, name)
		policies = append(policies, own...)
	}
	// Between hosts, the source address of a pod with hostNetwork depends on the route.
	certain := !from.Spec.HostNetwork
	for _, name := range []string{from.Namespace, to.pod.Namespace} {
		if !slices.ContainsFunc(policies, selectsNamespaces) {
			break
		}
		n, found := get[*corev1.Namespace](q, "", name)
		if found != present {
			n, certain = &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: name, Labels: map[string]string{corev1.LabelMetadataName: name}}}, false
		}
		namespaces = append(namespaces, n)
	}
	egress, ingress := network.DryRun(policies, namespaces, from, to.pod, to.protocol, uint16(to.port))
	for _, side := range []struct {
		network.Verdict
		code, direction string
		pod, peer       *corev1.Pod
		toward          string
	}{
		{egress, "EgressDenied", "egress", from, to.pod, "to"},
		{ingress, "IngressDenied", "ingress", to.pod, from, "from"},
	} {
		if side.Allowed {
			allowedBy = append(allowedBy, side.Policies...)
			continue
		}
		first := resourceOf[*networkingv1.NetworkPolicy]().object(side.pod.Namespace, side.Policies[0])
		causes = append(causes, q.likely(Finding{
			Code: side.code, Object: first, Certain: certain, Next: kubectl("describe", first),
			Cause: fmt.Sprintf("NetworkPolicy %s restricts the %s of %s, and no rule allows port %d/%s %s %s.",
				some(side.Policies), side.direction, q.workloadOf(side.pod), to.port, to.protocol, side.toward, q.workloadOf(side.peer)),
			Evidence: []string{about(side.peer, fmt.Sprintf("it is in namespace %s, and its labels are: %s", side.peer.Namespace, metav1.FormatLabelSelector(&metav1.LabelSelector{MatchLabels: side.peer.Labels})))},
		})...)
	}
	for _, c := range causes {
		c.passesWith = func(id Object, earlier *unstructured.Unstructured) bool {
			egress, ingress := network.DryRun(replacePolicy(policies, id, earlier), namespaces, from, to.pod, to.protocol, uint16(to.port))
			return egress.Allowed && ingress.Allowed
		}
	}
	return causes, allowedBy
}

// replacePolicy returns the policies with one of them in another state, or without it.
func replacePolicy(all []*networkingv1.NetworkPolicy, id Object, state *unstructured.Unstructured) []*networkingv1.NetworkPolicy {
	all = filter(all, func(p *networkingv1.NetworkPolicy) bool { return identify(p) != id })
	if p := new(networkingv1.NetworkPolicy); state != nil && runtime.DefaultUnstructuredConverter.FromUnstructured(state.Object, p) == nil {
		all = append(all, p)
	}
	return all
}

func selectsNamespaces(p *networkingv1.NetworkPolicy) bool {
	var peers []networkingv1.NetworkPolicyPeer
	for _, rule := range p.Spec.Ingress {
		peers = append(peers, rule.From...)
	}
	for _, rule := range p.Spec.Egress {
		peers = append(peers, rule.To...)
	}
	return slices.ContainsFunc(peers, func(peer networkingv1.NetworkPolicyPeer) bool { return peer.NamespaceSelector != nil })
}

// withoutDNS offers blocked DNS as the reason why a container waits or fails. It is a guess,
// because the container may look up no name.
func (q *inquiry) withoutDNS(c container) []*cause {
	if c.pod.Status.PodIP == "" {
		return nil
	}
	causes := q.nameResolution(c.pod, fmt.Sprintf("Container %s of %s cannot look up names", c.Name, q.workloadOf(c.pod)))
	for _, guess := range causes {
		guess.Certain = false
	}
	return causes
}

// nameResolution reports an egress policy that keeps a pod from reaching the cluster's DNS.
func (q *inquiry) nameResolution(from *corev1.Pod, effect string) []*cause {
	policies, _ := list[*networkingv1.NetworkPolicy](q, from.Namespace)
	if from.Spec.DNSPolicy != corev1.DNSClusterFirst || !slices.ContainsFunc(policies, func(p *networkingv1.NetworkPolicy) bool {
		return slices.Contains(p.Spec.PolicyTypes, networkingv1.PolicyTypeEgress)
	}) {
		return nil
	}
	servers, _ := q.selected(metav1.NamespaceSystem, map[string]string{"k8s-app": "kube-dns"})
	for _, server := range filter(servers, isReady) {
		port, _ := findPort(server, intstr.FromString("dns"), corev1.ProtocolUDP)
		if stops, _ := q.policies(from, endpoint{server, corev1.ProtocolUDP, cmp.Or(port, 53)}); stops != nil {
			f := stops[0].Finding
			f.Code, f.Severity, f.Evidence = "DNSDenied", Warning, []string{f.Cause}
			f.Cause = effect + ", because a NetworkPolicy blocks DNS."
			return passingWith(q.likely(f), stops[0].passesWith)
		}
	}
	return nil
}
