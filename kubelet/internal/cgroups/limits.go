package cgroups

import (
	"maps"
	"slices"
	"strconv"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	resourcehelper "k8s.io/component-helpers/resource"
	cri "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/xebec-io/xebec/internal/linux/cgroup"
	"github.com/xebec-io/xebec/kubelet/internal/qos"
)

const (
	minQuota = 1000 // microseconds; the kernel's minimum
	// maxMilliCPU is beyond any host. It keeps the conversions from overflowing.
	maxMilliCPU = 100_000_000
)

// Shares converts a CPU request to cgroup shares.
func Shares(cpu *resource.Quantity) int64 {
	return min(max(milliCPU(cpu)*1024/1000, cgroup.MinShares), cgroup.MaxShares)
}

func quota(cpu *resource.Quantity) int64 {
	if cpu.IsZero() {
		return 0
	}
	return max(milliCPU(cpu)*cgroup.CPUPeriod/1000, minQuota)
}

func milliCPU(cpu *resource.Quantity) int64 {
	if cpu.CmpInt64(maxMilliCPU/1000) > 0 {
		return maxMilliCPU
	}
	return cpu.MilliValue()
}

// HugePageResource returns the resource name of a huge page size, such as hugepages-2Mi.
func HugePageResource(size int64) corev1.ResourceName {
	return corev1.ResourceName(corev1.ResourceHugePagesPrefix + resource.NewQuantity(size, resource.BinarySI).String())
}

// EnforcedLimits returns the pod's total limits. It has one for CPU or memory only if it sets it at
// pod level or for each of its containers.
func EnforcedLimits(pod *corev1.Pod, options resourcehelper.PodResourcesOptions) corev1.ResourceList {
	limits := resourcehelper.PodLimits(pod, options)
	for _, c := range slices.Concat(pod.Spec.InitContainers, pod.Spec.Containers) {
		for _, name := range []corev1.ResourceName{corev1.ResourceCPU, corev1.ResourceMemory} {
			if ContainerLimit(pod, &c, name).IsZero() {
				delete(limits, name)
			}
		}
	}
	return limits
}

// PodLimits returns the settings of a pod's cgroup, which include its overhead.
func (m *Manager) PodLimits(pod *corev1.Pod) cgroup.Limits {
	requests, limits := qos.Requests(pod), EnforcedLimits(pod, resourcehelper.PodResourcesOptions{})
	l := cgroup.Limits{
		CPUShares: Shares(requests.Cpu()), CPUQuota: quota(limits.Cpu()), Memory: limits.Memory().Value(),
		PIDs: m.PodPIDs, HugePages: map[int64]int64{},
	}
	if qos.Class(pod) == corev1.PodQOSBestEffort {
		l.CPUShares = cgroup.MinShares // even with overhead
	}
	if slices.ContainsFunc(slices.Concat(pod.Spec.InitContainers, pod.Spec.Containers), func(c corev1.Container) bool { return m.pinned(pod, &c) }) {
		l.CPUQuota = 0
	}
	for size := range m.Node.HugePages {
		l.HugePages[size] = requests.Name(HugePageResource(size), resource.BinarySI).Value()
	}
	return l
}

// pinned reports whether a container has exclusive CPUs. They are its limit, and a quota would only
// throttle it by accident, so as upstream neither it nor its pod has one.
func (m *Manager) pinned(pod *corev1.Pod, c *corev1.Container) bool {
	return m.StaticCPUs && qos.ExclusiveCPUs(pod, c) > 0
}

// ContainerLimit returns a container's own limit, or else that of its pod.
func ContainerLimit(pod *corev1.Pod, c *corev1.Container, name corev1.ResourceName) *resource.Quantity {
	limit := c.Resources.Limits[name]
	if limit.IsZero() && pod.Spec.Resources != nil {
		limit = pod.Spec.Resources.Limits[name]
	}
	return &limit
}

// Container returns a container's resources for the runtime.
func (m *Manager) Container(pod *corev1.Pod, c *corev1.Container) *cri.LinuxContainerResources {
	cpu := ContainerLimit(pod, c, corev1.ResourceCPU)
	request, ok := c.Resources.Requests[corev1.ResourceCPU]
	if !ok {
		request = *cpu
	}
	r := &cri.LinuxContainerResources{
		CpuShares: Shares(&request), CpuPeriod: cgroup.CPUPeriod, CpuQuota: quota(cpu),
		MemoryLimitInBytes: ContainerLimit(pod, c, corev1.ResourceMemory).Value(),
		OomScoreAdj:        qos.OOMScore(pod, c, m.Memory),
	}
	if m.pinned(pod, c) {
		r.CpuQuota = 0
	}
	for _, size := range slices.Sorted(maps.Keys(m.Node.HugePages)) {
		limit := ContainerLimit(pod, c, HugePageResource(size)).Value()
		r.HugepageLimits = append(r.HugepageLimits, &cri.HugepageLimit{PageSize: cgroup.PageSizeName(size), Limit: uint64(limit)})
	}
	if m.Tree.V2() {
		// Kill the whole container, so that it does not go on without some of its processes.
		r.Unified = map[string]string{"memory.oom.group": "1"}
		if m.LimitedSwap {
			r.Unified["memory.swap.max"] = strconv.FormatInt(m.swapLimit(pod, c), 10)
		}
	}
	return r
}

// Sandbox sets the cgroup and the resources of a pod's sandbox. Runtimes that run a virtual machine
// for each pod size it by them.
func (m *Manager) Sandbox(c *cri.LinuxPodSandboxConfig, pod *corev1.Pod) {
	c.CgroupParent = m.Path(pod)
	bare := *pod
	bare.Spec.Overhead = nil
	l := m.PodLimits(&bare)
	limits := EnforcedLimits(&bare, resourcehelper.PodResourcesOptions{})
	l.CPUQuota = quota(limits.Cpu()) // also with exclusive CPUs
	c.Resources = &cri.LinuxContainerResources{CpuShares: l.CPUShares, CpuPeriod: cgroup.CPUPeriod, CpuQuota: l.CPUQuota, MemoryLimitInBytes: l.Memory}
	if o := pod.Spec.Overhead; o != nil {
		c.Overhead = &cri.LinuxContainerResources{CpuShares: Shares(o.Cpu()), CpuPeriod: cgroup.CPUPeriod, CpuQuota: quota(o.Cpu()), MemoryLimitInBytes: o.Memory().Value()}
	}
}
