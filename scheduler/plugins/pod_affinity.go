package plugins

import (
	"github.com/xebec-io/xebec/scheduler/framework"
)

// podAffinity is the InterPodAffinity plugin. It applies the new pod's podAffinity and
// podAntiAffinity, and those of the existing pods.
var podAffinity = framework.Plugin{
	Name:   "InterPodAffinity",
	Weight: 2,
	Wakes:  framework.NodeAdded | framework.NodeLabels | framework.PodAssigned | framework.PodLabels | framework.PodGone,
	Filter: filterPodAffinity,
	Score:  scorePodAffinity,
}

// place is a topology domain: the nodes that have one value of a label.
type place struct{ key, value string }

func filterPodAffinity(pod *framework.Pod, cluster *framework.Snapshot) func(*framework.Node) []string {
	refused := refusedPlaces(pod, cluster)
	if len(refused) == 0 && len(pod.Affinity.Required) == 0 && len(pod.Affinity.RequiredAnti) == 0 {
		return nil
	}
	friends := make([]map[place]bool, len(pod.Affinity.Required)) // by term: domains with a matching pod
	enemies := map[place]bool{}
	for i := range friends {
		friends[i] = map[place]bool{}
	}
	if len(pod.Affinity.Required) > 0 || len(pod.Affinity.RequiredAnti) > 0 {
		for _, node := range cluster.Nodes {
			for _, other := range node.Pods {
				for i, term := range pod.Affinity.Required {
					if at, ok := placeOf(node, term); ok && term.Matches(other, cluster) {
						friends[i][at] = true
					}
				}
				for _, term := range pod.Affinity.RequiredAnti {
					if at, ok := placeOf(node, term); ok && term.Matches(other, cluster) {
						enemies[at] = true
					}
				}
			}
		}
	}
	first := firstOfItsKind(pod, cluster, friends)
	return func(node *framework.Node) []string {
		for i, term := range pod.Affinity.Required {
			if at, ok := placeOf(node, term); !ok || !first && !friends[i][at] {
				return []string{"node(s) didn't match pod affinity rules"}
			}
		}
		for _, term := range pod.Affinity.RequiredAnti {
			if at, ok := placeOf(node, term); ok && enemies[at] {
				return []string{"node(s) didn't match pod anti-affinity rules"}
			}
		}
		for at := range refused {
			if node.Labels[at.key] == at.value {
				return []string{"node(s) didn't satisfy existing pods anti-affinity rules"}
			}
		}
		return nil
	}
}

func placeOf(node *framework.Node, term framework.Term) (place, bool) {
	value, ok := node.Labels[term.TopologyKey]
	return place{term.TopologyKey, value}, ok
}

// refusedPlaces returns the domains that the anti-affinity of existing pods closes to pod.
func refusedPlaces(pod *framework.Pod, cluster *framework.Snapshot) map[place]bool {
	refused := map[place]bool{}
	for _, node := range cluster.Repelling {
		for _, other := range node.Pods {
			for _, term := range other.Affinity.RequiredAnti {
				if at, ok := placeOf(node, term); ok && term.Matches(pod, cluster) {
					refused[at] = true
				}
			}
		}
	}
	return refused
}

// firstOfItsKind reports whether pod matches its own affinity terms and no other pod does. It may
// then go anywhere, or the group could never start.
func firstOfItsKind(pod *framework.Pod, cluster *framework.Snapshot, friends []map[place]bool) bool {
	for i, term := range pod.Affinity.Required {
		if len(friends[i]) > 0 || !term.Matches(pod, cluster) {
			return false
		}
	}
	return true
}

func scorePodAffinity(pod *framework.Pod, cluster *framework.Snapshot, nodes []*framework.Node) []int64 {
	liked := map[place]int64{}
	concerned := cluster.Wishing
	if len(pod.Affinity.Preferred)+len(pod.Affinity.PreferredAnti) > 0 {
		concerned = cluster.Nodes
	}
	for _, node := range concerned {
		for _, other := range node.Pods {
			count := func(terms []framework.Term, about *framework.Pod, sign int64) {
				for _, term := range terms {
					if at, ok := placeOf(node, term); ok && term.Matches(about, cluster) {
						liked[at] += sign * term.Weight
					}
				}
			}
			count(pod.Affinity.Preferred, other, 1)
			count(pod.Affinity.PreferredAnti, other, -1)
			count(other.Affinity.Preferred, pod, 1)
			count(other.Affinity.PreferredAnti, pod, -1)
		}
	}
	if len(liked) == 0 {
		return nil
	}
	scores := make([]int64, len(nodes))
	for i, node := range nodes {
		for at, weight := range liked {
			if value, ok := node.Labels[at.key]; ok && value == at.value {
				scores[i] += weight
			}
		}
	}
	return normalize(scores, false)
}
