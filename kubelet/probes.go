package kubelet

import (
	"context"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	corev1 "k8s.io/api/core/v1"
	cri "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/xebec-io/xebec/internal/kube/condition"
	"github.com/xebec-io/xebec/kubelet/plan"
	"github.com/xebec-io/xebec/kubelet/probe"
)

// watchHealth starts probing newly running containers and stops probing those that have exited. It
// adds the initial health of each new container to o. Once the pod is stopping, only readiness
// probes continue.
func (w *worker) watchHealth(ctx context.Context, pod *corev1.Pod, o *plan.Observed) {
	if o.Stopping && !w.readinessOnly {
		w.readinessOnly = true
		for id, stop := range w.probes {
			stop()
			delete(w.probes, id)
		}
	}
	running := map[string]bool{}
	for i := range o.Containers {
		c := &o.Containers[i]
		if c.State != plan.Running {
			continue
		}
		running[c.ID] = true
		spec := containerSpec(pod, c.Name)
		if w.probes[c.ID] != nil || spec == nil {
			continue
		}
		before, known := o.Health[c.ID]
		if !known {
			before = firstHealth(pod, spec, c)
		}
		w.setHealth(c.ID, before)
		o.Health[c.ID] = before

		watch, stop := context.WithCancel(ctx)
		w.probes[c.ID] = stop
		if w.readinessOnly {
			spec = spec.DeepCopy()
			spec.StartupProbe, spec.LivenessProbe = nil, nil
		}
		if w.readinessOnly && !before.Started || spec.StartupProbe == nil && spec.LivenessProbe == nil && spec.ReadinessProbe == nil {
			continue
		}
		target := w.target(pod, spec, c.ID)
		if pod.Spec.HostNetwork {
			target.IP = w.kubelet.node.HostIPs()[0]
		} else if o.Sandbox != nil && len(o.Sandbox.IPs) > 0 {
			target.IP = o.Sandbox.IPs[0]
		}
		w.spawn(watch, func() {
			probe.Watch(watch, target, c.Started, before, probe.Report{
				Result: w.kubelet.metrics.probeObserver(pod, c.Name),
				Health: func(h plan.Health) {
					w.setHealth(c.ID, h)
					w.wake()
				},
				Failure: func(message string) { w.event(pod, spec, corev1.EventTypeWarning, "Unhealthy", message) },
				Warning: func(message string) { w.event(pod, spec, corev1.EventTypeWarning, "ProbeWarning", message) },
			})
		})
	}
	for id := range w.probes {
		if !running[id] {
			w.stopProbe(id)
		}
	}
}

// firstHealth returns a container's health before its first probe result. A container that predates
// this kubelet keeps the state in the pod status, so that a kubelet restart does not remove healthy
// pods from their Services. As upstream, it must pass its readiness probe again if the pod was
// marked not ready meanwhile, because its container statuses may then be long out of date.
func firstHealth(pod *corev1.Pod, spec *corev1.Container, c *plan.Container) plan.Health {
	h := plan.Health{Started: spec.StartupProbe == nil}
	podReady := condition.PodReady(pod)
	for _, list := range [][]corev1.ContainerStatus{pod.Status.InitContainerStatuses, pod.Status.ContainerStatuses} {
		for i := range list {
			if s := &list[i]; s.ContainerID == "containerd://"+c.ID {
				h.Started = h.Started || s.Started != nil && *s.Started
				h.Ready = s.Ready && podReady
			}
		}
	}
	h.Ready = h.Started && (h.Ready || spec.ReadinessProbe == nil)
	return h
}

func (w *worker) setHealth(id string, h plan.Health) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.health[id] = h
}

func (w *worker) stopProbe(id string) {
	if stop := w.probes[id]; stop != nil {
		stop()
		delete(w.probes, id)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.health, id)
	delete(w.hooked, id)
}

func (w *worker) stopProbes() {
	for id := range w.probes {
		w.stopProbe(id)
	}
}

// target returns the probe.Target through which probes and hooks reach a container.
func (w *worker) target(pod *corev1.Pod, spec *corev1.Container, id string) probe.Target {
	return probe.Target{
		Container: spec,
		IP:        pod.Status.PodIP,
		Exec: func(ctx context.Context, command []string, timeout time.Duration) (int32, []byte, error) {
			response, err := w.kubelet.runtime.ExecSync(ctx, &cri.ExecSyncRequest{
				ContainerId: id, Cmd: command, Timeout: int64((timeout + time.Second - 1) / time.Second),
			})
			if status.Code(err) == codes.DeadlineExceeded {
				err = context.DeadlineExceeded
			}
			if err != nil {
				return 0, nil, err
			}
			return response.ExitCode, append(response.Stdout, response.Stderr...), nil
		},
	}
}
