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

	"github.com/xebec-io/xebec/internal/component"
	"github.com/xebec-io/xebec/internal/kube/seconds"
	"github.com/xebec-io/xebec/internal/linux/mount"
	"github.com/xebec-io/xebec/internal/logdir"
	"github.com/xebec-io/xebec/kubelet/plan"
	"github.com/xebec-io/xebec/kubelet/probe"
)

// minGracePeriod is the time that a container gets to exit even if its preStop hook used up the
// grace period. The value matches upstream's.
const minGracePeriod = 2 * time.Second

// terminate stops a pod that has finished, failed or was deleted, and reports its final status. It
// is safe to retry after an error or an interruption. parent is the worker's context.
func (w *worker) terminate(ctx, parent context.Context, pod *corev1.Pod, o *plan.Observed) error {
	o.Stopping = true
	w.watchHealth(parent, pod, o)
	if err := w.whileReporting(parent, true, func() error { return w.quiet(ctx, pod, o) }); err != nil {
		return err
	}
	w.stopProbes()
	if w.stopRefresh != nil {
		w.stopRefresh()
	}
	w.objects.Close()
	if err := errors.Join(w.unmountSubPaths(), w.volumes.Remove()); err != nil {
		return fmt.Errorf("remove the pod's volumes: %w", err)
	}
	if err := w.releaseDevices(ctx, pod); err != nil {
		return err
	}
	w.releaseResources(ctx)
	o, err := w.observe(ctx)
	if err != nil {
		return err
	}
	// A terminal phase is final, regardless of which component set it.
	if !ended(pod.Status.Phase) {
		o.Stopping = true
		w.publisher.publish(w.status(w.publisher.withStatus(pod), o))
	}
	close(w.stopped)
	w.wake() // The next sync releases the persistent volumes, and cleans up a deleted pod.
	return nil
}

// terminated reports whether terminate has completed.
func (w *worker) terminated() bool {
	select {
	case <-w.stopped:
		return true
	default:
		return false
	}
}

// cleanUp removes what a deleted pod left after releaseVolumes: its containers, logs and files, and
// finally the API object. It is safe to retry.
func (w *worker) cleanUp(ctx context.Context, pod *corev1.Pod, removed bool) error {
	k := w.kubelet
	if !removed {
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
	if err := w.removeFiles(ctx); err != nil {
		return fmt.Errorf("remove the pod's files: %w", err)
	}
	if removed {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, apiTimeout)
	defer cancel()
	err = k.Client.CoreV1().Pods(pod.Namespace).Delete(ctx, pod.Name, metav1.DeleteOptions{
		GracePeriodSeconds: new(int64),
		Preconditions:      &metav1.Preconditions{UID: &pod.UID},
	})
	if err != nil && !apierrors.IsNotFound(err) && !apierrors.IsConflict(err) {
		return fmt.Errorf("remove the pod from the API: %w", err)
	}
	return nil
}

func (w *worker) removeFiles(ctx context.Context) error {
	k := w.kubelet
	if err := k.cgroups.Remove(ctx, w.uid); err != nil {
		// A runtime that was killed while it created a container leaves a process that it does not know.
		k.cgroups.Kill(w.uid)
		return err
	}
	if err := mount.RemoveAll(k.podDir(w.uid)); err != nil {
		return err
	}
	// An orphan's name may be unknown, so match the log directory by UID.
	logs, err := filepath.Glob(filepath.Join(k.LogDir, "*_"+string(w.uid)))
	if err != nil {
		return err
	}
	for _, dir := range logs {
		if err := logdir.RemovePod(dir); err != nil {
			return err
		}
	}
	return nil
}

// quiet stops all containers of the pod, then its sandboxes, which tears down the network. Exited
// containers are kept for their statuses and logs.
func (w *worker) quiet(ctx context.Context, pod *corev1.Pod, o *plan.Observed) error {
	var kills []plan.Kill
	for i := range o.Containers {
		if c := &o.Containers[i]; c.State == plan.Running || c.State == plan.Unknown {
			kills = append(kills, plan.Kill{ID: c.ID, Name: c.Name})
		}
	}
	if err := w.stopContainers(ctx, pod, kills); err != nil {
		return err
	}
	sandboxes, err := w.kubelet.runtime.sandboxes(ctx, w.uid)
	if err != nil {
		return err
	}
	// A sandbox that is not ready, as after a reboot, holds its IP address until it is stopped.
	for _, s := range sandboxes {
		if _, err := w.kubelet.runtime.StopPodSandbox(ctx, &cri.StopPodSandboxRequest{PodSandboxId: s.Id}); err != nil {
			return fmt.Errorf("stop sandbox: %w", err)
		}
	}
	return nil
}

// stopContainers stops containers in parallel, within one grace period. All preStop hooks start at
// once. A sidecar gets its signal only after the regular containers and all later sidecars have
// exited, or when the grace period is over.
func (w *worker) stopContainers(ctx context.Context, pod *corev1.Pod, kills []plan.Kill) error {
	exited := make([]chan struct{}, len(kills))
	for i := range exited {
		exited[i] = make(chan struct{})
	}
	g, ctx := component.WithContext(ctx)
	for i, kill := range kills {
		var after []chan struct{}
		for j, other := range kills {
			debugging := slices.ContainsFunc(pod.Spec.EphemeralContainers, func(e corev1.EphemeralContainer) bool { return e.Name == other.Name })
			if stopRank(pod, other.Name) < stopRank(pod, kill.Name) && !debugging {
				after = append(after, exited[j])
			}
		}
		g.Go(func() error {
			err := w.stopContainer(ctx, pod, kill, after)
			if err == nil {
				close(exited[i])
			}
			return err
		})
	}
	return g.Wait()
}

// stopRank orders containers for termination: 0 for all but sidecars, then the last sidecar first.
func stopRank(pod *corev1.Pod, name string) int {
	for i := range pod.Spec.InitContainers {
		if c := &pod.Spec.InitContainers[i]; c.Name == name && plan.IsSidecar(c) {
			return len(pod.Spec.InitContainers) - i
		}
	}
	return 0
}

// stopContainer runs the preStop hook, waits for the channels in after to close, and stops the
// container. It is killed when the grace period is over.
func (w *worker) stopContainer(ctx context.Context, pod *corev1.Pod, kill plan.Kill, after []chan struct{}) error {
	grace := w.gracePeriod(pod)
	if kill.GraceSeconds != nil {
		grace = seconds.Duration(*kill.GraceSeconds)
	}
	deadline := time.Now().Add(grace)
	graceful, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	if spec := containerSpec(pod, kill.Name); spec != nil && w.firstStop(kill.ID) {
		message := "Stopping container " + kill.Name
		if kill.Message != "" {
			message = "Container " + kill.Name + " " + kill.Message
		}
		w.event(pod, spec, corev1.EventTypeNormal, "Killing", message)
		if grace > 0 && spec.Lifecycle != nil && spec.Lifecycle.PreStop != nil {
			if err := probe.Hook(graceful, spec.Lifecycle.PreStop, w.target(pod, spec, kill.ID)); err != nil && ctx.Err() != nil {
				w.forgetStop(kill.ID)
			} else if err != nil {
				w.event(pod, spec, corev1.EventTypeWarning, "FailedPreStopHook", "PreStopHook failed: "+err.Error())
			}
		}
	}
	for _, exited := range after {
		select {
		case <-exited:
		case <-graceful.Done():
		}
	}
	if grace > 0 {
		grace = max(time.Until(deadline), minGracePeriod)
	}
	// The runtime takes whole seconds; zero means to kill at once.
	timeout := int64((max(grace, 0) + time.Second - 1) / time.Second)
	if _, err := w.kubelet.runtime.StopContainer(ctx, &cri.StopContainerRequest{ContainerId: kill.ID, Timeout: timeout}); err != nil {
		return fmt.Errorf("stop container %s: %w", kill.Name, err)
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

// forgetStop makes the next attempt run a preStop hook again that was interrupted, as by the deletion
// of a pod whose container is being restarted.
func (w *worker) forgetStop(id string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.hooked, id)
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

// remove removes an exited container, its log and its termination message file.
func (r *runtime) remove(ctx context.Context, id string) error {
	status, err := r.ContainerStatus(ctx, &cri.ContainerStatusRequest{ContainerId: id})
	if err != nil {
		return err
	}
	if _, err := r.RemoveContainer(ctx, &cri.RemoveContainerRequest{ContainerId: id}); err != nil {
		return fmt.Errorf("remove container %s: %w", id, err)
	}
	if err = os.Remove(status.Status.Annotations[annotationMessage]); errors.Is(err, os.ErrNotExist) {
		err = nil
	}
	return errors.Join(err, logdir.RemoveContainer(status.Status.LogPath))
}
