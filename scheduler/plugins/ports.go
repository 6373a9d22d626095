package plugins

import "github.com/xebec-io/xebec/scheduler/framework"

// ports is the NodePorts plugin: it keeps pods with conflicting host ports on different nodes.
var ports = framework.Plugin{
	Name:  "NodePorts",
	Wakes: framework.NodeAdded | framework.PodGone,
	Filter: func(pod *framework.Pod, _ *framework.Snapshot) func(*framework.Node) []string {
		if len(pod.Ports) == 0 {
			return nil
		}
		return func(node *framework.Node) []string {
			for _, other := range node.Pods {
				for _, taken := range other.Ports {
					for _, wanted := range pod.Ports {
						if wanted.Collides(taken) {
							return []string{"node(s) didn't have free ports for the requested pod ports"}
						}
					}
				}
			}
			return nil
		}
	},
}
