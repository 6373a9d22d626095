package plugins

import (
	"fmt"
	"slices"

	"k8s.io/apimachinery/pkg/labels"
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

// ownTerms returns the measure for terms of the new pod. of is not used if there are none.
func ownTerms(kind string, terms []framework.Term, of func(*framework.Pod, func(string, int64))) measure {
	if len(terms) == 0 {
		return measure{}
	}
	key := kind
	for _, term := range terms {
		if term.Key() == "" {
			return measure{of: of}
		}
		key += "\n" + term.Key()
	}
	return measure{memoKey: key, of: of}
}

// identityKey is equal for pods that the terms of other pods cannot tell apart.
func identityKey(kind string, pod *framework.Pod, cluster *framework.Snapshot) string {
	var namespace labels.Set
	if cluster.NamespaceLabels != nil {
		namespace = cluster.NamespaceLabels(pod.Namespace)
	}
	return fmt.Sprint(kind, "\n", pod.Namespace, "\n", namespace, "\n", labels.Set(pod.Labels))
}

// weigh calls add for each term that selects target. A required term has the weight 1.
func weigh(terms []framework.Term, target *framework.Pod, cluster *framework.Snapshot, factor int64, add func(string, int64)) {
	for i := range terms {
		if term := &terms[i]; term.Matches(target, cluster) {
			add(term.TopologyKey, factor*max(1, term.Weight))
		}
	}
}

func matchesAll(terms []framework.Term, pod *framework.Pod, cluster *framework.Snapshot) bool {
	return !slices.ContainsFunc(terms, func(term framework.Term) bool { return !term.Matches(pod, cluster) })
}

func filterPodAffinity(pod *framework.Pod, cluster *framework.Snapshot) func(*framework.Node) []string {
	// Pods that match all required affinity terms, pods that match an anti-affinity term, and pods
	// whose anti-affinity matches the new one.
	wanted := ownTerms("affinity", pod.Affinity.Required, func(other *framework.Pod, add func(string, int64)) {
		if matchesAll(pod.Affinity.Required, other, cluster) {
			weigh(pod.Affinity.Required, other, cluster, 1, add)
		}
	})
	avoided := ownTerms("anti-affinity", pod.Affinity.RequiredAnti, func(other *framework.Pod, add func(string, int64)) {
		weigh(pod.Affinity.RequiredAnti, other, cluster, 1, add)
	})
	repelling := measure{only: (*framework.Node).Repels, of: func(other *framework.Pod, add func(string, int64)) {
		weigh(other.Affinity.RequiredAnti, pod, cluster, 1, add)
	}}
	var near, avoid, repelled tally
	wanted.addTo(&near, cluster)
	avoided.addTo(&avoid, cluster)
	if len(cluster.Repelling) > 0 {
		repelling.memoKey = identityKey("repelling", pod, cluster)
		repelling.addTo(&repelled, cluster)
	}
	matchesItself := matchesAll(pod.Affinity.Required, pod, cluster)
	unconstrained := len(pod.Affinity.Required)+len(pod.Affinity.RequiredAnti)+len(cluster.Repelling) == 0
	return func(node *framework.Node) []string {
		if unconstrained && node.Base == nil { // a trial node may hold a nominated pod that repels this one
			return nil
		}
		change := wanted.change(node)
		// The first pod of a group with affinity to itself may go anywhere, or the group could
		// never start.
		first := matchesItself && near.total+change.total == 0
		for _, term := range pod.Affinity.Required {
			key := term.TopologyKey
			if _, ok := node.Labels[key]; !ok || !first && near.at(node, key)+change.at(node, key) == 0 {
				return []string{"node(s) didn't match pod affinity rules"}
			}
		}
		if avoid.sum(node)+avoided.change(node).sum(node) > 0 {
			return []string{"node(s) didn't match pod anti-affinity rules"}
		}
		if repelled.sum(node)+repelling.change(node).sum(node) > 0 {
			return []string{"node(s) didn't satisfy existing pods anti-affinity rules"}
		}
		return nil
	}
}

func scorePodAffinity(pod *framework.Pod, cluster *framework.Snapshot, nodes []*framework.Node, args configv1.InterPodAffinityArgs) []int64 {
	own := &pod.Affinity
	if len(own.Preferred)+len(own.PreferredAnti) == 0 && args.IgnorePreferredTermsOfExistingPods {
		return nil
	}
	var weights tally
	ownTerms(fmt.Sprint("preferences ", len(own.Preferred)), slices.Concat(own.Preferred, own.PreferredAnti), func(other *framework.Pod, add func(string, int64)) {
		weigh(own.Preferred, other, cluster, 1, add)
		weigh(own.PreferredAnti, other, cluster, -1, add)
	}).addTo(&weights, cluster)
	if len(cluster.Wishing) > 0 {
		requiredWeight := int64(ptr.Deref(args.HardPodAffinityWeight, 1))
		measure{
			memoKey: identityKey(fmt.Sprint("wishes ", requiredWeight), pod, cluster),
			only:    (*framework.Node).Wishes,
			of: func(other *framework.Pod, add func(string, int64)) {
				weigh(other.Affinity.Preferred, pod, cluster, 1, add)
				weigh(other.Affinity.PreferredAnti, pod, cluster, -1, add)
				weigh(other.Affinity.Required, pod, cluster, requiredWeight, add)
			},
		}.addTo(&weights, cluster)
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
