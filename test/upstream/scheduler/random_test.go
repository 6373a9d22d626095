//go:build scheduler

package scheduler

import (
	"fmt"
	"math/rand/v2"
	"slices"

	corev1 "k8s.io/api/core/v1"
	resourcev1 "k8s.io/api/resource/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// generator draws objects from few values, so that their constraints often meet.
type generator struct{ *rand.Rand }

var (
	namespaces = []string{"red", "blue"}
	apps       = []string{"web", "db", "cache"}
	priorities = []int32{-5, 0, 1, 2, 10}
)

const (
	gpu       = corev1.ResourceName("example.com/gpu")
	hugePages = corev1.ResourceName("hugepages-2Mi")
	driver    = "accelerator.example.com"
)

func pick[T any](g generator, choices ...T) T { return choices[g.IntN(len(choices))] }

func (g generator) oneIn(n int) bool { return g.IntN(n) == 0 }

func (g generator) quantity(choices ...string) resource.Quantity {
	return resource.MustParse(pick(g, choices...))
}

func (g generator) node(name string) *corev1.Node {
	node := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: name, Labels: map[string]string{corev1.LabelHostname: name}}}
	if !g.oneIn(6) {
		node.Labels[corev1.LabelTopologyZone] = pick(g, "a", "b", "c")
	}
	if !g.oneIn(3) {
		node.Labels["disk"] = pick(g, "ssd", "hdd", "")
	}
	node.Spec.Unschedulable = g.oneIn(10)
	if g.oneIn(4) {
		effect := pick(g, corev1.TaintEffectNoSchedule, corev1.TaintEffectNoExecute, corev1.TaintEffectPreferNoSchedule)
		node.Spec.Taints = []corev1.Taint{{Key: "team", Value: pick(g, "x", "y"), Effect: effect}}
	}
	node.Status.Allocatable = corev1.ResourceList{
		corev1.ResourceCPU: g.quantity("2", "4", "8"), corev1.ResourceMemory: g.quantity("4Gi", "16Gi"), corev1.ResourcePods: g.quantity("4", "110", "110"),
		corev1.ResourceEphemeralStorage: g.quantity("1Gi", "10Gi"), gpu: g.quantity("0", "2"), hugePages: g.quantity("0", "8Mi"),
	}
	return node
}

func (g generator) slice(node string) *resourcev1.ResourceSlice {
	slice := &resourcev1.ResourceSlice{
		ObjectMeta: metav1.ObjectMeta{Name: node},
		Spec:       resourcev1.ResourceSliceSpec{Driver: driver, NodeName: &node, Pool: resourcev1.ResourcePool{Name: node, ResourceSliceCount: 1}},
	}
	for i := range g.IntN(3) {
		slice.Spec.Devices = append(slice.Spec.Devices, resourcev1.Device{
			Name: fmt.Sprint("d", i), Attributes: map[resourcev1.QualifiedName]resourcev1.DeviceAttribute{"size": {IntValue: new(g.Int64N(3))}},
		})
	}
	return slice
}

func (g generator) claim() resourcev1.ResourceClaimSpec {
	expression := fmt.Sprintf("device.attributes[%q].size >= %d", driver, g.IntN(3))
	return resourcev1.ResourceClaimSpec{Devices: resourcev1.DeviceClaim{Requests: []resourcev1.DeviceRequest{{Name: "r", Exactly: &resourcev1.ExactDeviceRequest{
		DeviceClassName: driver, Count: 1 + g.Int64N(2), Selectors: []resourcev1.DeviceSelector{{CEL: &resourcev1.CELDeviceSelector{Expression: expression}}},
	}}}}}
}

func (g generator) container(name string) corev1.Container {
	c := corev1.Container{Name: name, Image: "none", Resources: corev1.ResourceRequirements{
		Requests: corev1.ResourceList{corev1.ResourceCPU: g.quantity("0", "250m", "500m", "1", "1500m"), corev1.ResourceMemory: g.quantity("1Mi", "512Mi", "2Gi")},
	}}
	if g.oneIn(5) {
		name := pick(g, gpu, hugePages, corev1.ResourceEphemeralStorage)
		amount := map[corev1.ResourceName]string{gpu: "1", hugePages: "4Mi", corev1.ResourceEphemeralStorage: "2Gi"}[name]
		c.Resources.Limits = corev1.ResourceList{name: resource.MustParse(amount)}
	}
	return c
}

func (g generator) ports() []corev1.ContainerPort {
	if !g.oneIn(4) {
		return nil
	}
	return []corev1.ContainerPort{{ContainerPort: 80, HostPort: 80, HostIP: pick(g, "", "10.0.0.1", "10.0.0.2"), Protocol: pick(g, corev1.ProtocolTCP, corev1.ProtocolTCP, corev1.ProtocolUDP)}}
}

// pod returns a pod with resources, ports and inter-pod affinity, which matter on bound pods too.
func (g generator) pod(name string) *corev1.Pod {
	pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{
		Namespace: pick(g, "red", "red", "blue"), Name: name, Labels: map[string]string{"app": pick(g, apps...), "version": pick(g, "1", "2")},
	}}
	spec := &pod.Spec
	spec.PriorityClassName = className(pick(g, priorities...))
	spec.Containers = []corev1.Container{g.container("app")}
	spec.Containers[0].Ports = g.ports()
	if g.oneIn(4) {
		init := g.container("init")
		if g.oneIn(2) {
			init.RestartPolicy = new(corev1.ContainerRestartPolicyAlways)
		}
		if spec.Containers[0].Ports == nil {
			init.Ports = g.ports()
		}
		spec.InitContainers = append(spec.InitContainers, init)
	} else if g.oneIn(6) {
		spec.Resources = &corev1.ResourceRequirements{Requests: corev1.ResourceList{corev1.ResourceCPU: g.quantity("1500m", "2")}}
	}
	if g.oneIn(8) {
		spec.RuntimeClassName = new(runtimeClass)
	}
	spec.Affinity = &corev1.Affinity{}
	if g.oneIn(4) {
		spec.Affinity.PodAffinity = &corev1.PodAffinity{RequiredDuringSchedulingIgnoredDuringExecution: g.terms()}
	}
	if g.oneIn(7) {
		spec.Affinity.PodAntiAffinity = &corev1.PodAntiAffinity{RequiredDuringSchedulingIgnoredDuringExecution: g.terms()}
	}
	return pod
}

// pendingPod adds the constraints that matter only while a pod is scheduled.
func (g generator) pendingPod(name string, nodes []string) *corev1.Pod {
	pod := g.pod(name)
	spec := &pod.Spec
	if g.oneIn(3) {
		spec.Tolerations = []corev1.Toleration{pick(g,
			corev1.Toleration{Operator: corev1.TolerationOpExists},
			corev1.Toleration{Key: "team", Value: "x"},
			corev1.Toleration{Key: "team", Operator: corev1.TolerationOpExists, Effect: corev1.TaintEffectNoSchedule})}
	}
	if g.oneIn(6) {
		spec.NodeSelector = map[string]string{"disk": pick(g, "ssd", "")}
	}
	if g.oneIn(5) {
		required := &corev1.NodeSelector{}
		for range 1 + g.IntN(2) {
			required.NodeSelectorTerms = append(required.NodeSelectorTerms, g.nodeTerm(nodes))
		}
		spec.Affinity.NodeAffinity = &corev1.NodeAffinity{RequiredDuringSchedulingIgnoredDuringExecution: required}
	}
	for _, key := range topologyKeys {
		if g.oneIn(5) {
			spec.TopologySpreadConstraints = append(spec.TopologySpreadConstraints, g.constraint(key))
		}
	}
	return pod
}

var topologyKeys = []string{corev1.LabelHostname, corev1.LabelTopologyZone, "disk"}

func (g generator) nodeTerm(nodes []string) corev1.NodeSelectorTerm {
	operator := pick(g, corev1.NodeSelectorOpIn, corev1.NodeSelectorOpNotIn)
	if g.oneIn(2) {
		return corev1.NodeSelectorTerm{MatchFields: []corev1.NodeSelectorRequirement{{Key: "metadata.name", Operator: operator, Values: []string{pick(g, nodes...)}}}}
	}
	return corev1.NodeSelectorTerm{MatchExpressions: []corev1.NodeSelectorRequirement{{Key: corev1.LabelTopologyZone, Operator: operator, Values: []string{"a", pick(g, "b", "c")}}}}
}

func (g generator) selector() *metav1.LabelSelector {
	switch g.IntN(10) {
	case 0:
		return nil
	case 1:
		return &metav1.LabelSelector{MatchLabels: map[string]string{"version": "1"}}
	case 2, 3:
		operator := pick(g, metav1.LabelSelectorOpIn, metav1.LabelSelectorOpNotIn)
		return &metav1.LabelSelector{MatchExpressions: []metav1.LabelSelectorRequirement{{Key: "app", Operator: operator, Values: apps[:1+g.IntN(2)]}}}
	}
	return &metav1.LabelSelector{MatchLabels: map[string]string{"app": pick(g, apps...)}}
}

func (g generator) terms() (terms []corev1.PodAffinityTerm) {
	for range 1 + g.IntN(2) {
		term := corev1.PodAffinityTerm{TopologyKey: pick(g, topologyKeys...), LabelSelector: g.selector()}
		switch g.IntN(8) {
		case 0:
			term.Namespaces = []string{pick(g, namespaces...)}
		case 1:
			term.NamespaceSelector = &metav1.LabelSelector{}
		case 2:
			term.NamespaceSelector = &metav1.LabelSelector{MatchLabels: map[string]string{corev1.LabelMetadataName: pick(g, namespaces...)}}
		}
		terms = append(terms, term)
	}
	return terms
}

func (g generator) constraint(key string) corev1.TopologySpreadConstraint {
	policies := []*corev1.NodeInclusionPolicy{nil, new(corev1.NodeInclusionPolicyHonor), new(corev1.NodeInclusionPolicyIgnore)}
	c := corev1.TopologySpreadConstraint{
		TopologyKey: key, MaxSkew: pick[int32](g, 1, 1, 2), WhenUnsatisfiable: corev1.DoNotSchedule, LabelSelector: g.selector(),
		NodeAffinityPolicy: pick(g, policies...), NodeTaintsPolicy: pick(g, policies...),
	}
	switch g.IntN(6) {
	case 0:
		c.WhenUnsatisfiable = corev1.ScheduleAnyway
	case 1:
		c.MinDomains = new(pick[int32](g, 2, 4))
	case 2:
		if c.LabelSelector != nil && c.LabelSelector.MatchLabels["version"] == "" {
			c.MatchLabelKeys = []string{"version"}
		}
	}
	return c
}

// resizeStatus returns the status of a container whose resize is in progress.
func (g generator) resizeStatus(c corev1.Container) corev1.ContainerStatus {
	actual := c.Resources.DeepCopy()
	actual.Requests[corev1.ResourceCPU] = g.quantity("100m", "2")
	return corev1.ContainerStatus{Name: c.Name, AllocatedResources: actual.Requests, Resources: actual}
}

func className(priority int32) string {
	return fmt.Sprint("p", slices.Index(priorities, priority))
}
