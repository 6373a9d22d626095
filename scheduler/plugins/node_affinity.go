package plugins

import (
	"errors"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/component-helpers/scheduling/corev1/nodeaffinity"
	configv1 "k8s.io/kube-scheduler/config/v1"
	"k8s.io/utils/ptr"

	"github.com/xebec-io/xebec/scheduler/framework"
)

const nodeAffinityName = "NodeAffinity"

// nodeAffinity applies spec.nodeSelector, spec.affinity.nodeAffinity, and the affinity that the
// profile adds to all pods.
func nodeAffinity(args configv1.NodeAffinityArgs) framework.Plugin {
	added := ptr.Deref(args.AddedAffinity, corev1.NodeAffinity{})
	var enforced *nodeaffinity.LazyErrorNodeSelector
	if selector := added.RequiredDuringSchedulingIgnoredDuringExecution; selector != nil {
		enforced = nodeaffinity.NewLazyErrorNodeSelector(selector)
	}
	return framework.Plugin{
		Name:      nodeAffinityName,
		Weight:    2,
		Wakes:     framework.NodeAdded | framework.NodeLabels,
		PreFilter: namedNodes,
		Filter: func(pod *framework.Pod, _ *framework.Snapshot) func(*framework.Node) []string {
			if enforced == nil && len(pod.Spec.NodeSelector) == 0 && nodeAffinityOf(pod).RequiredDuringSchedulingIgnoredDuringExecution == nil {
				return nil
			}
			required := nodeaffinity.GetRequiredNodeAffinity(pod.Pod)
			return func(node *framework.Node) []string {
				if enforced != nil {
					if matches, err := enforced.Match(node.Node); err != nil || !matches {
						return []string{"node(s) didn't match scheduler-enforced node affinity"}
					}
				}
				if matches, err := required.Match(node.Node); err != nil || !matches {
					return []string{"node(s) didn't match Pod's node affinity/selector"}
				}
				return nil
			}
		},
		Score: func(pod *framework.Pod, _ *framework.Snapshot, nodes []*framework.Node) []int64 {
			terms := slices.Concat(added.PreferredDuringSchedulingIgnoredDuringExecution, nodeAffinityOf(pod).PreferredDuringSchedulingIgnoredDuringExecution)
			preferred, err := nodeaffinity.NewPreferredSchedulingTerms(terms)
			if len(terms) == 0 || err != nil {
				return nil // an invalid preference is ignored
			}
			scores := make([]int64, len(nodes))
			for i, node := range nodes {
				scores[i] = preferred.Score(node.Node)
			}
			return scaleToMax(scores)
		},
	}
}

func checkNodeAffinity(args configv1.NodeAffinityArgs) error {
	added := ptr.Deref(args.AddedAffinity, corev1.NodeAffinity{})
	_, err := nodeaffinity.NewPreferredSchedulingTerms(added.PreferredDuringSchedulingIgnoredDuringExecution)
	if selector := added.RequiredDuringSchedulingIgnoredDuringExecution; err == nil && selector != nil {
		_, err = nodeaffinity.NewNodeSelector(selector)
	}
	if err != nil {
		return fmt.Errorf("addedAffinity: %w", err)
	}
	for _, term := range added.PreferredDuringSchedulingIgnoredDuringExecution {
		if term.Weight < 1 || term.Weight > 100 {
			return fmt.Errorf("addedAffinity: weight %d must be from 1 to 100", term.Weight)
		}
	}
	return nil
}

func nodeAffinityOf(pod *framework.Pod) corev1.NodeAffinity {
	if pod.Spec.Affinity == nil {
		return corev1.NodeAffinity{}
	}
	return ptr.Deref(pod.Spec.Affinity.NodeAffinity, corev1.NodeAffinity{})
}

// namedNodes returns the nodes that the pod's affinity names, if every term names some. The pods of
// a DaemonSet name one, so that no other has to be filtered.
func namedNodes(pod *framework.Pod, _ *framework.Snapshot) ([]string, error) {
	required := nodeAffinityOf(pod).RequiredDuringSchedulingIgnoredDuringExecution
	if required == nil || len(required.NodeSelectorTerms) == 0 {
		return nil, nil
	}
	all := sets.New[string]()
	for _, term := range required.NodeSelectorTerms {
		var names sets.Set[string]
		for _, field := range term.MatchFields {
			switch {
			case field.Key != metav1.ObjectNameField || field.Operator != corev1.NodeSelectorOpIn:
			case names == nil:
				names = sets.New(field.Values...)
			default:
				names = names.Intersection(sets.New(field.Values...))
			}
		}
		if names == nil {
			return nil, nil
		}
		all = all.Union(names)
	}
	if len(all) == 0 {
		return nil, errors.New("pod affinity terms conflict")
	}
	return sets.List(all), nil
}
