package stats

import (
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	summary "k8s.io/kubelet/pkg/apis/stats/v1alpha1"

	"github.com/xebec-io/xebec/internal/linux/cgroup"
)

// Summary returns the snapshot in the form of upstream's Summary API.
func (s *Snapshot) Summary(nodeName string) *summary.Summary {
	now, boot := metav1.NewTime(s.Time), metav1.NewTime(s.Boot)
	out := &summary.Summary{Pods: []summary.PodStats{}, Node: summary.NodeStats{
		NodeName: nodeName, StartTime: boot, CPU: s.cpu("/", s.Node), Memory: s.memory(s.Node, s.Host.Memory),
		Network: s.network(s.Network), Fs: s.fs(s.NodeFS, Disk{Bytes: s.NodeFS.Used, Inodes: s.NodeFS.Inodes - s.NodeFS.FreeInodes}),
		Rlimit: &summary.RlimitStats{Time: now, MaxPID: &s.Host.PIDs, NumOfRunningProcesses: &s.Host.UsedPIDs},
		SystemContainers: []summary.ContainerStats{
			{Name: summary.SystemContainerPods, StartTime: boot, CPU: s.cpu(s.PodsCgroup, s.AllPods), Memory: s.memory(s.AllPods, s.PodsMemory)},
		},
	}}
	if images := s.fs(s.ImageFS, s.Images); images != nil {
		out.Node.Runtime = &summary.RuntimeStats{ImageFs: images, ContainerFs: images}
	}
	for i := range s.Pods {
		p := &s.Pods[i]
		pod := summary.PodStats{
			PodRef:    summary.PodReference{Name: p.Object.Name, Namespace: p.Object.Namespace, UID: string(p.Object.UID)},
			StartTime: metav1.NewTime(p.started()), CPU: s.cpu(p.Cgroup, p.Usage), Memory: s.memory(p.Usage, p.MemoryLimit),
			Network: s.network(p.Network), EphemeralStorage: s.fs(s.NodeFS, p.EphemeralStorage()),
			ProcessStats: &summary.ProcessStats{ProcessCount: unsigned(p.PIDs)},
			Containers:   []summary.ContainerStats{},
		}
		for _, c := range p.Containers {
			pod.Containers = append(pod.Containers, summary.ContainerStats{
				Name: c.Name, StartTime: metav1.NewTime(c.Created), CPU: s.cpu(c.Cgroup, c.Usage), Memory: s.memory(c.Usage, c.Limits.MemoryLimitInBytes),
				Rootfs: s.fs(s.ImageFS, c.Rootfs), Logs: s.fs(s.NodeFS, c.Logs),
			})
		}
		for _, v := range p.Volumes {
			if fs := s.fs(v.FileSystem, v.Disk); fs != nil {
				pod.VolumeStats = append(pod.VolumeStats, summary.VolumeStats{Name: v.Name, FsStats: *fs})
			}
		}
		pod.VolumeStats = append(pod.VolumeStats, s.Persistent[p.Object.UID]...)
		out.Pods = append(out.Pods, pod)
	}
	return out
}

func unsigned(n int64) *uint64 { return new(uint64(max(n, 0))) }

func (s *Snapshot) cpu(path string, u cgroup.Usage) *summary.CPUStats {
	return &summary.CPUStats{Time: metav1.NewTime(s.Time), UsageNanoCores: unsigned(int64(s.cores[path] * 1e9)), UsageCoreNanoSeconds: unsigned(u.CPU.Nanoseconds())}
}

func (s *Snapshot) memory(u cgroup.Usage, limit int64) *summary.MemoryStats {
	m := &summary.MemoryStats{
		Time: metav1.NewTime(s.Time), UsageBytes: unsigned(u.Memory), WorkingSetBytes: unsigned(u.WorkingSet), RSSBytes: unsigned(u.RSS),
	}
	if u.PageFaults > 0 {
		m.PageFaults, m.MajorPageFaults = unsigned(u.PageFaults), unsigned(u.MajorPageFaults)
	}
	if limit > 0 {
		m.AvailableBytes = unsigned(limit - u.WorkingSet)
	}
	return m
}

// fs returns nil for a file system that was not measured.
func (s *Snapshot) fs(fs FileSystem, used Disk) *summary.FsStats {
	if fs.Capacity == 0 {
		return nil
	}
	return &summary.FsStats{
		Time: metav1.NewTime(s.Time), CapacityBytes: unsigned(fs.Capacity), AvailableBytes: unsigned(fs.Available), UsedBytes: unsigned(used.Bytes),
		Inodes: unsigned(fs.Inodes), InodesFree: unsigned(fs.FreeInodes), InodesUsed: unsigned(used.Inodes),
	}
}

func (s *Snapshot) network(list []Interface) *summary.NetworkStats {
	if len(list) == 0 {
		return nil
	}
	n := &summary.NetworkStats{Time: metav1.NewTime(s.Time)}
	for _, i := range list {
		n.Interfaces = append(n.Interfaces, summary.InterfaceStats{
			Name: i.Name, RxBytes: unsigned(i.Receive.Bytes), RxErrors: unsigned(i.Receive.Errors),
			TxBytes: unsigned(i.Transmit.Bytes), TxErrors: unsigned(i.Transmit.Errors),
		})
	}
	// The default interface is the first Ethernet one: eth0, eno1, ens3 and so on.
	n.InterfaceStats = n.Interfaces[max(slices.IndexFunc(list, func(i Interface) bool { return strings.HasPrefix(i.Name, "e") }), 0)]
	return n
}
