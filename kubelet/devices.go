package kubelet

import (
	"context"
	"errors"
	"path/filepath"
	"slices"
	"time"

	"google.golang.org/grpc"
	corev1 "k8s.io/api/core/v1"
	cri "k8s.io/cri-api/pkg/apis/runtime/v1"
	registration "k8s.io/kubelet/pkg/apis/pluginregistration/v1"
	podresources "k8s.io/kubelet/pkg/apis/podresources/v1"

	"github.com/xebec-io/xebec/internal/component"
	"github.com/xebec-io/xebec/internal/wellknown/kubeletdir"
	"github.com/xebec-io/xebec/kubelet/internal/deviceplugin"
	"github.com/xebec-io/xebec/kubelet/internal/dra"
	"github.com/xebec-io/xebec/kubelet/internal/plugins"
)

// loadDevices restores what device plugins and DRA drivers have given to the pods.
func (k *Kubelet) loadDevices() (err error) {
	k.devices, err = deviceplugin.New(deviceplugin.Config{
		Dir: filepath.Join(k.RootDir, kubeletdir.DevicePlugins), PodsDir: k.podsDir(), Logger: k.Logger,
		Changed: func() {
			k.node.Refresh()
			k.pods.wakeAll() // their statuses show the health of their devices
		},
	})
	if err != nil {
		return err
	}
	k.claims, err = dra.New(dra.Config{
		Client: k.Client, NodeName: k.NodeName, PodsDir: k.podsDir(), WipeDelay: 30 * time.Second,
		HealthChanged: k.pods.wakeAll, Logger: k.Logger,
	})
	return err
}

// servePlugins serves the sockets for plugins and monitoring agents. A socket that fails is logged
// and does not stop the kubelet, because most pods need none of them.
func (k *Kubelet) servePlugins(ctx context.Context) error {
	var g component.Group
	serve := func(name string, run func(dir string) error) {
		g.Go(func() error {
			if err := run(filepath.Join(k.RootDir, name)); err != nil {
				k.Logger.Error("kubelet: a plugin interface is unavailable", "interface", name, "err", err)
			}
			return nil
		})
	}
	serve(kubeletdir.DevicePlugins, func(string) error { return k.devices.Run(ctx) })
	serve(kubeletdir.PluginRegistry, func(dir string) error {
		handlers := map[string]plugins.Handler{
			registration.DevicePlugin: k.devices.Register, registration.DRAPlugin: k.claims.Register, registration.CSIPlugin: k.drivers.Register,
		}
		return plugins.Watch(ctx, dir, handlers, k.Logger)
	})
	serve(kubeletdir.PodResources, func(dir string) error {
		return plugins.Serve(ctx, filepath.Join(dir, "kubelet.sock"), func(s *grpc.Server) {
			podresources.RegisterPodResourcesListerServer(s, podResources{kubelet: k})
		})
	})
	k.claims.Run(ctx)
	return g.Wait()
}

// addDevices adds a container's devices to its configuration. The container's own variables and
// mounts take precedence over those of plugins.
func (k *Kubelet) addDevices(ctx context.Context, pod *corev1.Pod, spec *corev1.Container, c *cri.ContainerConfig) error {
	responses, err := k.devices.Assign(ctx, pod, spec, dra.ExtendedResources(pod))
	if err != nil {
		return err
	}
	if err := k.claims.Resume(ctx, pod); err != nil {
		return err
	}
	var cdi []string
	for _, r := range responses {
		for name, value := range r.Envs {
			if !slices.ContainsFunc(c.Envs, func(e *cri.KeyValue) bool { return e.Key == name }) {
				c.Envs = append(c.Envs, &cri.KeyValue{Key: name, Value: []byte(value)})
			}
		}
		for _, m := range r.Mounts {
			if !slices.ContainsFunc(c.Mounts, func(other *cri.Mount) bool { return other.ContainerPath == m.ContainerPath }) {
				c.Mounts = append(c.Mounts, &cri.Mount{ContainerPath: m.ContainerPath, HostPath: m.HostPath, Readonly: m.ReadOnly})
			}
		}
		for _, d := range r.Devices {
			c.Devices = append(c.Devices, &cri.Device{ContainerPath: d.ContainerPath, HostPath: d.HostPath, Permissions: d.Permissions})
		}
		for name, value := range r.Annotations {
			if _, own := c.Annotations[name]; !own {
				c.Annotations[name] = value
			}
		}
		for _, d := range r.CdiDevices {
			cdi = append(cdi, d.Name)
		}
	}
	for _, claim := range k.claims.Of(pod, spec) {
		for _, d := range claim.Devices {
			cdi = append(cdi, d.CDI...)
		}
	}
	for i, name := range cdi {
		if !slices.Contains(cdi[:i], name) {
			c.CDIDevices = append(c.CDIDevices, &cri.CDIDevice{Name: name})
		}
	}
	return nil
}

// resumeClaims restores a damaged checkpoint early, since it holds up the release of other pods'
// claims. A failure does not stop the sync: addDevices tries again before a container starts.
func (w *worker) resumeClaims(ctx context.Context, pod *corev1.Pod) {
	if err := w.kubelet.claims.Resume(ctx, pod); err != nil && ctx.Err() == nil {
		w.log.Warn("restoring the pod's resource claims failed, will retry", "err", err)
	}
}

// setDeviceHealth fills in allocatedResourcesStatus. A pod whose devices have been released keeps
// their last health, which may explain why it failed.
func (k *Kubelet) setDeviceHealth(pod *corev1.Pod, status *corev1.PodStatus) {
	for i := range status.ContainerStatuses {
		s := &status.ContainerStatuses[i]
		s.AllocatedResourcesStatus = slices.Concat(k.devices.Health(pod.UID, s.Name), k.claims.Health(pod, containerSpec(pod, s.Name)))
		last := slices.IndexFunc(pod.Status.ContainerStatuses, func(old corev1.ContainerStatus) bool { return old.Name == s.Name })
		if len(s.AllocatedResourcesStatus) == 0 && last >= 0 {
			s.AllocatedResourcesStatus = pod.Status.ContainerStatuses[last].AllocatedResourcesStatus
		}
	}
}

// releaseDevices is called when the pod's containers have stopped.
func (w *worker) releaseDevices(ctx context.Context, pod *corev1.Pod) error {
	err := w.kubelet.claims.Unprepare(ctx, pod)
	if err != nil && ctx.Err() == nil {
		w.event(pod, nil, corev1.EventTypeWarning, "FailedUnprepareDynamicResources", err.Error())
	}
	return errors.Join(err, w.kubelet.devices.Release(w.uid), w.kubelet.cpus.Release(w.uid))
}
