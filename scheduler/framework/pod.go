package framework

import (
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/utils/ptr"
)

// Pod is a pod with the values that plugins need, computed once.
type Pod struct {
	*corev1.Pod
	Requests Resources
	Weight   Resources // like Requests, with default values for missing requests
	Ports    []HostPort
	Affinity Affinity
	Owner    types.UID // of its controller; empty when it has none

	lacks signature // the bits that none of its labels sets
}

// HostPort is a port that a pod occupies on its node.
type HostPort struct {
	Address  string // "0.0.0.0" for all
	Protocol corev1.Protocol
	Port     int32
}

// Collides reports whether two host ports conflict.
func (p HostPort) Collides(other HostPort) bool {
	return p.Port == other.Port && p.Protocol == other.Protocol &&
		(p.Address == other.Address || p.Address == "0.0.0.0" || other.Address == "0.0.0.0")
}

// Affinity holds a pod's inter-pod affinity and anti-affinity terms.
type Affinity struct {
	Required, RequiredAnti   []Term
	Preferred, PreferredAnti []Term // with weights
}

// Term is a parsed affinity term. It selects pods, and applies to their topology domains.
type Term struct {
	TopologyKey string
	Weight      int64

	selector          Selector
	namespaces        []string
	namespaceSelector labels.Selector // nil when the term has none
}

// Matches reports whether the term selects pod.
func (t Term) Matches(pod *Pod, cluster *Snapshot) bool {
	if !t.selector.Matches(pod) {
		return false
	}
	return slices.Contains(t.namespaces, pod.Namespace) ||
		t.namespaceSelector != nil && t.namespaceSelector.Matches(cluster.labelsOf(pod.Namespace))
}

// Key is equal for terms that select the same pods and count them alike. It is empty if that
// depends on the labels of namespaces.
func (t Term) Key() string {
	if t.namespaceSelector != nil && !t.namespaceSelector.Empty() {
		return ""
	}
	_, matchesAnything := t.selector.labels.Requirements()
	return fmt.Sprint(t.TopologyKey, " ", t.Weight, matchesAnything, t.namespaceSelector != nil, t.namespaces, t.selector.labels)
}

func (s *Snapshot) labelsOf(namespace string) labels.Set {
	if s.NamespaceLabels == nil {
		return nil
	}
	return s.NamespaceLabels(namespace)
}

// NewPod computes the derived values of pod. It fails if an affinity selector is invalid.
func NewPod(pod *corev1.Pod) (*Pod, error) {
	p := &Pod{Pod: pod, lacks: ^signatureOf(pod.Labels)}
	p.Requests, p.Weight = requests(pod)
	if ref := metav1.GetControllerOfNoCopy(pod); ref != nil {
		p.Owner = ref.UID
	}
	for i, c := range slices.Concat(pod.Spec.Containers, pod.Spec.InitContainers) {
		if i >= len(pod.Spec.Containers) && ptr.Deref(c.RestartPolicy, "") != corev1.ContainerRestartPolicyAlways {
			continue // of the init containers, only sidecars keep their ports
		}
		for _, port := range c.Ports {
			if port.HostPort == 0 {
				continue
			}
			taken := HostPort{Address: port.HostIP, Protocol: port.Protocol, Port: port.HostPort}
			if taken.Address == "" {
				taken.Address = "0.0.0.0"
			}
			if taken.Protocol == "" {
				taken.Protocol = corev1.ProtocolTCP
			}
			p.Ports = append(p.Ports, taken)
		}
	}
	if pod.Spec.Affinity == nil {
		return p, nil
	}
	var err error
	if a := pod.Spec.Affinity.PodAffinity; a != nil {
		if p.Affinity.Required, p.Affinity.Preferred, err = terms(pod, a.RequiredDuringSchedulingIgnoredDuringExecution, a.PreferredDuringSchedulingIgnoredDuringExecution); err != nil {
			return nil, fmt.Errorf("pod affinity: %w", err)
		}
	}
	if a := pod.Spec.Affinity.PodAntiAffinity; a != nil {
		if p.Affinity.RequiredAnti, p.Affinity.PreferredAnti, err = terms(pod, a.RequiredDuringSchedulingIgnoredDuringExecution, a.PreferredDuringSchedulingIgnoredDuringExecution); err != nil {
			return nil, fmt.Errorf("pod anti-affinity: %w", err)
		}
	}
	return p, nil
}

func terms(pod *corev1.Pod, required []corev1.PodAffinityTerm, preferred []corev1.WeightedPodAffinityTerm) (hard, soft []Term, err error) {
	for _, t := range required {
		compiled, err := compile(pod, t, 0)
		if err != nil {
			return nil, nil, err
		}
		hard = append(hard, compiled)
	}
	for _, t := range preferred {
		compiled, err := compile(pod, t.PodAffinityTerm, int64(t.Weight))
		if err != nil {
			return nil, nil, err
		}
		soft = append(soft, compiled)
	}
	return hard, soft, nil
}

func compile(pod *corev1.Pod, t corev1.PodAffinityTerm, weight int64) (Term, error) {
	selector, err := metav1.LabelSelectorAsSelector(t.LabelSelector)
	if err != nil {
		return Term{}, err
	}
	compiled := Term{TopologyKey: t.TopologyKey, Weight: weight, selector: NewSelector(selector), namespaces: t.Namespaces}
	if t.NamespaceSelector != nil {
		compiled.namespaceSelector, err = metav1.LabelSelectorAsSelector(t.NamespaceSelector)
	} else if len(t.Namespaces) == 0 {
		compiled.namespaces = []string{pod.Namespace}
	}
	return compiled, err
}
