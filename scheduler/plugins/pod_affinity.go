package plugins

import (
	"fmt"
	"slices"

	"k8s.io/apimachinery/pkg/util/sets"
	configv1 "k8s.io/kube-scheduler/config/v1"
	"k8s.io/utils/ptr"

	"github.com/xebec-io/xebec/scheduler/framework"
)

const podAffinityName = "InterPodAffinity"

// podAffinity applies the new pod's podAffinity and podAntiAffinity, and those of the existing pods.
func podAffinity(args configv1.InterPodAffinityArgs) framework.Plugin {
	return framework.Plugin{
		Name:   podAffinityName,
		Weight: 2,
		Wakes:  framework.NodeAdded | framework.NodeLabels | framework.PodAssigned | framework.PodLabels | framework.PodGone,
		Filter: filterPodAffinity,
		Score: func(pod *framework.Pod, cluster *framework.Snapshot, nodes []*framework.Node) []int64 {
			return scorePodAffinity(pod, cluster, nodes, args)
		},
	}
}

func checkPodAffinity(args configv1.InterPodAffinityArgs) error {
	if weight := ptr.Deref(args.HardPodAffinityWeight, 1); weight < 0 || weight > 100 {
		return fmt.Errorf("hardPodAffinityWeight %d must be from 0 to 100", weight)
	}
	return nil
}

// domain is a topology domain: the nodes that have one value of a label.
type domain struct{ key, value string }

// tally holds a number for each domain. The zero value is empty.
type tally struct {
	byDomain map[domain]int64
	keys     sets.Set[string]
	total    int64
}

// add adds n to the domain that node has for key, if it has one.
func (t *tally) add(node *framework.Node, key string, n int64) {
	value, ok := node.Labels[key]
	if !ok {
		return
	}
	if t.byDomain == nil {
		t.byDomain, t.keys = map[domain]int64{}, sets.New[string]()
	}
	t.byDomain[domain{key, value}] += n
	t.keys.Insert(key)
	t.total += n
}

// at returns the number of the domain that node has for key, or 0 if it has none.
func (t *tally) at(node *framework.Node, key string) int64 {
	if value, ok := node.Labels[key]; ok {
		return t.byDomain[domain{key, value}]
	}
	return 0
}

// sum returns the sum over all domains of node.
func (t *tally) sum(node *framework.Node) (sum int64) {
	for key := range t.keys {
		sum += t.at(node, key)
	}
	return sum
}

// affinityMatches counts the existing pods that decide where a pod may run.
type affinityMatches struct {
	affinity     tally // pods that match all of its required affinity terms
	antiAffinity tally // pods that match one of its required anti-affinity terms
	repelling    tally // pods whose required anti-affinity matches it
}

// count adds the pods of node, sign times.
func (m *affinityMatches) count(pod *framework.Pod, cluster *framework.Snapshot, node *framework.Node, sign int64) {
	for _, other := range node.Pods {
		if matchesAll(pod.Affinity.Required, other, cluster) {
			for _, term := range pod.Affinity.Required {
				m.affinity.add(node, term.TopologyKey, sign)
			}
		}
		for _, term := range pod.Affinity.RequiredAnti {
			if term.Matches(other, cluster) {
				m.antiAffinity.add(node, term.TopologyKey, sign)
			}
		}
		for _, term := range other.Affinity.RequiredAnti {
			if term.Matches(pod, cluster) {
				m.repelling.add(node, term.TopologyKey, sign)
			}
		}
	}
}

func matchesAll(terms []framework.Term, pod *framework.Pod, cluster *framework.Snapshot) bool {
	return !slices.ContainsFunc(terms, func(term framework.Term) bool { return !term.Matches(pod, cluster) })
}

func filterPodAffinity(pod *framework.Pod, cluster *framework.Snapshot) func(*framework.Node) []string {
	relevant := cluster.Repelling
	if len(pod.Affinity.Required)+len(pod.Affinity.RequiredAnti) > 0 {
		relevant = cluster.Nodes
	}
	var found affinityMatches
	for _, node := range relevant {
		found.count(pod, cluster, node, 1)
	}
	matchesItself := matchesAll(pod.Affinity.Required, pod, cluster)
	// Even if nothing was found, a trial node may hold a nominated pod that repels this one.
	return func(node *framework.Node) []string {
		var change affinityMatches
		if node.Base != nil {
			change.count(pod, cluster, node, 1)
			change.count(pod, cluster, node.Base, -1)
		}
		// The first pod of a group with affinity to itself may go anywhere, or the group could
		// never start.
		first := matchesItself && found.affinity.total+change.affinity.total == 0
		for _, term := range pod.Affinity.Required {
			key := term.TopologyKey
			if _, ok := node.Labels[key]; !ok || !first && found.affinity.at(node, key)+change.affinity.at(node, key) == 0 {
				return []string{"node(s) didn't match pod affinity rules"}
			}
		}
		if found.antiAffinity.sum(node)+change.antiAffinity.sum(node) > 0 {
			return []string{"node(s) didn't match pod anti-affinity rules"}
		}
		if found.repelling.sum(node)+change.repelling.sum(node) > 0 {
			return []string{"node(s) didn't satisfy existing pods anti-affinity rules"}
		}
		return nil
	}
}

func scorePodAffinity(pod *framework.Pod, cluster *framework.Snapshot, nodes []*framework.Node, args configv1.InterPodAffinityArgs) []int64 {
	relevant := cluster.Wishing
	if len(pod.Affinity.Preferred)+len(pod.Affinity.PreferredAnti) > 0 {
		relevant = cluster.Nodes
	} else if args.IgnorePreferredTermsOfExistingPods {
		return nil
	}
	requiredWeight := int64(ptr.Deref(args.HardPodAffinityWeight, 1))
	var weights tally
	for _, node := range relevant {
		weigh := func(terms []framework.Term, target *framework.Pod, factor int64) {
			for _, term := range terms {
				if term.Matches(target, cluster) {
					weights.add(node, term.TopologyKey, factor*max(1, term.Weight)) // required terms have no weight
				}
			}
		}
		for _, other := range node.Pods {
			weigh(pod.Affinity.Preferred, other, 1)
			weigh(pod.Affinity.PreferredAnti, other, -1)
			weigh(other.Affinity.Preferred, pod, 1)
			weigh(other.Affinity.PreferredAnti, pod, -1)
			weigh(other.Affinity.Required, pod, requiredWeight)
		}
	}
	if len(weights.keys) == 0 || len(nodes) == 0 {
		return nil
	}
	scores := make([]int64, len(nodes))
	for i, node := range nodes {
		scores[i] = weights.sum(node)
	}
	lowest := slices.Min(scores)
	for i := range scores {
		scores[i] -= lowest
	}
	return scaleToMax(scores)
}
