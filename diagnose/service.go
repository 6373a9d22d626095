package diagnose

import (
	"fmt"
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/util/intstr"
	"k8s.io/utils/ptr"

	"github.com/xebec-io/xebec/internal/apis/addresspool"
)

func (q *inquiry) service(s *corev1.Service) []*cause {
	if s.Spec.Type == corev1.ServiceTypeExternalName || !q.asked(s) && !q.lasted(s.CreationTimestamp, brief) {
		return nil
	}
	causes := q.backends(s)
	if s.Spec.Type != corev1.ServiceTypeLoadBalancer {
		return causes
	}
	f := Finding{Code: "LoadBalancerPending", Object: identify(s), Cause: fmt.Sprintf("Service %s gets no external address.", s.Name), Next: kubectl("describe", identify(s))}
	c := meta.FindStatusCondition(s.Status.Conditions, addresspool.ReadyCondition)
	if len(s.Status.LoadBalancer.Ingress) > 0 {
		if c == nil || c.Reason == "NoNodes" || addresspool.ForeignStatus(s) {
			return causes
		}
		f.Code, f.Cause = "LoadBalancerRefused", fmt.Sprintf("Service %s has an external address, but not all that it asks for.", s.Name)
	}
	switch {
	case c == nil && q.lasted(s.CreationTimestamp, patience):
		f.Evidence = []string{"no load balancer controller has reported on it"}
		return append(causes, q.likely(f)...)
	case c == nil || c.Status == metav1.ConditionTrue:
	case c.Reason != "NoNodes" || len(causes) == 0 && q.lasted(c.LastTransitionTime, patience): // NoNodes follows from pods that are not ready
		f.Evidence = []string{about(s, c.Reason, c.Message)}
		return append(causes, q.certain(f)...)
	}
	return causes
}

// backends explains a Service that has nothing to send connections to.
func (q *inquiry) backends(s *corev1.Service) []*cause {
	if len(s.Spec.Selector) == 0 {
		return q.manualEndpoints(s)
	}
	pods, ok := q.selected(s.Namespace, s.Spec.Selector)
	staying := filter(pods, func(p *corev1.Pod) bool { return p.DeletionTimestamp == nil })
	switch {
	case !ok:
		return nil
	case len(staying) == 0:
		return q.withoutPods(s, len(pods) > 0)
	}
	var causes []*cause
	settled := s.Spec.ClusterIP == corev1.ClusterIPNone // Its ports are only published in DNS.
	if !settled {
		causes, settled = q.serviceListeners(s, s.Spec.Ports, filter(staying, isReady))
	}
	causes = append(causes, q.targetPorts(s, staying, settled)...)
	if ready := len(filter(staying, isReady)); ready == 0 {
		causes = append(causes, explainAll(q, staying)...)
	} else if ready < len(staying) {
		q.underWay("%d of the %d pods of %s are ready.", ready, len(staying), identify(s))
	} else if !settled && len(s.Spec.Ports) > 0 && len(portsOf(staying[0])) == 0 && !declares(staying[0], s.Spec.Ports[0]) {
		q.underWay("The pods of %s declare no ports, so check that they listen on %s.", identify(s), &s.Spec.Ports[0].TargetPort)
	}
	return causes
}

// manualEndpoints checks a Service without a selector. An operator may fill it only at times, so
// an empty one is a finding only for a question that leads to it.
func (q *inquiry) manualEndpoints(s *corev1.Service) []*cause {
	if q.surveying() {
		return nil
	}
	all, ok := list[*discoveryv1.EndpointSlice](q, s.Namespace)
	if !ok || slices.ContainsFunc(all, func(e *discoveryv1.EndpointSlice) bool {
		return e.Labels[discoveryv1.LabelServiceName] == s.Name &&
			slices.ContainsFunc(e.Endpoints, func(e discoveryv1.Endpoint) bool { return ptr.Deref(e.Conditions.Ready, true) })
	}) {
		return nil
	}
	return q.certain(Finding{
		Code: "NoEndpoints", Object: identify(s), Cause: fmt.Sprintf("Service %s has no selector, and no EndpointSlice gives it a ready endpoint.", s.Name), Next: kubectl("edit", identify(s)),
	})
}

// withoutPods explains a selector that matches no pod: by a workload that should provide them, or
// else as a mistake.
func (q *inquiry) withoutPods(s *corev1.Service, terminating bool) []*cause {
	workloads, ok := q.templates(s.Namespace, s.Spec.Selector)
	causes := explainAll(q, workloads)
	switch {
	case len(causes) > 0:
		return causes
	case len(workloads) > 0 && len(filter(workloads, scaledToZero)) == len(workloads):
		if q.surveying() {
			return nil // it is deliberate
		}
		return q.certain(Finding{
			Code: "ScaledToZero", Object: identify(workloads[0]), Next: kubectl("scale", identify(workloads[0]), "--replicas=1"),
			Cause: fmt.Sprintf("Service %s has no pods, because %s is scaled to zero.", s.Name, identify(workloads[0])),
		})
	case len(workloads) > 0 || terminating:
		return q.underWay("%s is waiting for pods.", identify(s))
	}
	f := Finding{
		Code: "SelectorMatchesNothing", Object: identify(s), Certain: ok, Next: kubectlIn(s.Namespace, "get", "pods", "--show-labels"),
		Cause: fmt.Sprintf("The selector %s of Service %s matches no pod.", labels.Set(s.Spec.Selector), s.Name),
	}
	for _, key := range slices.Sorted(maps.Keys(s.Spec.Selector)) {
		var values []string
		for l := range q.index.byLabel[s.Namespace] {
			if l.key == key {
				values = append(values, l.value)
			}
		}
		slices.Sort(values)
		f.Evidence = append(f.Evidence, fmt.Sprintf("values of the label %s on pods in the namespace: %s", key, some(values)))
	}
	return passingWith(q.likely(f), func(_ Object, earlier *unstructured.Unstructured) bool { return selects(s, earlierPod(earlier)) })
}

func selects(s *corev1.Service, pod *corev1.Pod) bool {
	return labels.SelectorFromSet(s.Spec.Selector).Matches(labels.Set(pod.Labels))
}

// targetPorts compares a Service's ports with those that its pods declare. A name must be declared.
// A number need not be, so a mismatch is only a hint, and is not given if another port matches
// or the question is settled already.
func (q *inquiry) targetPorts(s *corev1.Service, pods []*corev1.Pod, settled bool) (causes []*cause) {
	var undeclared []corev1.ServicePort
	for _, port := range s.Spec.Ports {
		switch {
		case slices.ContainsFunc(pods, func(p *corev1.Pod) bool { return declares(p, port) }):
		case port.TargetPort.Type == intstr.String:
			causes = append(causes, q.wrongTargetPort(s, port, pods[0])...)
		default:
			undeclared = append(undeclared, port)
		}
	}
	if len(undeclared) > 0 && len(undeclared) == len(s.Spec.Ports) && declaresServingPort(pods[0]) && !settled {
		causes = append(causes, q.wrongTargetPort(s, undeclared[0], pods[0])...)
	}
	return causes
}

func (q *inquiry) wrongTargetPort(s *corev1.Service, port corev1.ServicePort, pod *corev1.Pod) []*cause {
	return passingWith(q.likely(Finding{
		Code: "TargetPortMismatch", Object: identify(s), Certain: port.TargetPort.Type == intstr.String, Next: kubectl("edit", identify(s)),
		Cause:    fmt.Sprintf("Service %s sends port %d to the target port %s/%s, which its pods do not declare.", s.Name, port.Port, &port.TargetPort, port.Protocol),
		Evidence: []string{about(pod, "its ports: "+some(describePorts(portsOf(pod))))},
	}), func(_ Object, earlier *unstructured.Unstructured) bool {
		return selects(s, earlierPod(earlier)) && declares(earlierPod(earlier), port)
	})
}

// declaresServingPort reports whether a pod says where it serves. One that opens ports on demand,
// as a proxy does, declares only those for monitoring.
func declaresServingPort(pod *corev1.Pod) bool {
	return slices.ContainsFunc(portsOf(pod), func(p corev1.ContainerPort) bool { return !containsAny(p.Name, "metrics", "health", "status") })
}

// declares reports whether a pod declares the target of a port, or has a probe on it.
func declares(pod *corev1.Pod, port corev1.ServicePort) bool {
	if _, ok := findPort(pod, port.TargetPort, port.Protocol); ok {
		return true
	}
	return port.TargetPort.Type == intstr.Int && slices.ContainsFunc(containerSpecs(&pod.Spec), func(c corev1.Container) bool {
		return slices.ContainsFunc([]*corev1.Probe{c.ReadinessProbe, c.LivenessProbe}, func(p *corev1.Probe) bool {
			return p != nil && (p.HTTPGet != nil && p.HTTPGet.Port == port.TargetPort || p.TCPSocket != nil && p.TCPSocket.Port == port.TargetPort)
		})
	})
}

// findPort returns the number of a port, and whether the pod declares it.
func findPort(pod *corev1.Pod, port intstr.IntOrString, protocol corev1.Protocol) (int32, bool) {
	for _, p := range portsOf(pod) {
		if p.Protocol == protocol && (port.Type == intstr.String && p.Name == port.StrVal || port.Type == intstr.Int && p.ContainerPort == port.IntVal) {
			return p.ContainerPort, true
		}
	}
	return port.IntVal, false
}

func portsOf(pod *corev1.Pod) (ports []corev1.ContainerPort) {
	for _, c := range containerSpecs(&pod.Spec) {
		ports = append(ports, c.Ports...)
	}
	return ports
}

func describePorts(ports []corev1.ContainerPort) (list []string) {
	for _, p := range ports {
		text := fmt.Sprintf("%d/%s", p.ContainerPort, p.Protocol)
		if p.Name != "" {
			text += " (" + p.Name + ")"
		}
		list = append(list, text)
	}
	return list
}
