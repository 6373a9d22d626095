package plugins

import (
	"math"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/component-helpers/scheduling/corev1/nodeaffinity"
	"k8s.io/utils/ptr"

	"github.com/xebec-io/xebec/scheduler/framework"
)

// topologySpread is the PodTopologySpread plugin: the numbers of matching pods in any two domains,
// such as nodes or zones, may differ by at most maxSkew.
var topologySpread = framework.Plugin{
	Name:   "PodTopologySpread",
	Weight: 2,
	Wakes:  framework.NodeAdded | framework.NodeLabels | framework.NodeTaints | framework.PodAssigned | framework.PodLabels | framework.PodGone,
	Filter: func(pod *framework.Pod, cluster *framework.Snapshot) func(*framework.Node) []string {
		rules := spreadRules(pod, cluster, corev1.DoNotSchedule)
		if len(rules) == 0 {
			return nil
		}
		return func(node *framework.Node) []string {
			for _, rule := range rules {
				domain, ok := node.Labels[rule.TopologyKey]
				if !ok {
					return []string{"node(s) didn't match pod topology spread constraints (missing required label)"}
				}
				if rule.pods[domain]+rule.self-rule.least() > int64(rule.MaxSkew) {
					return []string{"node(s) didn't match pod topology spread constraints"}
				}
			}
			return nil
		}
	},
	Score: func(pod *framework.Pod, cluster *framework.Snapshot, nodes []*framework.Node) []int64 {
		rules := spreadRules(pod, cluster, corev1.ScheduleAnyway)
		if len(rules) == 0 {
			return nil
		}
		crowd := make([]int64, len(nodes))
		for i, node := range nodes {
			for _, rule := range rules {
				if domain, ok := node.Labels[rule.TopologyKey]; ok {
					// As in Kubernetes, the weight grows with the number of domains.
					crowd[i] += int64(float64(rule.pods[domain]) * math.Log(float64(len(rule.pods)+2)) * 100)
				} else {
					crowd[i] += math.MaxInt32 // any node with the label is better
				}
			}
		}
		return normalize(crowd, true)
	},
}

// spreadRule is a constraint with the counts of its matching pods.
type spreadRule struct {
	corev1.TopologySpreadConstraint
	pods map[string]int64 // by domain; eligible domains without pods are there with 0
	self int64            // 1 when the constraint counts the pod itself
}

// least returns the pod count of the emptiest domain, or 0 if there are fewer than minDomains.
func (r spreadRule) least() int64 {
	if len(r.pods) < int(ptr.Deref(r.MinDomains, 1)) {
		return 0
	}
	least := int64(math.MaxInt64)
	for _, n := range r.pods {
		least = min(least, n)
	}
	return least
}

func spreadRules(pod *framework.Pod, cluster *framework.Snapshot, when corev1.UnsatisfiableConstraintAction) []spreadRule {
	var rules []spreadRule
	for _, constraint := range pod.Spec.TopologySpreadConstraints {
		if constraint.WhenUnsatisfiable != when {
			continue
		}
		selector, err := metav1.LabelSelectorAsSelector(constraint.LabelSelector)
		if err != nil {
			continue // the API server rejects invalid selectors
		}
		for _, key := range constraint.MatchLabelKeys {
			if value, ok := pod.Labels[key]; ok {
				same, _ := labels.SelectorFromSet(labels.Set{key: value}).Requirements()
				selector = selector.Add(same...)
			}
		}
		rule := spreadRule{TopologySpreadConstraint: constraint, pods: map[string]int64{}}
		if selector.Matches(labels.Set(pod.Labels)) {
			rule.self = 1
		}
		for _, node := range cluster.Nodes {
			domain, ok := node.Labels[constraint.TopologyKey]
			if !ok || !eligible(pod, node, constraint) {
				continue
			}
			rule.pods[domain] += 0
			for _, other := range node.Pods {
				if other.Namespace == pod.Namespace && other.DeletionTimestamp == nil && selector.Matches(labels.Set(other.Labels)) {
					rule.pods[domain]++
				}
			}
		}
		rules = append(rules, rule)
	}
	return rules
}

// eligible reports whether a node counts for the constraint. By default it does if the pod's node
// affinity allows it, regardless of taints.
func eligible(pod *framework.Pod, node *framework.Node, constraint corev1.TopologySpreadConstraint) bool {
	if ptr.Deref(constraint.NodeAffinityPolicy, corev1.NodeInclusionPolicyHonor) == corev1.NodeInclusionPolicyHonor {
		if matches, err := nodeaffinity.GetRequiredNodeAffinity(pod.Pod).Match(node.Node); err != nil || !matches {
			return false
		}
	}
	if ptr.Deref(constraint.NodeTaintsPolicy, corev1.NodeInclusionPolicyIgnore) == corev1.NodeInclusionPolicyHonor {
		for _, taint := range node.Spec.Taints {
			if taint.Effect != corev1.TaintEffectPreferNoSchedule && !tolerates(pod, taint) {
				return false
			}
		}
	}
	return true
}
