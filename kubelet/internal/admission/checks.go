package admission

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"
	schedulinghelper "k8s.io/component-helpers/scheduling/corev1"
	"k8s.io/component-helpers/scheduling/corev1/nodeaffinity"
	"k8s.io/klog/v2"

	"github.com/xebec-io/xebec/kubelet/internal/qos"
)

// Node is what admission needs to know about the node.
type Node struct {
	Object        *corev1.Node // for its name, labels and taints
	Allocatable   corev1.ResourceList
	Pressure      []corev1.NodeConditionType
	UnsafeSysctls []string // patterns to allow
}

// Rejection says why a node does not run a pod. The reasons are upstream's.
type Rejection struct{ Reason, Message string }

// check applies every rule but that for resources, which preemption can satisfy.
func check(pod *corev1.Pod, node Node, others []*corev1.Pod) *Rejection {
	return cmp.Or(checkPressure(pod, node.Pressure), checkSysctls(pod, node.UnsafeSysctls), checkOS(pod), checkPlacement(pod, node.Object), checkPorts(pod, others))
}

func checkPressure(pod *corev1.Pod, conditions []corev1.NodeConditionType) *Rejection {
	if len(conditions) == 0 || qos.Critical(pod) {
		return nil
	}
	if slices.Equal(conditions, []corev1.NodeConditionType{corev1.NodeMemoryPressure}) &&
		(qos.Class(pod) != corev1.PodQOSBestEffort || tolerates(pod, corev1.Taint{Key: corev1.TaintNodeMemoryPressure, Effect: corev1.TaintEffectNoSchedule})) {
		return nil
	}
	return &Rejection{"Evicted", fmt.Sprintf("The node had condition: %v. ", conditions)}
}

func tolerates(pod *corev1.Pod, taint corev1.Taint) bool {
	return schedulinghelper.TolerationsTolerateTaint(klog.Logger{}, pod.Spec.Tolerations, &taint, false)
}

func checkOS(pod *corev1.Pod) *Rejection {
	if os, ok := pod.Labels[corev1.LabelOSStable]; ok && os != string(corev1.Linux) {
		return &Rejection{"PodOSSelectorNodeLabelDoesNotMatch", fmt.Sprintf("the pod's label %s is %q, and the node runs Linux", corev1.LabelOSStable, os)}
	}
	if os := pod.Spec.OS; os != nil && os.Name != corev1.Linux {
		return &Rejection{"PodOSNotSupported", fmt.Sprintf("spec.os.name is %q, and the node runs Linux", os.Name)}
	}
	return nil
}

func checkPlacement(pod *corev1.Pod, node *corev1.Node) *Rejection {
	// A selector that does not parse matches no node.
	if match, _ := nodeaffinity.GetRequiredNodeAffinity(pod).Match(node); !match {
		return &Rejection{"NodeAffinity", "Predicate NodeAffinity failed: the node does not match the pod's node affinity or selector"}
	}
	for _, taint := range node.Spec.Taints {
		if taint.Effect == corev1.TaintEffectNoExecute && !qos.Static(pod) && !tolerates(pod, taint) {
			return &Rejection{"TaintToleration", "Predicate TaintToleration failed: the pod does not tolerate the node's taint " + taint.ToString()}
		}
	}
	return nil
}

func checkPorts(pod *corev1.Pod, others []*corev1.Pod) *Rejection {
	everywhere := func(p corev1.ContainerPort) bool {
		return p.HostIP == "" || p.HostIP == netip.IPv4Unspecified().String()
	}
	for _, want := range hostPorts(pod) {
		for _, other := range others {
			for _, used := range hostPorts(other) {
				if want.HostPort == used.HostPort && want.Protocol == used.Protocol && (want.HostIP == used.HostIP || everywhere(want) || everywhere(used)) {
					return &Rejection{"NodePorts", fmt.Sprintf("Predicate NodePorts failed: another pod uses host port %d/%s", want.HostPort, want.Protocol)}
				}
			}
		}
	}
	return nil
}

// hostPorts returns the host ports of the containers that run for the pod's whole life.
func hostPorts(pod *corev1.Pod) []corev1.ContainerPort {
	var ports []corev1.ContainerPort
	for i, c := range slices.Concat(pod.Spec.InitContainers, pod.Spec.Containers) {
		if i >= len(pod.Spec.InitContainers) || c.RestartPolicy != nil && *c.RestartPolicy == corev1.ContainerRestartPolicyAlways {
			ports = append(ports, c.Ports...)
		}
	}
	return slices.DeleteFunc(ports, func(p corev1.ContainerPort) bool { return p.HostPort == 0 })
}
