//go:build scheduler

package scheduler

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/rand"
	"k8s.io/apimachinery/pkg/util/wait"
	volumes "k8s.io/component-helpers/storage/volume"
)

const csiDriver = "disks.example.com"

// The storage classes. Both wait for the first consumer.
const static, dynamic = "static", "dynamic"

// storage is the claims of a probe, and the volumes that exist for them. Each attempt creates its
// own copies, since a binding cannot be undone.
type storage struct {
	Claims  []*corev1.PersistentVolumeClaim
	Volumes []*corev1.PersistentVolume
}

func size(gibibytes int) corev1.ResourceList {
	return corev1.ResourceList{corev1.ResourceStorage: resource.MustParse(fmt.Sprint(gibibytes, "Gi"))}
}

func newClaim(name, class string, gibibytes int, mode corev1.PersistentVolumeAccessMode) *corev1.PersistentVolumeClaim {
	return &corev1.PersistentVolumeClaim{ObjectMeta: metav1.ObjectMeta{Name: name}, Spec: corev1.PersistentVolumeClaimSpec{
		StorageClassName: &class, AccessModes: []corev1.PersistentVolumeAccessMode{mode}, Resources: corev1.VolumeResourceRequirements{Requests: size(gibibytes)},
	}}
}

// volumeFor returns a volume that suits a claim.
func volumeFor(claim *corev1.PersistentVolumeClaim, name string) *corev1.PersistentVolume {
	return &corev1.PersistentVolume{ObjectMeta: metav1.ObjectMeta{Name: name}, Spec: corev1.PersistentVolumeSpec{
		StorageClassName: *claim.Spec.StorageClassName, AccessModes: claim.Spec.AccessModes, Capacity: claim.Spec.Resources.Requests,
		PersistentVolumeSource: corev1.PersistentVolumeSource{CSI: &corev1.CSIPersistentVolumeSource{Driver: csiDriver, VolumeHandle: name}},
	}}
}

func mount(pod *corev1.Pod, claim string) {
	pod.Spec.Volumes = append(pod.Spec.Volumes, corev1.Volume{
		Name: fmt.Sprint("v", len(pod.Spec.Volumes)), VolumeSource: corev1.VolumeSource{PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: claim}},
	})
}

func (g generator) volumeAffinity(nodes []string) *corev1.VolumeNodeAffinity {
	requirement := corev1.NodeSelectorRequirement{Key: corev1.LabelHostname, Operator: corev1.NodeSelectorOpIn, Values: []string{pick(g, nodes...)}}
	switch g.IntN(4) {
	case 0:
		return nil
	case 1, 2:
		requirement.Key, requirement.Values = corev1.LabelTopologyZone, []string{pick(g, "a", "b", "c")}
	}
	return &corev1.VolumeNodeAffinity{Required: &corev1.NodeSelector{NodeSelectorTerms: []corev1.NodeSelectorTerm{{MatchExpressions: []corev1.NodeSelectorRequirement{requirement}}}}}
}

// storage returns one or two claims: bound ones, and ones that wait for the binder or the scheduler.
// All volumes differ in size, which leaves no tie between them.
func (g generator) storage(nodes []string) (s storage) {
	for i := range 1 + g.IntN(2) {
		claim := newClaim(fmt.Sprint("claim-", i), pick(g, "", "", static, dynamic), 1+g.IntN(4), corev1.ReadWriteOnce)
		s.Claims = append(s.Claims, claim)
		add := func() *corev1.PersistentVolume {
			volume := volumeFor(claim, fmt.Sprint("volume-", len(s.Volumes)))
			volume.Spec.NodeAffinity, volume.Spec.Capacity = g.volumeAffinity(nodes), size(2+len(s.Volumes))
			s.Volumes = append(s.Volumes, volume)
			return volume
		}
		switch class := *claim.Spec.StorageClassName; {
		case class != "":
			for range g.IntN(map[string]int{static: 5, dynamic: 2}[class]) {
				if volume := add(); g.oneIn(6) {
					volume.Spec.VolumeMode = new(corev1.PersistentVolumeBlock)
				}
			}
		case g.oneIn(10):
			claim.Spec.VolumeName = "missing"
		default:
			volume := add()
			claim.Spec.VolumeName, claim.Spec.Resources.Requests = volume.Name, size(1)
			if g.oneIn(2) {
				volume.Labels = map[string]string{pick(g, corev1.LabelTopologyZone, corev1.LabelFailureDomainBetaZone): pick(g, "a", "b", "a__c")}
			}
		}
	}
	return s
}

func (c *cluster) addStorageClasses(g generator) {
	api := c.StorageV1()
	c.must(api.CSIDrivers().Create(c.ctx, &storagev1.CSIDriver{ObjectMeta: metav1.ObjectMeta{Name: csiDriver}, Spec: storagev1.CSIDriverSpec{
		StorageCapacity: new(!g.oneIn(3)), PreventPodSchedulingIfMissing: new(g.oneIn(2)),
	}}, create))
	class := &storagev1.StorageClass{ObjectMeta: metav1.ObjectMeta{Name: static}, Provisioner: volumes.NotSupportedProvisioner, VolumeBindingMode: new(storagev1.VolumeBindingWaitForFirstConsumer)}
	c.must(api.StorageClasses().Create(c.ctx, class, create))
	class.Name, class.Provisioner = dynamic, csiDriver
	if g.oneIn(2) {
		class.AllowedTopologies = []corev1.TopologySelectorTerm{{MatchLabelExpressions: []corev1.TopologySelectorLabelRequirement{{Key: corev1.LabelTopologyZone, Values: []string{"a", "b"}}}}}
	}
	c.must(api.StorageClasses().Create(c.ctx, class, create))
}

// addDriver installs the driver on most nodes, some of which have a volume that is still attached.
func (c *cluster) addDriver(g generator, node string) {
	if g.oneIn(6) {
		return
	}
	api, meta := c.StorageV1(), metav1.ObjectMeta{Name: node}
	c.must(api.CSINodes().Create(c.ctx, &storagev1.CSINode{ObjectMeta: meta, Spec: storagev1.CSINodeSpec{Drivers: []storagev1.CSINodeDriver{{
		Name: csiDriver, NodeID: node, Allocatable: &storagev1.VolumeNodeResources{Count: pick(g, nil, new(int32(1)), new(int32(2)), new(int32(3)))},
	}}}}, create))
	capacity := &storagev1.CSIStorageCapacity{
		ObjectMeta: meta, StorageClassName: dynamic, Capacity: new(g.quantity("1Gi", "3Gi", "10Gi")),
		NodeTopology: &metav1.LabelSelector{MatchLabels: map[string]string{corev1.LabelHostname: node}},
	}
	if g.oneIn(4) {
		capacity.MaximumVolumeSize = new(g.quantity("2Gi"))
	}
	c.must(api.CSIStorageCapacities("default").Create(c.ctx, capacity, create))
	if g.oneIn(4) {
		c.must(c.CoreV1().PersistentVolumes().Create(c.ctx, volumeFor(newClaim("", "attached", 1, corev1.ReadWriteOnce), node), create))
		c.must(api.VolumeAttachments().Create(c.ctx, &storagev1.VolumeAttachment{ObjectMeta: meta, Spec: storagev1.VolumeAttachmentSpec{
			Attacher: csiDriver, NodeName: node, Source: storagev1.VolumeAttachmentSource{PersistentVolumeName: &node},
		}}, create))
	}
}

// addOwnClaim gives a bound pod a claim, which probes may want too.
func (c *cluster) addOwnClaim(g generator, pod *corev1.Pod) {
	claim := newClaim("data", "", 1, pick(g, corev1.ReadWriteOnce, corev1.ReadWriteOncePod))
	claim.Spec.VolumeName = "data"
	c.provide(pod, storage{[]*corev1.PersistentVolumeClaim{claim}, []*corev1.PersistentVolume{volumeFor(claim, "data")}})
}

// share mounts the claim of a bound pod in the same namespace, if there is one.
func (c *cluster) share(g generator, pod *corev1.Pod) {
	name := pick(g, slices.Sorted(maps.Keys(c.bound))...)
	if other := c.bound[name]; other.Namespace == pod.Namespace && len(other.Spec.Volumes) > 0 {
		mount(pod, other.Spec.Volumes[0].PersistentVolumeClaim.ClaimName)
	}
}

// provide creates copies of s under new names, mounts the claims in pod, and waits for the binder.
func (c *cluster) provide(pod *corev1.Pod, s storage) (made storage) {
	suffix, claims, pvs := "-"+rand.String(8), c.CoreV1().PersistentVolumeClaims(pod.Namespace), c.CoreV1().PersistentVolumes()
	for _, volume := range s.Volumes {
		volume = volume.DeepCopy()
		volume.Name += suffix
		volume.Spec.CSI.VolumeHandle = volume.Name
		c.must(pvs.Create(c.ctx, volume, create))
		made.Volumes = append(made.Volumes, volume)
	}
	for _, claim := range s.Claims {
		claim = claim.DeepCopy()
		if claim.Name += suffix; claim.Spec.VolumeName != "" {
			claim.Spec.VolumeName += suffix
		}
		claim, err := claims.Create(c.ctx, claim, create)
		c.must(claim, err)
		made.Claims = append(made.Claims, claim)
		mount(pod, claim.Name)
	}
	for _, volume := range made.Volumes {
		c.must(nil, wait.PollUntilContextTimeout(c.ctx, 10*time.Millisecond, 2*time.Minute, true, func(context.Context) (bool, error) {
			for _, claim := range made.Claims {
				if claim.Spec.VolumeName == volume.Name {
					live, err := claims.Get(c.ctx, claim.Name, metav1.GetOptions{})
					return live.Status.Phase == corev1.ClaimBound, err
				}
			}
			live, err := pvs.Get(c.ctx, volume.Name, metav1.GetOptions{})
			return live.Status.Phase == corev1.VolumeAvailable, err
		}))
	}
	return made
}

// provision does the work of a provisioner for those claims of s that a scheduler has chosen a node for.
func (c *cluster) provision(s *storage) {
	for _, made := range s.Claims {
		claim, err := c.CoreV1().PersistentVolumeClaims(made.Namespace).Get(c.ctx, made.Name, metav1.GetOptions{})
		c.must(claim, err)
		if claim.Spec.VolumeName != "" || claim.Annotations[volumes.AnnSelectedNode] == "" {
			continue
		}
		volume := volumeFor(claim, claim.Name)
		volume.Spec.ClaimRef = &corev1.ObjectReference{Namespace: claim.Namespace, Name: claim.Name, UID: claim.UID}
		if _, err := c.CoreV1().PersistentVolumes().Create(c.ctx, volume, create); !apierrors.IsAlreadyExists(err) {
			c.must(nil, err)
			s.Volumes = append(s.Volumes, volume)
		}
	}
}

func (c *cluster) discard(s *storage) {
	for _, claim := range s.Claims {
		api := c.CoreV1().PersistentVolumeClaims(claim.Namespace)
		c.must(api.Patch(c.ctx, claim.Name, types.MergePatchType, []byte(noFinalizers), metav1.PatchOptions{}))
		c.must(nil, api.Delete(c.ctx, claim.Name, metav1.DeleteOptions{}))
	}
	for _, volume := range s.Volumes {
		api := c.CoreV1().PersistentVolumes()
		c.must(api.Patch(c.ctx, volume.Name, types.MergePatchType, []byte(noFinalizers), metav1.PatchOptions{}))
		c.must(nil, api.Delete(c.ctx, volume.Name, metav1.DeleteOptions{}))
	}
}
