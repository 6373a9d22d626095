package kubelet

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	apiruntime "k8s.io/apimachinery/pkg/runtime"
	cri "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/xebec-io/xebec/internal/linux/mount"
	"github.com/xebec-io/xebec/kubelet/internal/csi"
	"github.com/xebec-io/xebec/kubelet/internal/persistent"
	"github.com/xebec-io/xebec/kubelet/plan"
)

// loadVolumes restores the persistent volumes that the pods have mounted.
func (k *Kubelet) loadVolumes() (err error) {
	k.drivers = csi.New(csi.Config{
		Client: k.Client, Node: k.node.Object, Changed: func() { k.persistent.Changed() }, StartupGrace: time.Minute, Logger: k.Logger,
	})
	k.persistent, err = persistent.New(persistent.Config{
		Client: k.Client, Drivers: k.drivers, RootDir: k.RootDir, PodsDir: k.podsDir(),
		Node: k.node.Object, ReportInUse: k.node.Refresh, Retry: k.pods.retry,
		Event: func(object apiruntime.Object, kind, reason, message string) {
			k.events.Event(object, kind, reason, message)
		},
		CallTimeout: 2 * time.Minute, Patience: 3 * time.Second, Logger: k.Logger,
	})
	if err == nil && k.Registerer != nil {
		k.Registerer.MustRegister(k.persistent.Collector())
	}
	return err
}

// nodeChanged passes on a change of the Node object that matters to volumes.
func (k *Kubelet) nodeChanged(old, node *corev1.Node) {
	metadata := old.UID != node.UID || !maps.Equal(old.Labels, node.Labels) || !maps.Equal(old.Annotations, node.Annotations)
	if metadata {
		k.drivers.Sync()
	}
	if metadata || !slices.Equal(old.Status.VolumesInUse, node.Status.VolumesInUse) || !slices.Equal(old.Status.VolumesAttached, node.Status.VolumesAttached) {
		k.persistent.Changed()
	}
}

// makeVolumes sets up all volumes of the pod. It reports each failure as an event.
func (w *worker) makeVolumes(ctx context.Context, pod *corev1.Pod) error {
	own := *pod
	own.Spec.Volumes = slices.DeleteFunc(slices.Clone(pod.Spec.Volumes), func(v corev1.Volume) bool { return persistent.Handles(&v) })
	if err := w.volumes.Make(&own, w.kubelet.node.allocatable(), w.sources(ctx)); err != nil {
		if ctx.Err() == nil {
			w.mountFailed(pod)(err)
		}
		return err
	}
	err := w.kubelet.persistent.SetUp(ctx, pod, w.mountFailed(pod))
	if errors.Is(err, persistent.ErrAttachLimit) {
		w.fail(plan.Verdict{Reason: "VolumeAttachmentLimitExceeded", Message: "Pod was rejected: " + err.Error()}, ownGracePeriod)
	}
	return err
}

func (w *worker) mountFailed(pod *corev1.Pod) func(error) {
	return func(err error) { w.event(pod, nil, corev1.EventTypeWarning, reasonMount, mountFailed+err.Error()) }
}

// addVolumeDevices adds a container's raw block volumes to its configuration.
func (k *Kubelet) addVolumeDevices(pod *corev1.Pod, spec *corev1.Container, c *cri.ContainerConfig) error {
	for _, d := range spec.VolumeDevices {
		v, err := podVolume(pod, d.Name)
		if err != nil {
			return err
		}
		m, err := k.persistent.Mount(pod.UID, v)
		if err != nil {
			return err
		}
		permissions := "mrw"
		if m.ReadOnly {
			permissions = "r"
		}
		c.Devices = append(c.Devices, &cri.Device{ContainerPath: d.DevicePath, HostPath: m.Path, Permissions: permissions})
	}
	return nil
}

func podVolume(pod *corev1.Pod, name string) (*corev1.Volume, error) {
	i := slices.IndexFunc(pod.Spec.Volumes, func(v corev1.Volume) bool { return v.Name == name })
	if i < 0 {
		return nil, fmt.Errorf("the pod has no volume %q", name)
	}
	return &pod.Spec.Volumes[i], nil
}

// unmountSubPaths removes the subPath mounts of a stopped pod, which keep its volumes busy.
func (w *worker) unmountSubPaths() error {
	return mount.RemoveAll(filepath.Join(w.kubelet.podDir(w.uid), "subpaths"))
}

// releaseVolumes unmounts the persistent volumes of a terminated pod. That may take long, so it
// comes after the pod's final status. If it fails, it returns when to try again.
func (w *worker) releaseVolumes(ctx context.Context, pod *corev1.Pod) (again time.Time, released bool) {
	if w.released {
		return again, true
	}
	if w.retryEarly.Swap(false) {
		w.release.Retry = time.Time{}
	}
	if time.Now().Before(w.release.Retry) {
		return w.release.Retry, false
	}
	err := w.kubelet.persistent.TearDown(ctx, w.uid)
	if w.released = err == nil; w.released || ctx.Err() != nil {
		return time.Now(), w.released
	}
	w.log.Warn("unmounting volumes failed, will retry", "err", err)
	w.event(pod, nil, corev1.EventTypeWarning, "FailedUnmount", "UnmountVolume.TearDown failed for "+err.Error())
	w.release.Delay = min(max(firstSetupRetry, 2*w.release.Delay), maxSetupRetry)
	w.release.Retry = time.Now().Add(w.release.Delay)
	return w.release.Retry, false
}
