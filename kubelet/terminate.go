package kubelet

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	cri "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/xebec-io/xebec/internal/cgroup"
	"github.com/xebec-io/xebec/internal/component"
	"github.com/xebec-io/xebec/internal/mount"
	"github.com/xebec-io/xebec/kubelet/plan"
	"github.com/xebec-io/xebec/kubelet/probe"
)

// minGracePeriod is the time that a container gets to exit even if its preStop hook used up the
// grace period. The value matches upstream's.
const minGracePeriod = 2 * time.Second

// end terminates a deleted pod. It removes the containers, network, volumes and logs, and finally
// the API object. It is safe to retry after an error or an interruption.
func (w *worker) end(ctx context.Context, pod *corev1.Pod, removed bool, o *plan.Observed) error {
	k := w.kubelet
	if err := w.release(ctx, pod, o); err != nil {
		return err
	}
	if !removed && !ended(pod.Status.Phase) {
		o, err := w.observe(ctx)
		if err != nil {
			return err
		}
		o.Stopping = true
		w.publisher.publish(plan.Status(w.publisher.withStatus(pod), o, time.Now()))
		if err := w.publisher.write(ctx); err != nil {
			return err
		}
	}

	sandboxes, err := k.runtime.sandboxes(ctx, w.uid)
	if err != nil {
		return err
	}
	for _, s := range sandboxes {
		if _, err := k.runtime.RemovePodSandbox(ctx, &cri.RemovePodSandboxRequest{PodSandboxId: s.Id}); err != nil {
			return fmt.Errorf("remove sandbox: %w", err)
		}
	}
	if err := w.removeFiles(); err != nil {
		return fmt.Errorf("remove the pod's files: %w", err)
	}
	if removed {
		return nil
	}
	err = k.Client.CoreV1().Pods(pod.Namespace).Delete(ctx, pod.Name, metav1.DeleteOptions{
		GracePeriodSeconds: new(int64),
		Preconditions:      &metav1.Preconditions{UID: &pod.UID},
	})
	if err != nil && !apierrors.IsNotFound(err) && !apierrors.IsConflict(err) {
		return fmt.Errorf("remove the pod from the API: %w", err)
	}
	return nil
}

// release stops a pod for good and removes its volumes. Exited containers and their logs are kept.
func (w *worker) release(ctx context.Context, pod *corev1.Pod, o *plan.Observed) error {
	if err := w.quiet(ctx, pod, o); err != nil {
		return err
	}
	if err := errors.Join(mount.RemoveAll(filepath.Join(w.kubelet.podDir(w.uid), "subpaths")), w.volumes.Remove()); err != nil {
		return fmt.Errorf("remove the pod's volumes: %w", err)
	}
	select {
	case <-w.stopped:
	default:
		close(w.stopped)
	}
	return nil
}

func (w *worker) removeFiles() error {
	k := w.kubelet
	if err := mount.RemoveAll(k.podDir(w.uid)); err != nil {
		return err
	}
	// An orphan's name may be unknown, so match the log directory by UID.
	logs, err := filepath.Glob(filepath.Join(k.LogDir, "*_"+string(w.uid)))
	if err != nil {
		return err
	}
	for _, dir := range logs {
		if err := os.RemoveAll(dir); err != nil {
			return err
		}
	}
	if group := k.podCgroup(w.uid); group != k.CgroupParent {
		return cgroup.Remove(group)
	}
	return nil
}

// quiet stops all containers of the pod, then its sandboxes, which tears down the network. Exited
// containers are kept for their statuses and logs.
func (w *worker) quiet(ctx context.Context, pod *corev1.Pod, o *plan.Observed) error {
	w.stopProbes()
	deadline := time.Now().Add(w.gracePeriod(pod))
	running := map[string]string{}
	for i := range o.Containers {
		if c := &o.Containers[i]; c.State == plan.Running {
			running[c.Name] = c.ID
		}
	}
	// Sidecars stop after the other containers, in reverse start order.
	var sidecars []string
	for i := range pod.Spec.InitContainers {
		if c := &pod.Spec.InitContainers[i]; plan.IsSidecar(c) {
			sidecars = append(sidecars, c.Name)
		}
	}
	g, gctx := component.WithContext(ctx)
	for name, id := range running {
		if !slices.Contains(sidecars, name) {
			g.Go(func() error { return w.stopContainer(gctx, pod, id, name, "", time.Until(deadline)) })
		}
	}
	if err := g.Wait(); err != nil {
		return err
	}
	for _, name := range slices.Backward(sidecars) {
		if id, ok := running[name]; ok {
			if err := w.stopContainer(ctx, pod, id, name, "", time.Until(deadline)); err != nil {
				return err
			}
		}
	}

	sandboxes, err := w.kubelet.runtime.sandboxes(ctx, w.uid)
	if err != nil {
		return err
	}
	for _, s := range sandboxes {
		if s.State != cri.PodSandboxState_SANDBOX_READY {
			continue
		}
		if _, err := w.kubelet.runtime.StopPodSandbox(ctx, &cri.StopPodSandboxRequest{PodSandboxId: s.Id}); err != nil {
			return fmt.Errorf("stop sandbox: %w", err)
		}
	}
	return nil
}

// stopContainer runs the preStop hook and stops the container, killing it after the grace period.
func (w *worker) stopContainer(ctx context.Context, pod *corev1.Pod, id, name, message string, grace time.Duration) error {
	spec := containerSpec(pod, name)
	if message == "" {
		message = "Stopping container " + name
	} else {
		message = fmt.Sprintf("Container %s is ended: %s", name, message)
	}
	start := time.Now()
	if spec != nil && grace > 0 && w.firstStop(id) {
		w.event(pod, spec, corev1.EventTypeNormal, "Killing", message)
		if spec.Lifecycle != nil && spec.Lifecycle.PreStop != nil {
			hook, cancel := context.WithTimeout(ctx, grace)
			err := probe.Hook(hook, spec.Lifecycle.PreStop, w.target(pod, spec, id))
			cancel()
			if err != nil && ctx.Err() == nil {
				w.event(pod, spec, corev1.EventTypeWarning, "FailedPreStopHook", "PreStopHook failed: "+err.Error())
			}
		}
		grace = max(grace-time.Since(start), minGracePeriod)
	}
	// The runtime takes whole seconds; zero means to kill at once.
	seconds := int64((max(grace, 0) + time.Second - 1) / time.Second)
	if _, err := w.kubelet.runtime.StopContainer(ctx, &cri.StopContainerRequest{ContainerId: id, Timeout: seconds}); err != nil {
		return fmt.Errorf("stop container %s: %w", name, err)
	}
	return nil
}

// firstStop reports whether this is the first attempt to stop the container, so that its preStop
// hook runs only once.
func (w *worker) firstStop(id string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	first := !w.hooked[id]
	w.hooked[id] = true
	return first
}

func containerSpec(pod *corev1.Pod, name string) *corev1.Container {
	for _, list := range [][]corev1.Container{pod.Spec.InitContainers, pod.Spec.Containers} {
		for i := range list {
			if list[i].Name == name {
				return &list[i]
			}
		}
	}
	for i := range pod.Spec.EphemeralContainers {
		if e := &pod.Spec.EphemeralContainers[i]; e.Name == name {
			return plan.Ephemeral(e)
		}
	}
	return nil
}

// remove removes an ended container and its log.
func (r *runtime) remove(ctx context.Context, id string) error {
	status, err := r.ContainerStatus(ctx, &cri.ContainerStatusRequest{ContainerId: id})
	if err != nil {
		return err
	}
	if _, err := r.RemoveContainer(ctx, &cri.RemoveContainerRequest{ContainerId: id}); err != nil {
		return fmt.Errorf("remove container %s: %w", id, err)
	}
	var errs []error
	path := status.Status.LogPath
	rotated, err := filepath.Glob(path + ".*")
	errs = append(errs, err)
	for _, file := range append(rotated, path) {
		if err := os.Remove(file); err != nil && !errors.Is(err, os.ErrNotExist) {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}
