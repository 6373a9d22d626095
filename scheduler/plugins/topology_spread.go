package plugins

import (
	"fmt"
	"math"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/component-helpers/scheduling/corev1/nodeaffinity"
	configv1 "k8s.io/kube-scheduler/config/v1"
	"k8s.io/utils/ptr"

	"github.com/xebec-io/xebec/scheduler/framework"
)

const topologySpreadName = "PodTopologySpread"

// systemConstraints are Kubernetes' defaults for pods without constraints of their own.
var systemConstraints = []corev1.TopologySpreadConstraint{
	{TopologyKey: corev1.LabelHostname, MaxSkew: 3, WhenUnsatisfiable: corev1.ScheduleAnyway},
	{TopologyKey: corev1.LabelTopologyZone, MaxSkew: 5, WhenUnsatisfiable: corev1.ScheduleAnyway},
}

// topologySpread applies topology spread constraints: the numbers of matching pods in any two
// domains, such as nodes or zones, should differ by at most maxSkew.
func topologySpread(args configv1.PodTopologySpreadArgs) framework.Plugin {
	return framework.Plugin{
		Name:   topologySpreadName,
		Weight: 2,
		Wakes:  framework.NodeAdded | framework.NodeLabels | framework.NodeTaints | framework.PodAssigned | framework.PodLabels | framework.PodGone,
		Filter: func(pod *framework.Pod, cluster *framework.Snapshot) func(*framework.Node) []string {
			return newSpread(pod, cluster, args, corev1.DoNotSchedule).filter(cluster)
		},
		Score: func(pod *framework.Pod, cluster *framework.Snapshot, nodes []*framework.Node) []int64 {
			return newSpread(pod, cluster, args, corev1.ScheduleAnyway).score(cluster, nodes)
		},
	}
}

func checkTopologySpread(args configv1.PodTopologySpreadArgs) error {
	switch args.DefaultingType {
	case configv1.ListDefaulting:
	case "", configv1.SystemDefaulting:
		if len(args.DefaultConstraints) > 0 {
			return fmt.Errorf("defaultConstraints need defaultingType %s", configv1.ListDefaulting)
		}
	default:
		return fmt.Errorf("defaultingType %q must be System or List", args.DefaultingType)
	}
	validPolicy := func(p *corev1.NodeInclusionPolicy) bool {
		return p == nil || *p == corev1.NodeInclusionPolicyHonor || *p == corev1.NodeInclusionPolicyIgnore
	}
	for i, c := range args.DefaultConstraints {
		var problem string
		switch {
		case c.MaxSkew < 1:
			problem = "maxSkew must be at least 1"
		case len(validation.IsQualifiedName(c.TopologyKey)) > 0:
			problem = "topologyKey must be a label key"
		case c.WhenUnsatisfiable != corev1.DoNotSchedule && c.WhenUnsatisfiable != corev1.ScheduleAnyway:
			problem = "whenUnsatisfiable must be DoNotSchedule or ScheduleAnyway"
		case c.LabelSelector != nil || len(c.MatchLabelKeys) > 0:
			problem = "labelSelector and matchLabelKeys must be absent: the selector comes from each pod's workload"
		case !validPolicy(c.NodeAffinityPolicy) || !validPolicy(c.NodeTaintsPolicy):
			problem = "nodeAffinityPolicy and nodeTaintsPolicy must be Honor or Ignore"
		default:
			continue
		}
		return fmt.Errorf("defaultConstraints[%d]: %s", i, problem)
	}
	return nil
}

// spread holds the hard or the soft constraints of one pod.
type spread struct {
	pod         *framework.Pod
	affinity    nodeaffinity.RequiredNodeAffinity
	constraints []constraint
	// With optionalKeys, a node counts although it lacks a topology key. The system defaults need
	// this to spread over hosts in a cluster without zones.
	optionalKeys bool
}

type constraint struct {
	corev1.TopologySpreadConstraint
	selector     framework.Selector
	selectorText string // empty both for a selector that matches everything and one that matches nothing
	countsNone   bool   // as in Kubernetes, an empty selector matches the new pod but no existing one
}

func newSpread(pod *framework.Pod, cluster *framework.Snapshot, args configv1.PodTopologySpreadArgs, when corev1.UnsatisfiableConstraintAction) *spread {
	s := &spread{pod: pod}
	all, defaulted := pod.Spec.TopologySpreadConstraints, len(pod.Spec.TopologySpreadConstraints) == 0
	if defaulted {
		all = args.DefaultConstraints
		if args.DefaultingType != configv1.ListDefaulting {
			all, s.optionalKeys = systemConstraints, true
		}
	}
	var workload labels.Selector
	for _, c := range all {
		if c.WhenUnsatisfiable != when {
			continue
		}
		if defaulted && workload == nil && cluster.WorkloadSelector != nil {
			workload = cluster.WorkloadSelector(pod)
		}
		selector := workload
		if !defaulted {
			selector = constraintSelector(pod, c)
		} else if workload == nil || workload.Empty() {
			break
		}
		s.constraints = append(s.constraints, constraint{c, framework.NewSelector(selector), selector.String(), selector.Empty()})
	}
	if len(s.constraints) > 0 {
		s.affinity = nodeaffinity.GetRequiredNodeAffinity(pod.Pod)
	}
	return s
}

func constraintSelector(pod *framework.Pod, c corev1.TopologySpreadConstraint) labels.Selector {
	selector, err := metav1.LabelSelectorAsSelector(c.LabelSelector)
	if err != nil {
		return labels.Nothing() // the API server rejects invalid selectors
	}
	for _, key := range c.MatchLabelKeys {
		if value, ok := pod.Labels[key]; ok {
			same, _ := labels.SelectorFromSet(labels.Set{key: value}).Requirements()
			selector = selector.Add(same...)
		}
	}
	return selector
}

// hasKeys reports whether node has the labels that it needs to be in any domain.
func (s *spread) hasKeys(node *framework.Node) bool {
	for i := 0; i < len(s.constraints) && !s.optionalKeys; i++ {
		if _, ok := node.Labels[s.constraints[i].TopologyKey]; !ok {
			return false
		}
	}
	return true
}

// eligible reports whether a node counts for c. By default it does if the pod's node affinity
// allows it, regardless of taints.
func (s *spread) eligible(c *constraint, node *framework.Node) bool {
	if !s.hasKeys(node) {
		return false
	}
	if ptr.Deref(c.NodeAffinityPolicy, corev1.NodeInclusionPolicyHonor) == corev1.NodeInclusionPolicyHonor {
		if matches, err := s.affinity.Match(node.Node); err != nil || !matches {
			return false
		}
	}
	return ptr.Deref(c.NodeTaintsPolicy, corev1.NodeInclusionPolicyIgnore) == corev1.NodeInclusionPolicyIgnore || toleratesNode(s.pod, node)
}

// matching returns how many pods on node count for c.
func (s *spread) matching(c *constraint, node *framework.Node) (count int32) {
	if c.countsNone {
		return 0
	}
	for _, other := range node.Pods {
		if c.selector.Matches(other) && other.Namespace == s.pod.Namespace && other.DeletionTimestamp == nil {
			count++
		}
	}
	return count
}

// skew returns by how much the domain of node exceeds the emptiest one, before the pod is added.
func (s *spread) skew(c *constraint, d *domainCounts, node *framework.Node) int32 {
	here, lowest := d.in(node.Labels[c.TopologyKey]), d.lowest
	if node.Base != nil && s.eligible(c, node) {
		if here == d.lowest {
			lowest = d.second // the lowest of the other domains
		}
		here += s.matching(c, node) - s.matching(c, node.Base)
		lowest = min(lowest, here)
	}
	if len(d.pods) < int(ptr.Deref(c.MinDomains, 1)) {
		return here // the missing domains are empty
	}
	return here - lowest
}

func (s *spread) filter(cluster *framework.Snapshot) func(*framework.Node) []string {
	if len(s.constraints) == 0 {
		return nil
	}
	counts, allowed := make([]domainCounts, len(s.constraints)), make([]int32, len(s.constraints))
	for i := range s.constraints {
		c := &s.constraints[i]
		counts[i], allowed[i] = s.countDomains(c, cluster), c.MaxSkew
		if c.selector.Matches(s.pod) {
			allowed[i]--
		}
	}
	return func(node *framework.Node) []string {
		for i := range s.constraints {
			c := &s.constraints[i]
			if _, ok := node.Labels[c.TopologyKey]; !ok {
				return []string{"node(s) didn't match pod topology spread constraints (missing required label)"}
			}
			if s.skew(c, &counts[i], node) > allowed[i] {
				return []string{"node(s) didn't match pod topology spread constraints"}
			}
		}
		return nil
	}
}

// score prefers the nodes whose domains have few matching pods. A node that lacks a key scores 0,
// and takes no part in the scaling.
func (s *spread) score(cluster *framework.Snapshot, nodes []*framework.Node) []int64 {
	if len(s.constraints) == 0 {
		return nil
	}
	labelled := slices.DeleteFunc(slices.Clone(nodes), func(node *framework.Node) bool { return !s.hasKeys(node) })
	if len(labelled) == 0 {
		return nil
	}
	penalties, positions := make([]float64, len(labelled)), positionsOf(labelled, cluster)
	for i := range s.constraints {
		s.addPenalties(penalties, &s.constraints[i], cluster, positions)
	}
	lowest, highest := int64(math.Round(slices.Min(penalties))), int64(math.Round(slices.Max(penalties)))
	scores := make([]int64, len(nodes))
	for i, node := range nodes {
		if !s.hasKeys(node) {
			continue
		}
		scores[i] = framework.MaxScore
		if highest > 0 {
			scores[i] = framework.MaxScore * (highest + lowest - int64(math.Round(penalties[0]))) / highest
		}
		penalties = penalties[1:]
	}
	return scores
}

// addPenalties adds to the penalty of each node the matching pods of its domain. A pod weighs more
// the more domains there are. maxSkew is added to all, which shrinks the relative differences.
func (s *spread) addPenalties(penalties []float64, c *constraint, cluster *framework.Snapshot, positions []int) {
	values, matching := valuesOf(c.TopologyKey, cluster), s.matchingByNode(c, cluster)
	domains, podsNear := len(positions), func(position int) int32 { return matching[position] }
	if c.TopologyKey != corev1.LabelHostname {
		distinct := sets.New[string]()
		for _, position := range positions {
			distinct.Insert(values[position].text)
		}
		counts := s.countDomains(c, cluster)
		domains, podsNear = len(distinct), func(position int) int32 { return counts.in(values[position].text) }
	}
	weight := math.Log(float64(domains + 2))
	for i, position := range positions {
		if values[position].present {
			penalties[i] += float64(podsNear(position))*weight + float64(c.MaxSkew-1)
		}
	}
}
