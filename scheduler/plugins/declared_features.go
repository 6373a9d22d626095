package plugins

import (
	"k8s.io/apimachinery/pkg/util/version"
	"k8s.io/component-helpers/nodedeclaredfeatures"

	"github.com/xebec-io/xebec/internal/release"
	"github.com/xebec-io/xebec/scheduler/framework"
)

var kubernetesVersion = version.MustParse(release.Kubernetes)

// declaredFeatures is the NodeDeclaredFeatures plugin: it keeps a pod that needs a new kubelet
// feature off the nodes that do not list it in status.declaredFeatures.
var declaredFeatures = framework.Plugin{
	Name:  "NodeDeclaredFeatures",
	Wakes: framework.NodeAdded | framework.NodeResources,
	Filter: func(pod *framework.Pod, _ *framework.Snapshot) func(*framework.Node) []string {
		features := nodedeclaredfeatures.DefaultFramework
		needed, err := features.InferForPodScheduling(&nodedeclaredfeatures.PodInfo{Spec: &pod.Spec}, kubernetesVersion)
		if err != nil {
			return func(*framework.Node) []string { return []string{err.Error()} }
		}
		if needed.IsEmpty() {
			return nil
		}
		return func(node *framework.Node) []string {
			if result, err := features.MatchNode(needed, node.Node); err != nil || !result.IsMatch {
				return []string{"node(s) didn't match Pod's required features"}
			}
			return nil
		}
	},
}
