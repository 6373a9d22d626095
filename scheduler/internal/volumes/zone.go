package volumes

import (
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/xebec-io/xebec/internal/kube/consumers"
	"github.com/xebec-io/xebec/scheduler/framework"
)

// zoneLabels are the labels that confine a volume, each with its current name. A node may have that
// instead of the deprecated one.
var zoneLabels = map[string]string{
	corev1.LabelTopologyZone:            corev1.LabelTopologyZone,
	corev1.LabelTopologyRegion:          corev1.LabelTopologyRegion,
	corev1.LabelFailureDomainBetaZone:   corev1.LabelTopologyZone,
	corev1.LabelFailureDomainBetaRegion: corev1.LabelTopologyRegion,
}

// zones is one such label of a volume.
type zones struct {
	key    string
	values []string
}

// zone returns the plugin that keeps a pod in the zones and regions that its volumes have as labels.
func (inv *Inventory) zone() framework.Plugin {
	return framework.Plugin{
		Name:  ZoneName,
		Wakes: framework.NodeAdded | framework.NodeLabels | framework.Volumes,
		PreFilter: func(pod *framework.Pod, _ *framework.Snapshot) ([]string, error) {
			_, err := inv.zonesOf(pod)
			return nil, err
		},
		Filter: func(pod *framework.Pod, _ *framework.Snapshot) func(*framework.Node) []string {
			required, err := inv.zonesOf(pod)
			if err != nil { // a volume was deleted after PreFilter
				return func(*framework.Node) []string { return []string{err.Error()} }
			}
			if len(required) == 0 {
				return nil
			}
			return func(node *framework.Node) []string {
				if inZones(node.Labels, required) {
					return nil
				}
				return []string{"node(s) had no available volume zone"}
			}
		},
	}
}

func (inv *Inventory) zonesOf(pod *framework.Pod) (required []zones, _ error) {
	for _, name := range consumers.Claims(pod.Pod) {
		claim, err := inv.claims.PersistentVolumeClaims(pod.Namespace).Get(name)
		if err != nil || claim.Spec.VolumeName == "" {
			continue // left to VolumeBinding
		}
		volume, err := inv.volumes.Get(claim.Spec.VolumeName)
		if err != nil {
			return nil, err
		}
		for key := range zoneLabels {
			// A volume in several zones joins them with two underscores.
			if values := strings.Split(volume.Labels[key], "__"); !slices.Contains(values, "") {
				required = append(required, zones{key, values})
			}
		}
	}
	return required, nil
}

// inZones accepts a node without any such label, as in a cluster that has only one zone.
func inZones(node map[string]string, required []zones) bool {
	labelled := false
	for key := range zoneLabels {
		_, ok := node[key]
		labelled = labelled || ok
	}
	return !labelled || !slices.ContainsFunc(required, func(z zones) bool {
		value, ok := node[z.key]
		if !ok {
			value = node[zoneLabels[z.key]]
		}
		return !slices.Contains(z.values, value)
	})
}
