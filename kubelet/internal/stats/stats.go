// Package stats measures what a node, its pods and their containers use.
//
// A [Collector] reads cgroups, /proc and the pods' directories. It asks the runtime only for the
// running containers and the size of their writable layers. It measures on demand, so an idle node
// pays nothing for it.
package stats

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	cri "k8s.io/cri-api/pkg/apis/runtime/v1"
	summary "k8s.io/kubelet/pkg/apis/stats/v1alpha1"

	"github.com/xebec-io/xebec/internal/diskspace"
	"github.com/xebec-io/xebec/internal/linux/cgroup"
	"github.com/xebec-io/xebec/kubelet/internal/cgroups"
)

// Disk is the space that some files take.
type Disk = diskspace.Usage

const (
	labelPodUID = "io.kubernetes.pod.uid"

	// timeout bounds a measurement of pods. Directories that are too large for it count in part.
	timeout = time.Minute
)

// Pod is the usage of one pod. The disk figures are zero unless they were asked for.
type Pod struct {
	Object *corev1.Pod
	Cgroup string
	cgroup.Usage
	MemoryLimit int64 // 0 means none
	Network     []Interface
	Containers  []Container // those that run
	Volumes     []Volume    // those that the kubelet stores
	Logs        Disk
}

// Container is the usage of a running container.
type Container struct {
	Name, ID, Image string
	Created         time.Time
	Cgroup          string
	cgroup.Usage
	Limits       *cri.LinuxContainerResources
	Rootfs, Logs Disk
}

// Volume is the usage of a volume, and the state of the file system that it is on.
type Volume struct {
	Name string
	Disk
	FileSystem FileSystem
	OnDisk     bool // it counts as ephemeral storage, unlike a tmpfs
}

// NodeDisk returns what the pod takes of the kubelet's file system: volumes and logs.
func (p *Pod) NodeDisk() Disk {
	total := p.Logs
	for _, v := range p.Volumes {
		if v.OnDisk {
			total = total.Add(v.Disk)
		}
	}
	return total
}

// ImageDisk returns what the pod takes of the runtime's file system: its writable layers.
func (p *Pod) ImageDisk() (total Disk) {
	for _, c := range p.Containers {
		total = total.Add(c.Rootfs)
	}
	return total
}

// EphemeralStorage returns all local storage that the pod uses.
func (p *Pod) EphemeralStorage() Disk { return p.NodeDisk().Add(p.ImageDisk()) }

// Config configures a Collector.
type Config struct {
	Cgroups *cgroups.Manager
	Runtime cri.RuntimeServiceClient
	Images  cri.ImageServiceClient
	RootDir string
	// Dirs returns the directory with a pod's volumes, and the one with its logs.
	Dirs func(*corev1.Pod) (volumes, logs string)
	// Persistent, if set, returns the usage of the volumes that the kubelet does not store, by pod.
	Persistent func(context.Context) map[types.UID][]summary.VolumeStats
}

// Collector measures. It is safe for concurrent use.
type Collector struct {
	Config

	mu       sync.Mutex // guards imageDir
	imageDir string
}

// ImageFileSystem measures the file system on which the runtime stores images and writable layers.
func (c *Collector) ImageFileSystem(ctx context.Context) (FileSystem, error) {
	c.mu.Lock()
	dir := c.imageDir
	c.mu.Unlock()
	if dir == "" {
		// Eviction calls this, and must go on for the other signals if the runtime hangs.
		ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
		defer cancel()
		info, err := c.Images.ImageFsInfo(ctx, &cri.ImageFsInfoRequest{})
		if err != nil {
			return FileSystem{}, fmt.Errorf("ask the runtime for its image file system: %w", err)
		}
		for _, fs := range info.ImageFilesystems {
			dir = fs.GetFsId().GetMountpoint()
		}
		c.mu.Lock()
		c.imageDir = dir
		c.mu.Unlock()
	}
	return ReadFileSystem(dir)
}

// Pods measures the given pods, and also their disk usage if disk is set. It leaves out those that
// have no cgroup, because they have not started or have terminated.
func (c *Collector) Pods(ctx context.Context, pods []*corev1.Pod, disk bool) ([]Pod, error) {
	walking, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	list, err := c.Runtime.ListContainers(ctx, &cri.ListContainersRequest{Filter: &cri.ContainerFilter{
		State: &cri.ContainerStateValue{State: cri.ContainerState_CONTAINER_RUNNING},
	}})
	if err != nil {
		return nil, fmt.Errorf("list containers: %w", err)
	}
	running := map[string][]*cri.Container{}
	for _, container := range list.Containers {
		uid := container.Labels[labelPodUID]
		running[uid] = append(running[uid], container)
	}
	var measured []Pod
	for _, pod := range pods {
		p, ok := c.pod(pod, running[string(pod.UID)])
		if !ok {
			continue
		}
		if disk {
			if err := c.addLayers(ctx, &p); err != nil {
				return nil, err
			}
			c.addDirs(walking, &p)
		}
		measured = append(measured, p)
	}
	return measured, ctx.Err()
}

func (c *Collector) pod(pod *corev1.Pod, running []*cri.Container) (p Pod, ok bool) {
	tree := c.Cgroups.Tree
	p = Pod{Object: pod, Cgroup: c.Cgroups.Path(pod), MemoryLimit: c.Cgroups.PodLimits(pod).Memory}
	var err error
	if p.Usage, err = tree.Usage(p.Cgroup); err != nil {
		return p, false
	}
	for _, r := range running {
		container := Container{
			Name: r.Metadata.Name, ID: r.Id, Image: r.ImageRef, Created: time.Unix(0, r.CreatedAt),
			Cgroup: c.Cgroups.ContainerPath(pod, r.Id),
		}
		if container.Usage, err = tree.Usage(container.Cgroup); container.Cgroup == "" || err != nil {
			continue // It has just exited.
		}
		spec := &corev1.Container{} // Ephemeral containers have no resources.
		for _, specs := range [][]corev1.Container{pod.Spec.InitContainers, pod.Spec.Containers} {
			for i := range specs {
				if specs[i].Name == container.Name {
					spec, container.Image = &specs[i], specs[i].Image
				}
			}
		}
		container.Limits = c.Cgroups.Container(pod, spec)
		p.Containers = append(p.Containers, container)
		if p.Network == nil && !pod.Spec.HostNetwork {
			p.Network = interfaces(strconv.Itoa(tree.Process(container.Cgroup)))
		}
	}
	return p, true
}

// addLayers adds the sizes of the writable layers, which containerd measures every ten seconds.
func (c *Collector) addLayers(ctx context.Context, p *Pod) error {
	list, err := c.Runtime.ListContainerStats(ctx, &cri.ListContainerStatsRequest{Filter: &cri.ContainerStatsFilter{
		LabelSelector: map[string]string{labelPodUID: string(p.Object.UID)},
	}})
	if err != nil {
		return fmt.Errorf("read container statistics: %w", err)
	}
	for _, s := range list.Stats {
		for i := range p.Containers {
			if p.Containers[i].ID == s.GetAttributes().GetId() {
				p.Containers[i].Rootfs = layerUsage(s.WritableLayer)
			}
		}
	}
	return nil
}

func layerUsage(u *cri.FilesystemUsage) Disk {
	return Disk{Bytes: int64(u.GetUsedBytes().GetValue()), Inodes: int64(u.GetInodesUsed().GetValue())}
}

func (c *Collector) addDirs(ctx context.Context, p *Pod) {
	volumes, logs := c.Dirs(p.Object)
	p.Logs = diskspace.Measure(ctx, logs)
	for i := range p.Containers {
		p.Containers[i].Logs = diskspace.Measure(ctx, filepath.Join(logs, p.Containers[i].Name))
	}
	entries, _ := os.ReadDir(volumes) // A pod without volumes has no such directory.
	parent, _ := ReadFileSystem(volumes)
	for _, e := range entries {
		if strings.Contains(e.Name(), "~") {
			continue // It holds persistent volumes, which are no ephemeral storage and may hang.
		}
		dir := filepath.Join(volumes, e.Name())
		fs, err := ReadFileSystem(dir)
		if err != nil {
			continue // The pod is being removed.
		}
		v := Volume{Name: e.Name(), FileSystem: fs, OnDisk: fs.Device == parent.Device}
		if v.OnDisk {
			v.Disk = diskspace.Measure(ctx, dir)
		} else {
			v.Disk = Disk{Bytes: fs.Used, Inodes: fs.Inodes - fs.FreeInodes}
		}
		p.Volumes = append(p.Volumes, v)
	}
}
