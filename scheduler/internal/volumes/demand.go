package volumes

import (
	"cmp"
	"slices"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/apimachinery/pkg/labels"
	helpers "k8s.io/component-helpers/storage/volume"
)

// The reasons for which VolumeBinding rejects a node, in the wording of Kubernetes.
const (
	wrongAffinity = "node(s) didn't match PersistentVolume's node affinity"
	noVolume      = "node(s) didn't find available persistent volumes to bind"
	noSpace       = "node(s) did not have enough free storage"
	lostVolume    = "node(s) unavailable due to one or more pvc(s) bound to non-existent pv(s)"
)

// demand is what the claims of one pod need from a node. It is a value: its methods read no cache.
type demand struct {
	bound   []*corev1.PersistentVolume // of the bound claims; nil for one that does not exist
	unbound []options                  // the smallest claim first
}

// options are the ways in which a claim that waits for its first consumer can get a volume.
type options struct {
	claim        *corev1.PersistentVolumeClaim
	class        *storagev1.StorageClass
	selectedNode string                     // if provisioning has begun
	volumes      []*corev1.PersistentVolume // that exist already
	limited      bool                       // the driver publishes its capacity, so only pools can provision
	pools        []pool                     // that are large enough
}

// pool is a CSIStorageCapacity.
type pool struct {
	nodes labels.Selector
	free  *resource.Quantity // nil if the driver does not say
}

// choice is how a claim gets its volume on one node.
type choice struct {
	claim  *corev1.PersistentVolumeClaim
	volume *corev1.PersistentVolume // nil if one is to be provisioned
	free   *resource.Quantity       // in the pool that provisions it, if that is known
}

// on returns a choice for each unbound claim, or the reasons why the pod cannot run on node.
func (d *demand) on(node *corev1.Node) (choices []choice, reasons []string) {
	for _, volume := range d.bound {
		if volume == nil {
			reasons = append(reasons, lostVolume)
			break
		}
		if helpers.CheckNodeAffinity(volume, node.Labels) != nil {
			reasons = append(reasons, wrongAffinity)
			break
		}
	}
	choices, reason := d.choose(node)
	if reason != "" {
		reasons = append(reasons, reason)
	}
	return choices, reasons
}

// choose prefers an existing volume to a new one.
func (d *demand) choose(node *corev1.Node) (choices []choice, reason string) {
	if slices.ContainsFunc(d.unbound, func(o options) bool { return o.selectedNode != "" && o.selectedNode != node.Name }) {
		return nil, noVolume
	}
	chosen := map[string]*corev1.PersistentVolume{}
	for _, o := range d.unbound {
		// Only an invalid selector, which validation rejects, causes an error.
		if volume, _ := helpers.FindMatchingVolume(o.claim, o.volumes, node, chosen, true, true); volume != nil {
			chosen[volume.Name] = volume
			choices = append(choices, choice{claim: o.claim, volume: volume})
			continue
		}
		if o.class.Provisioner == helpers.NotSupportedProvisioner || !allows(o.class.AllowedTopologies, node) {
			return nil, noVolume
		}
		c := choice{claim: o.claim}
		if o.limited {
			i := slices.IndexFunc(o.pools, func(p pool) bool { return p.nodes.Matches(labels.Set(node.Labels)) })
			if i < 0 {
				return nil, noSpace
			}
			c.free = o.pools[i].free
		}
		choices = append(choices, c)
	}
	return choices, ""
}

// allows reports whether a node is in one of the allowedTopologies of a class.
func allows(terms []corev1.TopologySelectorTerm, node *corev1.Node) bool {
	unmet := func(r corev1.TopologySelectorLabelRequirement) bool {
		value, ok := node.Labels[r.Key]
		return !ok || !slices.Contains(r.Values, value)
	}
	return len(terms) == 0 || slices.ContainsFunc(terms, func(term corev1.TopologySelectorTerm) bool {
		return len(term.MatchLabelExpressions) > 0 && !slices.ContainsFunc(term.MatchLabelExpressions, unmet)
	})
}

// holds reports whether a pool can provision a volume of the size of a claim.
func holds(c *storagev1.CSIStorageCapacity, claim *corev1.PersistentVolumeClaim) bool {
	limit := cmp.Or(c.MaximumVolumeSize, c.Capacity)
	return limit != nil && claim.Spec.Resources.Requests.Storage().Cmp(*limit) <= 0 // Cmp may modify its receiver.
}
