package persistent

import (
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/component-helpers/storage/ephemeral"
	storagehelpers "k8s.io/component-helpers/storage/volume"
	"k8s.io/utils/ptr"

	"github.com/xebec-io/xebec/internal/linux/mount"
	"github.com/xebec-io/xebec/kubelet/internal/coverage"
)

const (
	annotationGroup = "pv.beta.kubernetes.io/gid"
	claimProtection = "kubernetes.io/pvc-protection"
)

// request is a volume that a pod's containers use.
type request struct {
	source          *corev1.Volume
	names           []string // several if they all refer to the claim
	claim           string
	readOnly        bool
	mounted, device bool // it occurs in volumeMounts, in volumeDevices
}

// requests returns a pod's volumes for this package. Like upstream, it leaves out unused ones.
func requests(pod *corev1.Pod) (list []*request) {
	containers := slices.Concat(pod.Spec.InitContainers, pod.Spec.Containers)
	for _, e := range pod.Spec.EphemeralContainers {
		containers = append(containers, corev1.Container(e.EphemeralContainerCommon))
	}
	for i := range pod.Spec.Volumes {
		v := &pod.Spec.Volumes[i]
		r := &request{source: v, names: []string{v.Name}}
		for _, c := range containers {
			r.mounted = r.mounted || slices.ContainsFunc(c.VolumeMounts, func(m corev1.VolumeMount) bool { return m.Name == v.Name })
			r.device = r.device || slices.ContainsFunc(c.VolumeDevices, func(d corev1.VolumeDevice) bool { return d.Name == v.Name })
		}
		if !Handles(v) || !r.mounted && !r.device {
			continue
		}
		if c := v.PersistentVolumeClaim; c != nil {
			r.claim, r.readOnly = c.ClaimName, c.ReadOnly
		} else if v.Ephemeral != nil {
			r.claim = ephemeral.VolumeClaimName(pod, v)
		}
		j := slices.IndexFunc(list, func(other *request) bool { return r.claim != "" && other.claim == r.claim })
		if j < 0 {
			list = append(list, r)
			continue
		}
		same := list[j]
		same.names, same.readOnly = append(same.names, v.Name), same.readOnly && r.readOnly
		same.mounted, same.device = same.mounted || r.mounted, same.device || r.device
		if v.Ephemeral != nil {
			same.source = v // so that the owner is checked
		}
	}
	return list
}

// resolve describes the volume behind a request. It also returns the claim, if there is one.
func (m *Manager) resolve(ctx context.Context, pod *corev1.Pod, r *request) (*volume, *corev1.PersistentVolumeClaim, error) {
	v := &volume{Pod: pod.UID, Namespace: pod.Namespace, Names: r.names, Claim: r.claim, Name: r.source.Name, ReadOnly: r.readOnly}
	if s := r.source.CSI; s != nil {
		v.ReadOnly = ptr.Deref(s.ReadOnly, false)
		v.Spec.CSI = &corev1.CSIPersistentVolumeSource{
			Driver: s.Driver, FSType: ptr.Deref(s.FSType, ""), VolumeAttributes: s.VolumeAttributes,
			VolumeHandle: fmt.Sprintf("csi-%x", sha256.Sum256([]byte(string(pod.UID)+v.Name))),
		}
		if s.NodePublishSecretRef != nil {
			v.Spec.CSI.NodePublishSecretRef = &corev1.SecretReference{Namespace: pod.Namespace, Name: s.NodePublishSecretRef.Name}
		}
		return v, nil, nil
	}
	if s := r.source.NFS; s != nil {
		v.Spec.NFS, v.ReadOnly = s, s.ReadOnly
		return v, nil, nil
	}

	var claim *corev1.PersistentVolumeClaim
	var pv *corev1.PersistentVolume
	// A pod can reach its node a moment before the claim's status or the node's labels do.
	err := m.await(ctx, m.cfg.Patience, func() (_ bool, err error) {
		if claim, pv, err = m.boundVolume(ctx, pod, r); err != nil {
			return true, err
		}
		if err := storagehelpers.CheckNodeAffinity(pv, m.cfg.Node().Labels); err != nil {
			return true, fmt.Errorf("MountVolume.NodeAffinity check failed: PersistentVolume %s cannot be used on this node: %w", pv.Name, err)
		}
		return false, nil
	})
	if err != nil {
		return nil, nil, err
	}
	if err := coverage.CheckVolume(pv); err != nil {
		return nil, nil, fmt.Errorf("PersistentVolume %s: %w", pv.Name, err)
	}
	v.Name, v.Spec, v.Size = pv.Name, pv.Spec, *claim.Status.Capacity.Storage()
	v.ReadOnly = v.ReadOnly || pv.Spec.NFS != nil && pv.Spec.NFS.ReadOnly
	if options, ok := pv.Annotations[corev1.MountOptionAnnotation]; ok && pv.Spec.CSI == nil {
		v.Spec.MountOptions = strings.Split(options, ",")
	}
	// The runtime overrides the flags of a container's mount, so the option alone has no effect.
	flags, _ := mount.ParseOptions(v.Spec.MountOptions)
	v.ReadOnly = v.ReadOnly || flags&unix.MS_RDONLY != 0
	if group, err := strconv.ParseUint(pv.Annotations[annotationGroup], 10, 31); err == nil {
		v.Group = new(int64(group))
	}
	switch {
	case v.block() && r.mounted:
		err = fmt.Errorf("volume %s has volumeMode Block, but is specified in volumeMounts", r.source.Name)
	case !v.block() && r.device:
		err = fmt.Errorf("volume %s has volumeMode Filesystem, but is specified in volumeDevices", r.source.Name)
	case v.block() && pv.Spec.CSI == nil && pv.Spec.Local == nil:
		err = fmt.Errorf("PersistentVolume %s has volumeMode Block, which needs the type csi or local", pv.Name)
	}
	return v, claim, err
}

// boundVolume returns the claim and its volume, if both agree on the binding.
func (m *Manager) boundVolume(ctx context.Context, pod *corev1.Pod, r *request) (*corev1.PersistentVolumeClaim, *corev1.PersistentVolume, error) {
	ctx, cancel := context.WithTimeout(ctx, apiTimeout)
	defer cancel()
	claim, err := m.cfg.Client.CoreV1().PersistentVolumeClaims(pod.Namespace).Get(ctx, r.claim, metav1.GetOptions{})
	if err != nil {
		return nil, nil, fmt.Errorf("get claim %s: %w", r.claim, err)
	}
	if r.source.Ephemeral != nil {
		if err := ephemeral.VolumeIsForPod(pod, claim); err != nil {
			return nil, nil, fmt.Errorf("%w: delete that claim, or rename the pod or its volume", err)
		}
	}
	if claim.DeletionTimestamp != nil && !slices.Contains(claim.Finalizers, claimProtection) {
		return nil, nil, fmt.Errorf("claim %s is being deleted", r.claim)
	}
	if claim.Status.Phase != corev1.ClaimBound || claim.Spec.VolumeName == "" {
		return nil, nil, fmt.Errorf("claim %s is not bound: its events say why", r.claim)
	}
	pv, err := m.cfg.Client.CoreV1().PersistentVolumes().Get(ctx, claim.Spec.VolumeName, metav1.GetOptions{})
	if err != nil {
		return nil, nil, fmt.Errorf("get the volume of claim %s: %w", r.claim, err)
	}
	if pv.Spec.ClaimRef == nil || pv.Spec.ClaimRef.UID != claim.UID {
		return nil, nil, fmt.Errorf("PersistentVolume %s is not bound to claim %s, which names it", pv.Name, r.claim)
	}
	return claim, pv, nil
}
