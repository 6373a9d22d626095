package eviction

import (
	"cmp"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	resourcehelper "k8s.io/component-helpers/resource"

	"github.com/xebec-io/xebec/kubelet/internal/qos"
	"github.com/xebec-io/xebec/kubelet/internal/stats"
)

// usage returns how much of a signal's resource a pod uses, and how much it has requested.
// sharedDisk says that the kubelet and the runtime use the same file system.
func usage(signal Signal, p *stats.Pod, sharedDisk bool) (used, requested int64) {
	requests := qos.Requests(p.Object)
	var disk stats.Disk
	switch {
	case signal == Memory:
		return p.WorkingSet, requests.Memory().Value()
	case signal == PIDs:
		return p.PIDs, 0
	case sharedDisk:
		disk = p.EphemeralStorage()
	case signal == NodeFS || signal == NodeInodes:
		disk = p.NodeDisk()
	default:
		disk = p.ImageDisk()
	}
	if signal == NodeInodes || signal == ImageInodes {
		return disk.Inodes, 0
	}
	return disk.Bytes, requests.StorageEphemeral().Value()
}

// rank returns the pods in upstream's order of eviction: those that use more than they requested,
// then those of lower priority, then those that exceed their request by more. Critical pods are
// left out.
func rank(signal Signal, pods []stats.Pod, sharedDisk bool) []stats.Pod {
	pods = slices.DeleteFunc(slices.Clone(pods), func(p stats.Pod) bool { return qos.Critical(p.Object) })
	excess := map[*corev1.Pod]int64{}
	for i := range pods {
		used, requested := usage(signal, &pods[i], sharedDisk)
		excess[pods[i].Object] = used - requested
	}
	slices.SortStableFunc(pods, func(a, b stats.Pod) int {
		x, y := excess[a.Object], excess[b.Object]
		if x > 0 != (y > 0) && signal != PIDs {
			return cmp.Compare(y, x)
		}
		return cmp.Or(cmp.Compare(qos.Priority(a.Object), qos.Priority(b.Object)), cmp.Compare(y, x))
	})
	return pods
}

// hasStorageLimit reports whether overLimit can ever find fault with the pod.
func hasStorageLimit(pod *corev1.Pod) bool {
	limits := resourcehelper.PodLimits(pod, resourcehelper.PodResourcesOptions{})
	return !limits.StorageEphemeral().IsZero() ||
		slices.ContainsFunc(pod.Spec.Volumes, func(v corev1.Volume) bool { return v.EmptyDir != nil && v.EmptyDir.SizeLimit != nil })
}

// overLimit returns upstream's message if the pod exceeds a storage limit of its own, or else "".
func overLimit(p *stats.Pod) string {
	spec := &p.Object.Spec
	for _, v := range spec.Volumes {
		i := slices.IndexFunc(p.Volumes, func(measured stats.Volume) bool { return measured.Name == v.Name })
		if i < 0 || v.EmptyDir == nil {
			continue
		}
		// A tmpfs or hugetlbfs enforces its size by itself.
		if limit := v.EmptyDir.SizeLimit; limit != nil && limit.Sign() > 0 && p.Volumes[i].OnDisk && p.Volumes[i].Bytes > limit.Value() {
			return fmt.Sprintf("Usage of EmptyDir volume %q exceeds the limit %q. ", v.Name, limit)
		}
	}
	limits := resourcehelper.PodLimits(p.Object, resourcehelper.PodResourcesOptions{})
	if limit := limits.StorageEphemeral(); !limit.IsZero() && p.EphemeralStorage().Bytes > limit.Value() {
		return fmt.Sprintf("Pod ephemeral local storage usage exceeds the total limit of containers %s. ", limit)
	}
	for _, c := range slices.Concat(spec.InitContainers, spec.Containers) {
		i := slices.IndexFunc(p.Containers, func(measured stats.Container) bool { return measured.Name == c.Name })
		if limit := c.Resources.Limits.StorageEphemeral(); i >= 0 && !limit.IsZero() && p.Containers[i].Rootfs.Add(p.Containers[i].Logs).Bytes > limit.Value() {
			return fmt.Sprintf("Container %s exceeded its local ephemeral storage limit %q. ", c.Name, limit)
		}
	}
	return ""
}
