package kubelet

import (
	"path/filepath"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	cri "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/xebec-io/xebec/kubelet/plan"
)

// setSandboxResources sets the cgroup and the resources of a pod's sandbox.
func (k *Kubelet) setSandboxResources(c *cri.LinuxPodSandboxConfig, pod *corev1.Pod) {
	c.CgroupParent = k.podCgroup(pod.UID)
}

// podCgroup returns the parent cgroup of the pod's containers. With the systemd driver all pods
// share one slice, because nothing would stop per-pod slices.
func (k *Kubelet) podCgroup(uid types.UID) string {
	if strings.HasSuffix(k.CgroupParent, ".slice") {
		return k.CgroupParent
	}
	return filepath.Join(k.CgroupParent, "pod"+string(uid))
}

const (
	cpuPeriod    = 100_000 // microseconds
	minCPUQuota  = 1000
	minCPUShares = 2
)

// resources converts a container's requests and limits to cgroup settings.
func (k *Kubelet) resources(pod *corev1.Pod, spec *corev1.Container) *cri.LinuxContainerResources {
	r := &cri.LinuxContainerResources{CpuPeriod: cpuPeriod}
	cpu, limited := spec.Resources.Limits[corev1.ResourceCPU]
	if limited && !cpu.IsZero() {
		r.CpuQuota = max(cpu.MilliValue()*cpuPeriod/1000, minCPUQuota)
	}
	request, ok := spec.Resources.Requests[corev1.ResourceCPU]
	if !ok {
		request = cpu
	}
	r.CpuShares = max(request.MilliValue()*1024/1000, minCPUShares)
	if memory, ok := spec.Resources.Limits[corev1.ResourceMemory]; ok {
		r.MemoryLimitInBytes = memory.Value()
	}
	r.OomScoreAdj = k.oomScore(pod, spec)
	return r
}

// oomScore returns the container's oom_score_adj. The OOM killer picks BestEffort pods first, then
// Burstable containers with small memory requests, and Guaranteed pods last.
func (k *Kubelet) oomScore(pod *corev1.Pod, spec *corev1.Container) int64 {
	switch plan.QOSClass(pod) {
	case corev1.PodQOSGuaranteed:
		return -997
	case corev1.PodQOSBestEffort:
		return 1000
	}
	total := k.node.allocatable()[corev1.ResourceMemory]
	request := spec.Resources.Requests[corev1.ResourceMemory]
	if total.IsZero() {
		return 999
	}
	return min(max(1000-1000*request.Value()/total.Value(), 3), 999)
}
