package scheduler

import (
	"context"
	"fmt"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/tools/cache"

	"github.com/xebec-io/xebec/scheduler/framework"
)

// assign counts the pod on node, lets the plugins reserve what it needs there, and starts to bind it.
func (s *scheduler) assign(ctx context.Context, e *entry, c *cycle, node *framework.Node) {
	pod := e.trying
	if nominated := s.state.assume(pod, node.Name); nominated != "" && nominated != node.Name {
		s.queue.wake(framework.PodGone, time.Now())
	}
	reservations, err := reserve(c.Plugins, pod, node)
	finish := func(err error) {
		if err == nil {
			err = s.preBind(ctx, pod, reservations)
		}
		if err == nil {
			err = s.bind(ctx, pod, node.Name)
		}
		for _, r := range reservations {
			r.Release()
		}
		if err != nil {
			s.bindingFailed(ctx, e, node.Name, err)
			return
		}
		s.state.accepted(pod.UID, time.Now())
		s.queue.remove(pod.UID)
		s.recorder(pod).Eventf(pod.Pod, corev1.EventTypeNormal, "Scheduled", "Successfully assigned %v/%v to %v", pod.Namespace, pod.Name, node.Name)
	}
	if err == nil && len(reservations) > 0 {
		if s.preBinds.TryGo(guarded(ctx, func() { finish(nil) })) {
			return
		}
		err = fmt.Errorf("%d other pods are waiting for their volumes or devices", maxPreBinds)
	}
	async(ctx, &s.requests, func() { finish(err) })
}

// reserve also returns the reservations that were made before an error.
func reserve(plugins []framework.Plugin, pod *framework.Pod, node *framework.Node) (made []framework.Reservation, _ error) {
	for _, p := range plugins {
		if p.Reserve == nil {
			continue
		}
		r, err := p.Reserve(pod, node)
		if err != nil {
			return made, fmt.Errorf("plugin %s: %w", p.Name, err)
		}
		if r != nil {
			made = append(made, r)
		}
	}
	return made, nil
}

// preBind runs the pre-bind steps, which may wait for minutes. The pod's deletion cancels them.
func (s *scheduler) preBind(ctx context.Context, pod *framework.Pod, reservations []framework.Reservation) error {
	if len(reservations) == 0 {
		return nil
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	s.cancelPreBind.Store(pod.UID, cancel)
	defer s.cancelPreBind.Delete(pod.UID)
	if !s.queue.has(pod.UID) {
		cancel() // it was deleted before the function was stored
	}
	for _, r := range reservations {
		if err := r.PreBind(ctx); err != nil {
			return fmt.Errorf("prepare: %v", err) // not wrapped: its NotFound or Conflict is not about the pod
		}
	}
	return nil
}

func (s *scheduler) bind(ctx context.Context, pod *framework.Pod, node string) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	return s.Client.CoreV1().Pods(pod.Namespace).Bind(ctx, &corev1.Binding{
		ObjectMeta: metav1.ObjectMeta{Namespace: pod.Namespace, Name: pod.Name, UID: pod.UID},
		Target:     corev1.ObjectReference{Kind: "Node", Name: node},
	}, metav1.CreateOptions{})
}

func (s *scheduler) bindingFailed(ctx context.Context, e *entry, node string, err error) {
	pod := e.trying
	s.state.forget(pod.UID)
	s.queue.wake(framework.PodGone, time.Now()) // its assumed resources are free again
	if apierrors.IsNotFound(err) || ctx.Err() != nil || !s.queue.has(pod.UID) {
		s.queue.remove(pod.UID)
		return
	}
	s.metrics.attempts.WithLabelValues(failed).Inc()
	s.Logger.Warn("scheduler failed to bind a pod, will retry", "pod", cache.MetaObjectToName(pod), "node", node, "err", err)
	if !apierrors.IsConflict(err) { // a conflict means that the pod is bound already, which the watch will show
		if err := s.explain(ctx, pod, corev1.PodReasonSchedulerError, fmt.Errorf("bind to %s: %w", node, err), ""); err != nil && !gone(err) {
			s.Logger.Warn("scheduler failed to report a failed binding", "pod", cache.MetaObjectToName(pod), "err", err)
		}
	}
	s.queue.retry(e, time.Now())
}
