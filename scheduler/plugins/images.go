package plugins

import (
	"slices"
	"strings"

	"github.com/xebec-io/xebec/scheduler/framework"
)

// images is the ImageLocality plugin: it prefers nodes that have the pod's images. An image counts
// by its size and by the share of nodes that have it, so that one node does not attract all pods.
var images = framework.Plugin{
	Name:   "ImageLocality",
	Weight: 1,
	Score: func(pod *framework.Pod, cluster *framework.Snapshot, nodes []*framework.Node) []int64 {
		const megabyte = 1 << 20
		const negligible, large = 23 * megabyte, 1000 * megabyte // sizes are clamped to this range

		names := imageNames(pod)
		scores := make([]int64, len(nodes))
		for _, name := range names {
			if have := cluster.NodesWithImage(name); have > 0 {
				share := float64(have) / float64(len(cluster.Nodes))
				for i, node := range nodes {
					scores[i] += int64(float64(node.Images[name]) * share)
				}
			}
		}
		limit := large * int64(max(1, len(names)))
		for i, size := range scores {
			scores[i] = (min(max(size, negligible), limit) - negligible) * framework.MaxScore / (limit - negligible)
		}
		return scores
	},
}

// imageNames returns the images of the pod's containers and volumes as nodes report them, with a tag.
func imageNames(pod *framework.Pod) (names []string) {
	for _, c := range slices.Concat(pod.Spec.InitContainers, pod.Spec.Containers) {
		names = append(names, c.Image)
	}
	for _, volume := range pod.Spec.Volumes {
		if volume.Image != nil {
			names = append(names, volume.Image.Reference)
		}
	}
	for i, name := range names {
		if strings.LastIndex(name, ":") <= strings.LastIndex(name, "/") {
			names[i] += ":latest"
		}
	}
	return names
}
