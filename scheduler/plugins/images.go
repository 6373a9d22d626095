package plugins

import (
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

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

		containers := slices.Concat(pod.Spec.InitContainers, pod.Spec.Containers)
		spread := make(map[string]float64, len(containers)) // the share of nodes that have the image
		for _, c := range containers {
			name := imageName(c)
			if _, done := spread[name]; done {
				continue
			}
			have := 0
			for _, node := range cluster.Nodes {
				if _, ok := node.Images[name]; ok {
					have++
				}
			}
			spread[name] = float64(have) / float64(max(1, len(cluster.Nodes)))
		}
		scores := make([]int64, len(nodes))
		for i, node := range nodes {
			var sum float64
			for _, c := range containers {
				name := imageName(c)
				sum += float64(node.Images[name]) * spread[name]
			}
			most := float64(large * max(1, len(containers)))
			scores[i] = int64((min(max(sum, negligible), most) - negligible) / (most - negligible) * framework.MaxScore)
		}
		return scores
	},
}

// imageName is the container's image as nodes report it, with its tag.
func imageName(c corev1.Container) string {
	if strings.LastIndex(c.Image, ":") <= strings.LastIndex(c.Image, "/") {
		return c.Image + ":latest"
	}
	return c.Image
}
