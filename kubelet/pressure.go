package kubelet

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	cri "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/xebec-io/xebec/internal/component"
	"github.com/xebec-io/xebec/internal/release"
	"github.com/xebec-io/xebec/kubelet/internal/eviction"
	"github.com/xebec-io/xebec/kubelet/internal/imagegc"
	"github.com/xebec-io/xebec/kubelet/internal/stats"
	"github.com/xebec-io/xebec/kubelet/plan"
)

// evictionGrace is the grace period of an evicted pod. The value matches upstream's.
const evictionGrace = time.Second

// protect runs eviction and image garbage collection until ctx is done.
func (k *Kubelet) protect(ctx context.Context) error {
	images := &imagegc.Collector{Config: imagegc.Config{
		HighPercent: k.Policy.ImageGCHighPercent, LowPercent: k.Policy.ImageGCLowPercent,
		Runtime: k.runtime, Images: k.runtime.images, FileSystem: k.stats.ImageFileSystem, Needed: k.neededImages, Logger: k.Logger,
	}}
	c := eviction.Config{
		Thresholds: k.thresholds, Pressure: &k.pressure, Changed: k.node.Refresh, Logger: k.Logger,
		Observe: k.observeNode, Pods: k.ledger.Pods, Measure: k.stats.Pods, Claims: k.persistent.ClaimsOnDisk, Evict: k.evict,
		FreeDisk: func(ctx context.Context) error {
			terminated := slices.DeleteFunc(k.pods.list().Items, func(p corev1.Pod) bool { return !ended(p.Status.Phase) })
			return errors.Join(k.removeExited(ctx, terminated...), images.RemoveUnused(ctx))
		},
	}
	g, ctx := component.WithContext(ctx)
	g.Go(func() error { return eviction.WatchNode(ctx, c) })
	g.Go(func() error { return eviction.WatchPods(ctx, c) })
	g.Go(func() error { return images.Run(ctx) })
	return g.Wait()
}

// observeNode measures the eviction signals. It returns those that it could measure in any case.
func (k *Kubelet) observeNode(ctx context.Context) (eviction.Node, error) {
	host, hostErr := stats.ReadHost()
	root, rootErr := stats.ReadFileSystem(k.RootDir)
	images, imagesErr := k.stats.ImageFileSystem(ctx)
	node := eviction.Node{SharedDisk: root.Device == images.Device, Observations: []eviction.Observation{
		{Signal: eviction.Memory, Available: host.AvailableMemory, Capacity: host.Memory},
		{Signal: eviction.NodeFS, Available: root.Available, Capacity: root.Capacity},
		{Signal: eviction.ImageFS, Available: images.Available, Capacity: images.Capacity},
		{Signal: eviction.NodeInodes, Available: root.FreeInodes, Capacity: root.Inodes},
		{Signal: eviction.ImageInodes, Available: images.FreeInodes, Capacity: images.Inodes},
		{Signal: eviction.PIDs, Available: host.PIDs - host.UsedPIDs, Capacity: host.PIDs},
	}}
	if len(k.Reserved) > 0 {
		// The pods can reach their common limits while the host still has room.
		if u, err := k.cgroups.Tree.Usage(k.cgroups.Root()); err == nil { // It exists once a pod has run.
			limits := k.cgroups.Node
			node.Observations = append(node.Observations,
				eviction.Observation{Signal: eviction.Memory, Available: limits.Memory - u.WorkingSet, Capacity: limits.Memory},
				eviction.Observation{Signal: eviction.PIDs, Available: limits.PIDs - u.PIDs, Capacity: limits.PIDs})
		}
	}
	return node, errors.Join(hostErr, rootErr, imagesErr)
}

// evict fails a pod and waits until it has stopped.
func (k *Kubelet) evict(ctx context.Context, e eviction.Eviction) {
	log := k.Logger.With("pod", e.Pod.Namespace+"/"+e.Pod.Name)
	log.Warn("evicting pod", "reason", e.Message)
	k.metrics.evictions.WithLabelValues(string(e.Signal)).Inc()
	k.events.Event(e.Pod, corev1.EventTypeWarning, "Evicted", e.Message)
	// A pod that exceeds its own limit is at fault, so that is no disruption.
	v := plan.Verdict{Reason: "Evicted", Message: e.Message, Disruption: e.Signal != eviction.OwnLimit}
	stopped := k.pods.fail(e.Pod.UID, v, evictionGrace)
	awaitStopped(ctx, evictionGrace, stopped)
	select {
	case <-stopped:
	default:
		return // Its final status still needs the containers.
	}
	if e.Signal != eviction.Memory && e.Signal != eviction.PIDs {
		if err := k.removeExited(ctx, *e.Pod); err != nil && ctx.Err() == nil {
			log.Warn("removing the evicted pod's containers failed", "err", err)
		}
	}
}

// removeExited removes the containers of terminated pods, with their writable layers and logs.
func (k *Kubelet) removeExited(ctx context.Context, pods ...corev1.Pod) error {
	list, err := k.runtime.ListContainers(ctx, &cri.ListContainersRequest{Filter: &cri.ContainerFilter{
		State: &cri.ContainerStateValue{State: cri.ContainerState_CONTAINER_EXITED},
	}})
	if err != nil {
		return fmt.Errorf("list containers: %w", err)
	}
	for _, c := range list.Containers {
		if slices.ContainsFunc(pods, func(p corev1.Pod) bool { return string(p.UID) == c.Labels[labelPodUID] }) {
			err = errors.Join(err, k.runtime.remove(ctx, c.Id))
		}
	}
	k.pruneUnreadLogs(0) // or their space would not be free
	return err
}

// neededImages returns the images of the pods on the node, and Xebec's own, which a runtime other
// than containerd does not know to be pinned.
func (k *Kubelet) neededImages() []string {
	names := []string{release.Image(), release.PauseImage()}
	for _, pod := range k.ledger.Pods() {
		for _, c := range slices.Concat(pod.Spec.InitContainers, pod.Spec.Containers) {
			names = append(names, c.Image)
		}
		for _, v := range pod.Spec.Volumes {
			if v.Image != nil {
				names = append(names, v.Image.Reference)
			}
		}
	}
	return names
}
