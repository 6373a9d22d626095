package registry

//lint:file-ignore SA1019 Deprecated fields are named here to be dropped.

import (
	corev1 "k8s.io/api/core/v1"
	resourcev1 "k8s.io/api/resource/v1"
)

// dropDisabledFields clears the fields that Kubernetes 1.37 clears with its default feature gates:
// fields of alpha features that already exist in the types. If they were stored, they would take
// effect as soon as the feature is enabled.
func dropDisabledFields(spec *corev1.PodSpec) {
	spec.SchedulingGroup = nil
	spec.EvictionResponders = nil
	for i := range spec.Volumes {
		dropVolumeUsers(&spec.Volumes[i])
		if dir := spec.Volumes[i].EmptyDir; dir != nil {
			dir.Mode = nil
		}
	}
	for i := range spec.InitContainers {
		dropDisabledContainerFields(&spec.InitContainers[i])
	}
	for i := range spec.Containers {
		dropDisabledContainerFields(&spec.Containers[i])
	}
	for i := range spec.EphemeralContainers {
		dropDisabledContainerFields((*corev1.Container)(&spec.EphemeralContainers[i].EphemeralContainerCommon))
	}
}

// dropDisabledNodeFields is dropDisabledFields for nodes.
func dropDisabledNodeFields(node *corev1.Node) {
	node.Spec.ConfigSource = nil
	node.Spec.PodPreemptionPolicy = nil
}

func dropDisabledContainerFields(c *corev1.Container) {
	for i := range c.VolumeMounts {
		c.VolumeMounts[i].BindMountOptions = nil
	}
	for _, probe := range []*corev1.Probe{c.LivenessProbe, c.ReadinessProbe, c.StartupProbe} {
		if probe != nil && probe.HTTPGet != nil {
			probe.HTTPGet.Protocol = nil
		}
		if probe != nil && probe.GRPC != nil {
			probe.GRPC.Mode = nil
		}
	}
	if c.Lifecycle == nil {
		return
	}
	for _, hook := range []*corev1.LifecycleHandler{c.Lifecycle.PostStart, c.Lifecycle.PreStop} {
		if hook != nil && hook.HTTPGet != nil {
			hook.HTTPGet.Protocol = nil
		}
	}
	if c.Lifecycle.StopSignal != nil {
		c.Lifecycle.StopSignal = nil
		if *c.Lifecycle == (corev1.Lifecycle{}) {
			c.Lifecycle = nil
		}
	}
}

func dropVolumeUsers(v *corev1.Volume) {
	switch {
	case v.Secret != nil:
		v.Secret.DefaultUser = nil
		dropItemUsers(v.Secret.Items)
	case v.ConfigMap != nil:
		v.ConfigMap.DefaultUser = nil
		dropItemUsers(v.ConfigMap.Items)
	case v.DownwardAPI != nil:
		v.DownwardAPI.DefaultUser = nil
		dropFileUsers(v.DownwardAPI.Items)
	case v.Projected != nil:
		v.Projected.DefaultUser = nil
		for i := range v.Projected.Sources {
			switch source := &v.Projected.Sources[i]; {
			case source.Secret != nil:
				dropItemUsers(source.Secret.Items)
			case source.ConfigMap != nil:
				dropItemUsers(source.ConfigMap.Items)
			case source.DownwardAPI != nil:
				dropFileUsers(source.DownwardAPI.Items)
			case source.ServiceAccountToken != nil:
				source.ServiceAccountToken.User = nil
			case source.ClusterTrustBundle != nil:
				source.ClusterTrustBundle.User = nil
			case source.PodCertificate != nil:
				source.PodCertificate.User = nil
			}
		}
	}
}

func dropItemUsers(items []corev1.KeyToPath) {
	for i := range items {
		items[i].User = nil
	}
}

func dropFileUsers(files []corev1.DownwardAPIVolumeFile) {
	for i := range files {
		files[i].User = nil
	}
}

func dropDisabledClaimFields(spec *resourcev1.ResourceClaimSpec) {
	for _, r := range spec.Devices.Requests {
		if r.Exactly != nil {
			r.Exactly.DerivedAttributes = nil
		}
		for i := range r.FirstAvailable {
			r.FirstAvailable[i].DerivedAttributes = nil
		}
	}
}

func dropDisabledSliceFields(spec *resourcev1.ResourceSliceSpec) {
	spec.PartitionTypeAttribute, spec.SkipNodeOperations = nil, nil
	for i := range spec.Devices {
		d := &spec.Devices[i]
		d.NodeAllocatableResources = nil
		for j := range d.ConsumesCounters {
			d.ConsumesCounters[j].CompatibilityGroups = nil
		}
		for name, a := range d.Attributes {
			a.IntValues, a.BoolValues, a.StringValues, a.VersionValues = nil, nil, nil, nil
			d.Attributes[name] = a
		}
	}
}
