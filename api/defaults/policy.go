package defaults

import (
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	schedulingv1 "k8s.io/api/scheduling/v1"
	storagev1 "k8s.io/api/storage/v1"
)

// PriorityClass defaults preemptionPolicy to PreemptLowerPriority.
func PriorityClass(c *schedulingv1.PriorityClass) {
	setNew(&c.PreemptionPolicy, corev1.PreemptLowerPriority)
}

// ResourceQuota rounds the quantities of a quota.
func ResourceQuota(q *corev1.ResourceQuota) {
	for _, list := range []corev1.ResourceList{q.Spec.Hard, q.Status.Hard, q.Status.Used} {
		quantities(list)
	}
}

// LimitRange completes the defaults for containers: the default limit is the maximum, and the
// default request is the default limit, or else the minimum.
func LimitRange(r *corev1.LimitRange) {
	for i := range r.Spec.Limits {
		l := &r.Spec.Limits[i]
		for _, list := range []corev1.ResourceList{l.Max, l.Min, l.Default, l.DefaultRequest, l.MaxLimitRequestRatio} {
			quantities(list)
		}
		if l.Type != corev1.LimitTypeContainer {
			continue
		}
		complete(&l.Default, l.Max)
		complete(&l.DefaultRequest, l.Default)
		complete(&l.DefaultRequest, l.Min)
	}
}

func complete(list *corev1.ResourceList, from corev1.ResourceList) {
	if *list == nil {
		*list = corev1.ResourceList{}
	}
	for name, amount := range from {
		if _, ok := (*list)[name]; !ok {
			(*list)[name] = amount.DeepCopy()
		}
	}
}

// ReplicationController defaults the selector and the labels to the template's labels.
func ReplicationController(r *corev1.ReplicationController) {
	if t := r.Spec.Template; t != nil {
		if len(r.Spec.Selector) == 0 {
			r.Spec.Selector = t.Labels
		}
		if len(r.Labels) == 0 {
			r.Labels = t.Labels
		}
		PodTemplate(t)
	}
	setNew(&r.Spec.Replicas, 1)
}

// IngressClass defaults the scope of the parameters to Cluster.
func IngressClass(c *networkingv1.IngressClass) {
	if c.Spec.Parameters != nil {
		setNew(&c.Spec.Parameters.Scope, networkingv1.IngressClassParametersReferenceScopeCluster)
	}
}

// NetworkPolicy defaults policyTypes to Ingress, plus Egress if there are egress rules.
func NetworkPolicy(p *networkingv1.NetworkPolicy) {
	ports := func(list []networkingv1.NetworkPolicyPort) {
		for i := range list {
			setNew(&list[i].Protocol, corev1.ProtocolTCP)
		}
	}
	for _, rule := range p.Spec.Ingress {
		ports(rule.Ports)
	}
	for _, rule := range p.Spec.Egress {
		ports(rule.Ports)
	}
	if len(p.Spec.PolicyTypes) == 0 {
		p.Spec.PolicyTypes = []networkingv1.PolicyType{networkingv1.PolicyTypeIngress}
		if len(p.Spec.Egress) > 0 {
			p.Spec.PolicyTypes = append(p.Spec.PolicyTypes, networkingv1.PolicyTypeEgress)
		}
	}
}

// StorageClass defaults reclaimPolicy to Delete and volumeBindingMode to Immediate.
func StorageClass(c *storagev1.StorageClass) {
	setNew(&c.ReclaimPolicy, corev1.PersistentVolumeReclaimDelete)
	setNew(&c.VolumeBindingMode, storagev1.VolumeBindingImmediate)
}

// CSIDriver sets the defaults of a driver: it requires attach and supports persistent volumes.
func CSIDriver(d *storagev1.CSIDriver) {
	spec := &d.Spec
	setNew(&spec.AttachRequired, true)
	setNew(&spec.PodInfoOnMount, false)
	setNew(&spec.StorageCapacity, false)
	setNew(&spec.FSGroupPolicy, storagev1.ReadWriteOnceWithFSTypeFSGroupPolicy)
	if len(spec.VolumeLifecycleModes) == 0 {
		spec.VolumeLifecycleModes = []storagev1.VolumeLifecycleMode{storagev1.VolumeLifecyclePersistent}
	}
	setNew(&spec.RequiresRepublish, false)
	setNew(&spec.SELinuxMount, false)
	setNew(&spec.PreventPodSchedulingIfMissing, false)
}

// PersistentVolume sets the defaults of a volume. Its reclaim policy defaults to Retain.
func PersistentVolume(v *corev1.PersistentVolume) {
	set(&v.Status.Phase, corev1.VolumePending)
	set(&v.Spec.PersistentVolumeReclaimPolicy, corev1.PersistentVolumeReclaimRetain)
	setNew(&v.Spec.VolumeMode, corev1.PersistentVolumeFilesystem)
	quantities(v.Spec.Capacity)
	if v.Spec.HostPath != nil {
		setNew(&v.Spec.HostPath.Type, corev1.HostPathUnset)
	}
	if v.Spec.ISCSI != nil {
		set(&v.Spec.ISCSI.ISCSIInterface, "default")
	}
}

// PersistentVolumeClaim sets the defaults of a claim. Its volumeMode defaults to Filesystem.
func PersistentVolumeClaim(c *corev1.PersistentVolumeClaim) {
	set(&c.Status.Phase, corev1.ClaimPending)
	claim(&c.Spec)
	quantities(c.Status.Capacity)
}

func claim(spec *corev1.PersistentVolumeClaimSpec) {
	setNew(&spec.VolumeMode, corev1.PersistentVolumeFilesystem)
	quantities(spec.Resources.Limits)
	quantities(spec.Resources.Requests)
}
