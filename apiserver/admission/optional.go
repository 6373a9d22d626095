package admission

import (
	"context"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/sets"
)

// containersToPull returns the containers of a pod that is new or has a new image. Other updates
// must not change the pull policy.
func containersToPull(a *Attributes) []*corev1.Container {
	list, had := containersOf(a.Object.(*corev1.Pod)), map[string]bool{}
	if old, ok := a.Old.(*corev1.Pod); ok {
		for _, c := range containersOf(old) {
			had[c.Image] = true
		}
	}
	if !slices.ContainsFunc(list, func(c *corev1.Container) bool { return !had[c.Image] }) {
		return nil
	}
	return list
}

func containersOf(pod *corev1.Pod) (all []*corev1.Container) {
	for _, list := range [][]corev1.Container{pod.Spec.InitContainers, pod.Spec.Containers} {
		for i := range list {
			all = append(all, &list[i])
		}
	}
	return all
}

// pullAlways implements AlwaysPullImages. It forces a pod to present its credentials to the
// registry, even if another pod has already pulled the image to the node.
func pullAlways(_ context.Context, a *Attributes, _ Cluster) error {
	for _, c := range containersToPull(a) {
		c.ImagePullPolicy = corev1.PullAlways
	}
	for _, v := range a.Object.(*corev1.Pod).Spec.Volumes {
		if v.Image != nil && a.Operation == Create {
			v.Image.PullPolicy = corev1.PullAlways
		}
	}
	return nil
}

// checkPullAlways rejects a pod in which a webhook has undone pullAlways.
func checkPullAlways(_ context.Context, a *Attributes, _ Cluster) error {
	for _, c := range containersToPull(a) {
		if c.ImagePullPolicy != corev1.PullAlways {
			return forbidden(a, `container %s: imagePullPolicy: Unsupported value: %q: supported values: "Always"`, c.Name, c.ImagePullPolicy)
		}
	}
	return nil
}

// tolerateExtendedResources implements ExtendedResourceToleration: a pod that requests a resource
// such as example.com/gpu tolerates the taint of that name.
func tolerateExtendedResources(_ context.Context, a *Attributes, _ Cluster) error {
	pod, names := a.Object.(*corev1.Pod), sets.New[string]()
	for _, c := range containersOf(pod) {
		for name := range c.Resources.Requests {
			if name := string(name); strings.Contains(name, "/") && !strings.Contains(name, corev1.ResourceDefaultNamespacePrefix) {
				names.Insert(name)
			}
		}
	}
	has := sets.New(pod.Spec.Tolerations...)
	for _, name := range sets.List(names) {
		if t := (corev1.Toleration{Key: name, Operator: corev1.TolerationOpExists, Effect: corev1.TaintEffectNoSchedule}); !has.Has(t) {
			pod.Spec.Tolerations = append(pod.Spec.Tolerations, t)
		}
	}
	return nil
}

// limitAntiAffinity implements LimitPodHardAntiAffinityTopology: required anti-affinity may keep
// other pods off a node, but not out of a whole zone.
func limitAntiAffinity(_ context.Context, a *Attributes, _ Cluster) error {
	affinity := a.Object.(*corev1.Pod).Spec.Affinity
	if affinity == nil || affinity.PodAntiAffinity == nil {
		return nil
	}
	for _, term := range affinity.PodAntiAffinity.RequiredDuringSchedulingIgnoredDuringExecution {
		if term.TopologyKey != corev1.LabelHostname {
			return forbidden(a, "affinity.PodAntiAffinity.RequiredDuringScheduling has TopologyKey %v but only key %v is allowed",
				term.TopologyKey, corev1.LabelHostname)
		}
	}
	return nil
}

// denyExternalIPs implements DenyServiceExternalIPs: a Service may keep its external IPs but not
// add any.
func denyExternalIPs(_ context.Context, a *Attributes, _ Cluster) error {
	var had []string
	if old, ok := a.Old.(*corev1.Service); ok {
		had = old.Spec.ExternalIPs
	}
	if !sets.New(had...).HasAll(a.Object.(*corev1.Service).Spec.ExternalIPs...) {
		return forbidden(a, "Use of external IPs is denied by admission control")
	}
	return nil
}
