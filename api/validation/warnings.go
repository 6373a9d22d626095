package validation

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/apimachinery/pkg/util/validation/field"
	"k8s.io/utils/ptr"
)

// The functions in this file return warnings about values that are valid but probably unintended.
// Clients print them.

// PodWarnings returns the warnings for a new pod.
func PodWarnings(pod *corev1.Pod) []string {
	return append(nameWarnings("the Pod's hostname", pod.Name), podWarnings(nil, &pod.ObjectMeta, &pod.Spec)...)
}

// WorkloadWarnings returns the warnings for a new workload: for its name, from which pod names are
// derived, and for its pod template.
func WorkloadWarnings(workload metav1.Object, path *field.Path, template *corev1.PodTemplateSpec) []string {
	return append(nameWarnings("Pod names and hostnames", workload.GetName()), TemplateWarnings(path, template)...)
}

// TemplateWarnings returns the warnings for a pod template.
func TemplateWarnings(path *field.Path, template *corev1.PodTemplateSpec) []string {
	return podWarnings(path, &template.ObjectMeta, &template.Spec)
}

func nameWarnings(use, name string) []string {
	if messages := validation.IsDNS1123Label(name); len(messages) > 0 {
		return []string{fmt.Sprintf("metadata.name: this is used in %s, which can result in surprising behavior; a DNS label is recommended: %v", use, messages)}
	}
	return nil
}

// oldNodeLabels holds the deprecation messages for node labels.
var oldNodeLabels = map[string]string{
	"beta.kubernetes.io/arch":                       `deprecated since v1.14; use "kubernetes.io/arch" instead`,
	"beta.kubernetes.io/os":                         `deprecated since v1.14; use "kubernetes.io/os" instead`,
	"failure-domain.beta.kubernetes.io/region":      `deprecated since v1.17; use "topology.kubernetes.io/region" instead`,
	"failure-domain.beta.kubernetes.io/zone":        `deprecated since v1.17; use "topology.kubernetes.io/zone" instead`,
	"beta.kubernetes.io/instance-type":              `deprecated since v1.17; use "node.kubernetes.io/instance-type" instead`,
	"app.kubernetes.io/created-by":                  `deprecated since v1.9`,
	"scheduler.alpha.kubernetes.io/preferAvoidPods": `deprecated since v1.22; use Taints and Tolerations instead`,
	"node-role.kubernetes.io/master":                `use "node-role.kubernetes.io/control-plane" instead`,
}

// oldPodAnnotations are annotations that fields have replaced.
var oldPodAnnotations = map[string]string{
	"scheduler.alpha.kubernetes.io/critical-pod":  `non-functional in v1.16+; use the "priorityClassName" field instead`,
	"security.alpha.kubernetes.io/sysctls":        `non-functional in v1.11+; use the "sysctls" field instead`,
	"security.alpha.kubernetes.io/unsafe-sysctls": `non-functional in v1.11+; use the "sysctls" field instead`,
}

const (
	podSeccompAnnotation       = "seccomp.security.alpha.kubernetes.io/pod"
	containerSeccompAnnotation = "container.seccomp.security.alpha.kubernetes.io/"

	noPod = "a null labelSelector results in matching no pod"
)

// maxCompared limits pairwise comparisons and the warnings that they produce, because an object can
// list a hundred thousand ports or files.
const maxCompared = 100

// warner collects warnings about fields.
type warner []string

func (w *warner) warn(at *field.Path, format string, args ...any) {
	*w = append(*w, at.String()+": "+fmt.Sprintf(format, args...))
}

// wholeBytes warns about fractional byte values: "100m" means a tenth of a byte.
func (w *warner) wholeBytes(at *field.Path, list corev1.ResourceList, names ...corev1.ResourceName) {
	for _, name := range names {
		if q, ok := list[name]; ok && q.MilliValue()%1000 != 0 {
			w.warn(at.Key(string(name)), "fractional byte value %q is invalid, must be an integer", q.String())
		}
	}
}

// podWarnings returns the warnings for a pod or, if path is set, for a template.
func podWarnings(path *field.Path, meta *metav1.ObjectMeta, spec *corev1.PodSpec) []string {
	var w warner
	annotations, at := path.Child("metadata", "annotations"), path.Child("spec")
	for _, key := range slices.Sorted(maps.Keys(meta.Annotations)) {
		if message := oldPodAnnotations[key]; message != "" {
			w.warn(annotations.Key(key), "%s", message)
		}
	}
	w.placement(at, spec)
	for i := range spec.Volumes {
		w.volume(at.Child("volumes").Index(i), &spec.Volumes[i])
	}
	w.names(at, spec)
	w.wholeBytes(at.Child("overhead"), spec.Overhead, corev1.ResourceMemory, corev1.ResourceEphemeralStorage)
	w.profiles(path, meta, spec)
	for at, c := range containers(at, spec) {
		w.wholeBytes(at.Child("resources", "limits"), c.Resources.Limits, corev1.ResourceMemory, corev1.ResourceEphemeralStorage)
		w.wholeBytes(at.Child("resources", "requests"), c.Resources.Requests, corev1.ResourceMemory, corev1.ResourceEphemeralStorage)
		variables := map[string]bool{}
		for i, v := range c.Env {
			before := "$(" + v.Name + ")"
			if variables[v.Name] && (v.ValueFrom != nil || v.Value == before || !strings.Contains(v.Value, before)) {
				w.warn(at.Child("env").Index(i), "hides previous definition of %q, which may be dropped when using apply", v.Name)
			}
			variables[v.Name] = true
		}
	}
	w.ports(at, spec)
	if n := spec.TerminationGracePeriodSeconds; n != nil && *n < 0 {
		w.warn(at.Child("terminationGracePeriodSeconds"), "must be >= 0; negative values are invalid and will be treated as 1")
	}
	return w
}

// placement warns about the fields that affect scheduling.
func (w *warner) placement(path *field.Path, spec *corev1.PodSpec) {
	for _, label := range slices.Sorted(maps.Keys(spec.NodeSelector)) {
		if message := oldNodeLabels[label]; message != "" {
			w.warn(path.Child("nodeSelector").Key(label), "%s", message)
		}
	}
	for i, c := range spec.TopologySpreadConstraints {
		at := path.Child("topologySpreadConstraints").Index(i)
		if message := oldNodeLabels[c.TopologyKey]; message != "" {
			w.warn(at.Child("topologyKey"), "%s is %s", c.TopologyKey, message)
		}
		if c.LabelSelector == nil {
			w.warn(at.Child("labelSelector"), noPod)
		}
	}
	if spec.Affinity == nil {
		return
	}
	path = path.Child("affinity")
	if a := spec.Affinity.NodeAffinity; a != nil {
		at := path.Child("nodeAffinity")
		if a.RequiredDuringSchedulingIgnoredDuringExecution != nil {
			w.nodeTerms(at.Child(requiredTerms, "nodeSelectorTerms"), a.RequiredDuringSchedulingIgnoredDuringExecution.NodeSelectorTerms)
		}
		for i, term := range a.PreferredDuringSchedulingIgnoredDuringExecution {
			w.nodeTerm(at.Child(preferredTerms).Index(i).Child("preference"), &term.Preference, true)
		}
	}
	others := func(path *field.Path, must []corev1.PodAffinityTerm, like []corev1.WeightedPodAffinityTerm) {
		for i, term := range must {
			if term.LabelSelector == nil {
				w.warn(path.Child(requiredTerms).Index(i).Child("labelSelector"), noPod)
			}
		}
		for i, term := range like {
			if term.PodAffinityTerm.LabelSelector == nil {
				w.warn(path.Child(preferredTerms).Index(i).Child("podAffinityTerm", "labelSelector"), noPod)
			}
		}
	}
	if a := spec.Affinity.PodAffinity; a != nil {
		others(path.Child("podAffinity"), a.RequiredDuringSchedulingIgnoredDuringExecution, a.PreferredDuringSchedulingIgnoredDuringExecution)
	}
	if a := spec.Affinity.PodAntiAffinity; a != nil {
		others(path.Child("podAntiAffinity"), a.RequiredDuringSchedulingIgnoredDuringExecution, a.PreferredDuringSchedulingIgnoredDuringExecution)
	}
}

func (w *warner) nodeTerms(path *field.Path, terms []corev1.NodeSelectorTerm) {
	for i := range terms {
		w.nodeTerm(path.Index(i), &terms[i], false)
	}
}

// nodeTerm warns about deprecated labels and, where validation allows them, about invalid label
// values.
func (w *warner) nodeTerm(path *field.Path, term *corev1.NodeSelectorTerm, values bool) {
	for i, e := range term.MatchExpressions {
		at := path.Child("matchExpressions").Index(i)
		if message := oldNodeLabels[e.Key]; message != "" {
			w.warn(at.Child("key"), "%s is %s", e.Key, message)
		}
		for j, value := range e.Values {
			if !values {
				break
			}
			for _, message := range validation.IsValidLabelValue(value) {
				w.warn(at.Child("values").Index(j), "%s is invalid, %s", value, message)
			}
		}
	}
}

// names warns about duplicate list entries and ambiguous IP addresses.
func (w *warner) names(path *field.Path, spec *corev1.PodSpec) {
	known := map[string]bool{}
	for i, alias := range spec.HostAliases {
		at := path.Child("hostAliases").Index(i).Child("ip")
		if known[alias.IP] {
			w.warn(at, "duplicate ip %q", alias.IP)
		}
		known[alias.IP] = true
		*w = append(*w, validation.GetWarningsForIP(at, alias.IP)...)
	}
	known = map[string]bool{}
	for i, s := range spec.ImagePullSecrets {
		at := path.Child("imagePullSecrets").Index(i).Child("name")
		if known[s.Name] {
			w.warn(at, "duplicate name %q", s.Name)
		}
		if s.Name == "" {
			w.warn(at, "invalid empty name %q", s.Name)
		}
		known[s.Name] = true
	}
	if spec.DNSConfig != nil {
		for i, address := range spec.DNSConfig.Nameservers {
			*w = append(*w, validation.GetWarningsForIP(path.Child("dnsConfig", "nameservers").Index(i), address)...)
		}
	}
}

// profiles warns about obsolete security profile annotations whose replacement field is not set.
func (w *warner) profiles(path *field.Path, meta *metav1.ObjectMeta, spec *corev1.PodSpec) {
	annotations, pod := path.Child("metadata", "annotations"), spec.SecurityContext
	if pod == nil {
		pod = &corev1.PodSecurityContext{}
	}
	const seccomp = `non-functional in v1.27+; use the "seccompProfile" field instead`
	if _, ok := meta.Annotations[podSeccompAnnotation]; ok && pod.SeccompProfile == nil {
		w.warn(annotations.Key(podSeccompAnnotation), seccomp)
	}
	for _, c := range containers(path.Child("spec"), spec) {
		own := c.SecurityContext
		if own == nil {
			own = &corev1.SecurityContext{}
		}
		key := containerSeccompAnnotation + c.Name
		if _, ok := meta.Annotations[key]; ok && own.SeccompProfile == nil {
			w.warn(annotations.Key(key), seccomp)
		}
		key = corev1.DeprecatedAppArmorBetaContainerAnnotationKeyPrefix + c.Name
		if value, ok := meta.Annotations[key]; ok && path != nil && own.AppArmorProfile == nil && (pod.AppArmorProfile == nil || value != appArmorAnnotation(pod.AppArmorProfile)) {
			w.warn(annotations.Key(key), `deprecated since v1.30; use the "appArmorProfile" field instead`)
		}
	}
}

// appArmorAnnotation formats a profile as the value of the legacy annotation.
func appArmorAnnotation(p *corev1.AppArmorProfile) string {
	switch p.Type {
	case corev1.AppArmorProfileTypeRuntimeDefault:
		return corev1.DeprecatedAppArmorBetaProfileRuntimeDefault
	case corev1.AppArmorProfileTypeUnconfined:
		return corev1.DeprecatedAppArmorBetaProfileNameUnconfined
	}
	return corev1.DeprecatedAppArmorBetaProfileNamePrefix + ptr.Deref(p.LocalhostProfile, "")
}

// ports warns about ports that several containers declare, although only one can listen on each.
func (w *warner) ports(path *field.Path, spec *corev1.PodSpec) {
	type usedPort struct {
		at *field.Path
		corev1.ContainerPort
	}
	used, names := map[string][]usedPort{}, map[string]*field.Path{}
	var sameNames warner
	for at, c := range containers(path, spec) {
		for i, p := range c.Ports {
			at, key := at.Child("ports").Index(i), fmt.Sprintf("%d/%s", p.ContainerPort, p.Protocol)
			if p.HostIP != "" && p.HostPort == 0 {
				w.warn(at, "hostIP set without hostPort: %+v", p)
			}
			for _, other := range used[key] {
				switch {
				case len(*w) >= maxCompared:
				case p.HostIP == other.HostIP && p.HostPort == other.HostPort:
					w.warn(at, "duplicate port definition with %s", other.at)
				case p.HostPort == 0 || other.HostPort == 0:
					w.warn(at, "overlapping port definition with %s", other.at)
				case p.HostPort == other.HostPort && (p.HostIP == "") != (other.HostIP == ""):
					w.warn(at, "dangerously ambiguous port definition with %s", other.at)
				}
			}
			if len(used[key]) < maxCompared {
				used[key] = append(used[key], usedPort{at, p})
			}
			if other := names[p.Name]; other != nil {
				sameNames.warn(at, "duplicate port name %q with %s, services and probes that select ports by name will use %s", p.Name, other, other)
			} else if p.Name != "" {
				names[p.Name] = at
			}
		}
	}
	*w = append(*w, sameNames...)
}

// ServiceWarnings warns about fields that the Service's type ignores, and about deprecated
// settings.
func ServiceWarnings(svc *corev1.Service) []string {
	var w warner
	say := func(is bool, text string) {
		if is {
			w = append(w, text)
		}
	}
	addresses := func(name string, list ...string) {
		for i, address := range list {
			w = append(w, validation.GetWarningsForIP(field.NewPath("spec", name).Index(i), address)...)
		}
	}
	spec, path := &svc.Spec, field.NewPath("spec")
	external, headless := spec.Type == corev1.ServiceTypeExternalName, spec.Type == corev1.ServiceTypeClusterIP && spec.ClusterIP == corev1.ClusterIPNone
	_, hints := svc.Annotations[corev1.DeprecatedAnnotationTopologyAwareHints]
	say(hints, "annotation "+corev1.DeprecatedAnnotationTopologyAwareHints+" is deprecated, please use "+corev1.AnnotationTopologyMode+" instead")
	if spec.ClusterIP != "" && spec.ClusterIP != corev1.ClusterIPNone {
		addresses("clusterIPs", spec.ClusterIPs...)
	}
	say(headless && spec.LoadBalancerIP != "", "spec.loadBalancerIP is ignored for headless services")
	say(headless && len(spec.ExternalIPs) > 0, "spec.externalIPs is ignored for headless services")
	say(headless && spec.SessionAffinity != corev1.ServiceAffinityNone, "spec.SessionAffinity is ignored for headless services")
	addresses("externalIPs", spec.ExternalIPs...)
	say(len(spec.ExternalIPs) > 0 && !headless && !external, "spec.externalIPs is deprecated and may no longer be implemented in some clusters")
	if spec.LoadBalancerIP != "" {
		w = append(w, validation.GetWarningsForIP(path.Child("loadBalancerIP"), spec.LoadBalancerIP)...)
	}
	for i, r := range spec.LoadBalancerSourceRanges {
		w = append(w, validation.GetWarningsForCIDR(path.Child("loadBalancerSourceRanges").Index(i), r)...)
	}
	say(external && len(spec.ExternalIPs) > 0, `spec.externalIPs is ignored when spec.type is "ExternalName"`)
	say(!external && spec.ExternalName != "", `spec.externalName is ignored when spec.type is not "ExternalName"`)
	say(ptr.Deref(spec.TrafficDistribution, "") == corev1.ServiceTrafficDistributionPreferClose, `spec.trafficDistribution: "PreferClose" is deprecated; use "PreferSameZone"`)
	return w
}
