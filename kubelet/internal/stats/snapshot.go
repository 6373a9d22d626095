package stats

import (
	"context"
	"errors"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	cri "k8s.io/cri-api/pkg/apis/runtime/v1"
	summary "k8s.io/kubelet/pkg/apis/stats/v1alpha1"

	"github.com/xebec-io/xebec/internal/linux/cgroup"
)

// Snapshot is a measurement of the whole node. The disk figures are zero unless they were asked for.
type Snapshot struct {
	Time, Boot time.Time
	Host       Host
	Node       cgroup.Usage // of the host, in the terms of a cgroup
	AllPods    cgroup.Usage
	PodsCgroup string
	PodsMemory int64 // the limit for all pods together
	Network    []Interface
	Pods       []Pod

	NodeFS, ImageFS FileSystem
	Images          Disk
	Persistent      map[types.UID][]summary.VolumeStats

	// cores has the recent CPU usage of each cgroup, in cores; "/" is the host.
	cores map[string]float64
}

// Cache shares snapshots among clients, so that they cannot make the node measure more than once at
// a time or more often than every maxAge.
type Cache struct {
	Collector *Collector
	Pods      func() []*corev1.Pod

	withDisk, withoutDisk cached
}

type cached struct {
	mu   sync.Mutex // held during a measurement
	last *Snapshot
}

// Snapshots with disk figures are kept longer, because they walk the pods' directories.
const (
	maxAge     = time.Second
	maxDiskAge = 10 * time.Second
)

// Snapshot returns a recent snapshot, which the caller must not modify.
func (c *Cache) Snapshot(ctx context.Context, disk bool) (*Snapshot, error) {
	slot, age := &c.withoutDisk, maxAge
	if disk {
		slot, age = &c.withDisk, maxDiskAge
	}
	slot.mu.Lock()
	defer slot.mu.Unlock()
	if slot.last == nil || time.Since(slot.last.Time) >= age {
		s, err := c.Collector.snapshot(ctx, c.Pods(), disk)
		if err != nil {
			return nil, err
		}
		s.setCores(slot.last)
		slot.last = s
	}
	return slot.last, nil
}

func (c *Collector) snapshot(ctx context.Context, pods []*corev1.Pod, disk bool) (*Snapshot, error) {
	s := &Snapshot{Time: time.Now(), PodsCgroup: c.Cgroups.Root(), PodsMemory: c.Cgroups.Node.Memory, Network: interfaces("self")}
	var errs [6]error
	s.Host, errs[0] = ReadHost()
	h := s.Host
	s.Node = cgroup.Usage{Memory: h.Memory - h.FreeMemory, WorkingSet: h.Memory - h.AvailableMemory, RSS: h.AnonymousMemory, PIDs: h.UsedPIDs}
	s.Node.CPU, s.Boot, errs[1] = hostCPU()
	s.AllPods, _ = c.Cgroups.Tree.Usage(s.PodsCgroup) // The cgroup is created for the first pod.
	s.Pods, errs[2] = c.Pods(ctx, pods, disk)
	if disk {
		if c.Persistent != nil {
			s.Persistent = c.Persistent(ctx)
		}
		s.NodeFS, errs[3] = ReadFileSystem(c.RootDir)
		s.ImageFS, errs[4] = c.ImageFileSystem(ctx)
		var info *cri.ImageFsInfoResponse
		info, errs[5] = c.Images.ImageFsInfo(ctx, &cri.ImageFsInfoRequest{})
		for _, fs := range info.GetImageFilesystems() {
			s.Images = s.Images.Add(layerUsage(fs))
		}
	}
	return s, errors.Join(errs[:]...)
}

type cpuSample struct {
	used  time.Duration
	start time.Time
}

func (s *Snapshot) cpuSamples() map[string]cpuSample {
	samples := map[string]cpuSample{"/": {s.Node.CPU, s.Boot}, s.PodsCgroup: {s.AllPods.CPU, s.Boot}}
	for i := range s.Pods {
		p := &s.Pods[i]
		samples[p.Cgroup] = cpuSample{p.CPU, p.started()}
		for _, c := range p.Containers {
			samples[c.Cgroup] = cpuSample{c.CPU, c.Created}
		}
	}
	return samples
}

// setCores computes each cgroup's CPU usage since the previous snapshot, or else since its start.
func (s *Snapshot) setCores(previous *Snapshot) {
	var before map[string]cpuSample
	if previous != nil {
		before = previous.cpuSamples()
	}
	s.cores = map[string]float64{}
	for path, now := range s.cpuSamples() {
		if old, ok := before[path]; ok && old.used <= now.used {
			now = cpuSample{now.used - old.used, previous.Time}
		}
		s.cores[path] = now.used.Seconds() / max(s.Time.Sub(now.start), time.Second).Seconds()
	}
}

func (p *Pod) started() time.Time {
	if t := p.Object.Status.StartTime; t != nil {
		return t.Time
	}
	return p.Object.CreationTimestamp.Time
}
