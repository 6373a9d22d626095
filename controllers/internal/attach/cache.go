package attach

import (
	"cmp"
	"errors"
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	"k8s.io/client-go/tools/cache"
	"k8s.io/component-helpers/storage/ephemeral"
	"k8s.io/utils/ptr"

	"github.com/xebec-io/xebec/controllers/reconcile"
	"github.com/xebec-io/xebec/internal/kube/consumers"
	"github.com/xebec-io/xebec/internal/kube/informer"
)

// byVolume indexes PersistentVolumes and nodes by the unique names of their volumes.
const byVolume = "csi-volume"

// caches are the informers that the controller reads.
type caches struct {
	pods, claims, volumes, nodes, drivers, attachments cache.SharedIndexInformer

	consumers consumers.Index
}

func newCaches(cfg reconcile.Config) (caches, error) {
	core, storage := cfg.Informers.Core().V1(), cfg.Informers.Storage().V1()
	c := caches{
		pods: core.Pods().Informer(), claims: core.PersistentVolumeClaims().Informer(),
		volumes: core.PersistentVolumes().Informer(), nodes: core.Nodes().Informer(),
		drivers: storage.CSIDrivers().Informer(), attachments: storage.VolumeAttachments().Informer(),
	}
	var err error
	c.consumers, err = consumers.NewIndex(c.pods)
	return c, errors.Join(
		err,
		informer.AddIndex(c.volumes, byVolume, func(pv *corev1.PersistentVolume) []string {
			if v, ok := volumeOf(pv); ok {
				return []string{string(v.uniqueName())}
			}
			return nil
		}),
		informer.AddIndex(c.nodes, byVolume, func(node *corev1.Node) (names []string) {
			for _, a := range node.Status.VolumesAttached {
				names = append(names, string(a.Name))
			}
			return names
		}),
	)
}

// watch queues the volumes that each change concerns.
func (c caches) watch(loop *reconcile.Loop[volume]) error {
	addVolume := func(pv *corev1.PersistentVolume) {
		if v, ok := volumeOf(pv); ok {
			loop.Add(v)
		}
	}
	addClaim := func(claim *corev1.PersistentVolumeClaim) {
		if claim != nil {
			addVolume(lookup[corev1.PersistentVolume](c.volumes, claim.Spec.VolumeName))
		}
	}
	return errors.Join(
		reconcile.Watch(loop, c.pods, func(old, new *corev1.Pod) {
			if needsVolumes(old) != needsVolumes(new) {
				p := cmp.Or(new, old)
				for _, name := range consumers.Claims(p) {
					addClaim(lookup[corev1.PersistentVolumeClaim](c.claims, p.Namespace+"/"+name))
				}
			}
		}),
		reconcile.Watch(loop, c.claims, func(old, new *corev1.PersistentVolumeClaim) { addClaim(cmp.Or(new, old)) }),
		reconcile.Watch(loop, c.volumes, func(old, new *corev1.PersistentVolume) { addVolume(cmp.Or(new, old)) }),
		reconcile.Watch(loop, c.attachments, func(old, new *storagev1.VolumeAttachment) {
			addVolume(lookup[corev1.PersistentVolume](c.volumes, ptr.Deref(cmp.Or(new, old).Spec.Source.PersistentVolumeName, "")))
		}),
		reconcile.Watch(loop, c.drivers, func(old, new *storagev1.CSIDriver) {
			for _, pv := range c.volumes.GetStore().List() {
				if v, ok := volumeOf(pv.(*corev1.PersistentVolume)); ok && v.driver == cmp.Or(new, old).Name {
					loop.Add(v)
				}
			}
		}),
		reconcile.Watch(loop, c.nodes, func(old, new *corev1.Node) {
			for _, name := range changedVolumes(old, new) {
				if v, ok := parseUniqueName(name); ok {
					loop.Add(v)
				}
			}
		}),
	)
}

// changedVolumes returns the volumes whose plan may differ between two versions of a node.
func changedVolumes(old, new *corev1.Node) (names []corev1.UniqueVolumeName) {
	type role struct{ attached, inUse bool }
	roles := func(node *corev1.Node) map[corev1.UniqueVolumeName]role {
		all := map[corev1.UniqueVolumeName]role{}
		if node != nil {
			for _, a := range node.Status.VolumesAttached {
				all[a.Name] = role{attached: true}
			}
			for _, name := range node.Status.VolumesInUse {
				all[name] = role{attached: all[name].attached, inUse: true}
			}
		}
		return all
	}
	before, after := roles(old), roles(new)
	healthChanged := ready(old) != ready(new) || outOfService(old) != outOfService(new)
	for _, all := range []map[corev1.UniqueVolumeName]role{before, after} {
		for name := range all {
			if healthChanged || before[name] != after[name] {
				names = append(names, name)
			}
		}
	}
	return names
}

// states returns the state of a volume on each node that needs it, has it, or reports it.
func (c caches) states(v volume) []state {
	byNode := map[string]*state{}
	on := func(node string) *state {
		if byNode[node] == nil {
			byNode[node] = &state{volume: v, nodeName: node, node: lookup[corev1.Node](c.nodes, node)}
		}
		return byNode[node]
	}
	// A driver without a CSIDriver object needs attachments.
	if driver := lookup[storagev1.CSIDriver](c.drivers, v.driver); driver == nil || ptr.Deref(driver.Spec.AttachRequired, true) {
		for _, pv := range informer.ByIndex[corev1.PersistentVolume](c.volumes.GetIndexer(), byVolume, string(v.uniqueName())) {
			for _, p := range c.users(pv) {
				s := on(p.Spec.NodeName)
				s.pods, s.source = append(s.pods, p), pv
			}
		}
	}
	for _, node := range informer.ByIndex[corev1.Node](c.nodes.GetIndexer(), byVolume, string(v.uniqueName())) {
		on(node.Name)
	}
	var attachments []*storagev1.VolumeAttachment
	for _, obj := range c.attachments.GetStore().List() {
		if a := obj.(*storagev1.VolumeAttachment); v.owns(a) {
			attachments = append(attachments, a)
			on(a.Spec.NodeName)
		}
	}
	var states []state
	for _, node := range slices.Sorted(maps.Keys(byNode)) {
		states = append(states, byNode[node].withAttachments(attachments))
	}
	return states
}

// withAttachments returns s with these as all attachments of its volume.
func (s state) withAttachments(all []*storagev1.VolumeAttachment) state {
	s.attachment, s.elsewhere = nil, nil
	for _, a := range all {
		if a.Spec.NodeName == s.nodeName {
			s.attachment = a
		} else {
			s.elsewhere = append(s.elsewhere, a)
		}
	}
	return s
}

// users returns the pods that need a PersistentVolume.
func (c caches) users(pv *corev1.PersistentVolume) []*corev1.Pod {
	ref := pv.Spec.ClaimRef
	if ref == nil {
		return nil
	}
	claim := lookup[corev1.PersistentVolumeClaim](c.claims, ref.Namespace+"/"+ref.Name)
	if claim == nil || claim.UID != ref.UID || claim.Spec.VolumeName != pv.Name || claim.Status.Phase != corev1.ClaimBound {
		return nil
	}
	return slices.DeleteFunc(c.consumers.Of(claim.Namespace, claim.Name), func(p *corev1.Pod) bool {
		byName := slices.ContainsFunc(p.Spec.Volumes, func(v corev1.Volume) bool {
			return v.PersistentVolumeClaim != nil && v.PersistentVolumeClaim.ClaimName == claim.Name
		})
		// The claim of an ephemeral volume counts only if it was made for this pod.
		return !needsVolumes(p) || !byName && ephemeral.VolumeIsForPod(p, claim) != nil
	})
}

func volumeOf(pv *corev1.PersistentVolume) (v volume, ok bool) {
	if pv == nil || pv.Spec.CSI == nil {
		return v, false
	}
	return volume{pv.Spec.CSI.Driver, pv.Spec.CSI.VolumeHandle}, true
}

// lookup returns an object from a cache, or nil.
func lookup[T any](i cache.SharedInformer, key string) *T {
	obj, _, _ := i.GetStore().GetByKey(key) // an informer's store never fails
	found, _ := obj.(*T)
	return found
}
