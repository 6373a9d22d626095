package volumes

import (
	"maps"
	"slices"

	storagev1 "k8s.io/api/storage/v1"
	"k8s.io/apimachinery/pkg/util/sets"
	helpers "k8s.io/component-helpers/storage/volume"
	"k8s.io/utils/ptr"

	"github.com/xebec-io/xebec/internal/kube/consumers"
	"github.com/xebec-io/xebec/internal/kube/informer"
	"github.com/xebec-io/xebec/scheduler/framework"
)

// handles holds the IDs of CSI volumes by driver.
type handles map[string]sets.Set[string]

func (h handles) add(driver, handle string) {
	if h[driver] == nil {
		h[driver] = sets.New[string]()
	}
	h[driver].Insert(handle)
}

// limits returns the plugin that keeps the volumes of each CSI driver on a node within the number in
// its CSINode. If a driver asks for it, the plugin also keeps pods off nodes without that driver.
func (inv *Inventory) limits() framework.Plugin {
	return framework.Plugin{
		Name:  LimitsName,
		Wakes: framework.NodeAdded | framework.PodGone | framework.Volumes,
		Filter: func(pod *framework.Pod, _ *framework.Snapshot) func(*framework.Node) []string {
			wanted := inv.handlesOf(pod)
			if len(wanted) == 0 {
				return nil
			}
			drivers := slices.Sorted(maps.Keys(wanted))
			return func(node *framework.Node) []string {
				installed := inv.driversOn(node.Name)
				for _, name := range drivers {
					if _, ok := installed[name]; !ok && inv.mustBeInstalled(name) {
						return []string{name + " CSI driver is not installed on the node"}
					}
				}
				for _, name := range drivers {
					if a := installed[name]; a != nil && a.Count != nil && inv.exceeds(node, name, wanted[name], int(*a.Count)) {
						return []string{"node(s) exceed max volume count"}
					}
				}
				return nil
			}
		},
	}
}

// handlesOf returns the CSI volumes of pods. The claim's name stands in for a volume that is still
// to be provisioned.
func (inv *Inventory) handlesOf(pods ...*framework.Pod) handles {
	var found handles
	for _, pod := range pods {
		for _, name := range consumers.Claims(pod.Pod) {
			claim, err := inv.claims.PersistentVolumeClaims(pod.Namespace).Get(name)
			if err != nil {
				continue // left to VolumeBinding
			}
			if found == nil {
				found = handles{}
			}
			if volume, err := inv.volumes.Get(claim.Spec.VolumeName); err == nil {
				if csi := volume.Spec.CSI; csi != nil {
					found.add(csi.Driver, csi.VolumeHandle)
				}
			} else if class, err := inv.classes.Get(helpers.GetPersistentVolumeClaimClass(claim)); err == nil {
				found.add(class.Provisioner, "claim "+pod.Namespace+"/"+name)
			}
		}
	}
	return found
}

// driversOn returns the limits of the drivers on a node. That of a driver without one is nil.
func (inv *Inventory) driversOn(node string) map[string]*storagev1.VolumeNodeResources {
	installed := map[string]*storagev1.VolumeNodeResources{}
	if csiNode, err := inv.csiNodes.Get(node); err == nil {
		for _, driver := range csiNode.Spec.Drivers {
			installed[driver.Name] = driver.Allocatable
		}
	}
	return installed
}

func (inv *Inventory) mustBeInstalled(name string) bool {
	driver, err := inv.drivers.Get(name)
	return err == nil && ptr.Deref(driver.Spec.PreventPodSchedulingIfMissing, false)
}

// exceeds reports whether the wanted volumes of a driver would take a node over its limit. A volume
// that no pod uses any more counts until it is detached.
func (inv *Inventory) exceeds(node *framework.Node, driver string, wanted sets.Set[string], limit int) bool {
	used := inv.handlesOf(node.Pods...)[driver]
	if used.IsSuperset(wanted) {
		return false
	}
	all := wanted.Union(used)
	for _, a := range informer.ByIndex[storagev1.VolumeAttachment](inv.attachments, indexName, node.Name) {
		if volume, err := inv.volumes.Get(ptr.Deref(a.Spec.Source.PersistentVolumeName, "")); err == nil && a.Spec.Attacher == driver && volume.Spec.CSI != nil {
			all.Insert(volume.Spec.CSI.VolumeHandle)
		}
	}
	return len(all) > limit
}
