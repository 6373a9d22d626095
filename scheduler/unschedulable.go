package scheduler

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/tools/cache"

	"github.com/xebec-io/xebec/internal/kube/condition"
	"github.com/xebec-io/xebec/scheduler/framework"
)

// reject handles a pod that fits on no node: it preempts if that helps, and reports the reasons.
// The pod stays in flight until the requests are done, so those of two attempts never overlap.
func (s *scheduler) reject(ctx context.Context, e *entry, c *cycle, cluster snapshot, problem *unfit) {
	pod := e.trying
	remedies := postFilter(pod, problem)
	nominated, victims := c.preempt(pod, cluster, problem, newBudgets(s.listBudgets))
	s.nominate(pod.UID, nominated)
	if len(victims) > 0 {
		s.metrics.victims.Observe(float64(len(victims)))
	}
	if len(victims) > 0 || nominated.node != cluster.nominations.of(pod.UID).node {
		// Pods of lower priority may have lost the space that they were nominated for.
		for _, other := range cluster.nominations.on(nominated.node) {
			if priority(other) < priority(pod) {
				s.nominate(other.UID, nomination{})
				s.queue.activate(other.UID, time.Now())
			}
		}
	}
	async(ctx, &s.requests, func() {
		// The nomination is stored first, so that the next leader keeps the freed space for the pod.
		err := s.explain(ctx, pod, corev1.PodReasonUnschedulable, problem, nominated.node)
		for i := 0; i < len(remedies) && err == nil; i++ {
			err = remedies[i](ctx)
		}
		for i := 0; i < len(victims) && err == nil; i++ {
			err = s.evict(ctx, victims[i], pod, nominated.node)
		}
		if err == nil {
			s.queue.markUnschedulable(e, problem.wakes, time.Now())
		} else {
			if !gone(err) && ctx.Err() == nil {
				s.Logger.Warn("scheduler failed to handle an unschedulable pod, will retry", "pod", cache.MetaObjectToName(pod), "err", err)
			}
			if len(victims) > 0 {
				s.state.forgetVictims(pod.UID) // some of them may never terminate
			}
			s.queue.retry(e, time.Now())
		}
		if !s.queue.has(pod.UID) {
			s.nominate(pod.UID, nomination{}) // the pod may have gone before it was nominated above
		}
	})
}

// postFilter asks the plugins that rejected nodes whether they can remove the obstacle.
func postFilter(pod *framework.Pod, problem *unfit) (remedies []func(context.Context) error) {
	for _, f := range problem.filters.list {
		if f.plugin.PostFilter == nil {
			continue
		}
		var rejected []*framework.Node
		for _, r := range problem.rejections {
			if r.by.plugin == f.plugin {
				rejected = append(rejected, r.node)
			}
		}
		if remedy := f.plugin.PostFilter(pod, rejected); remedy != nil {
			remedies = append(remedies, remedy)
		}
	}
	return remedies
}

// nominate replaces the nomination of a pod, and retries other pods if that frees a node.
func (s *scheduler) nominate(uid types.UID, to nomination) {
	if from := s.state.nominate(uid, to); from != "" && from != to.node {
		s.queue.wake(framework.PodGone, time.Now())
	}
}

func (s *scheduler) listBudgets(namespace string) []*policyv1.PodDisruptionBudget {
	list, _ := s.budgets.PodDisruptionBudgets(namespace).List(labels.Everything()) // a cache does not fail
	return list
}

// evict marks a victim as disrupted and deletes it with its own grace period. It does not use the
// Eviction API, because preemption may exceed a disruption budget.
func (s *scheduler) evict(ctx context.Context, victim, preemptor *framework.Pod, node string) error {
	err := s.patchStatus(ctx, victim, map[string]any{}, corev1.PodCondition{
		Type: corev1.DisruptionTarget, Status: corev1.ConditionTrue, Reason: corev1.PodReasonPreemptionByScheduler,
		Message: preemptor.Spec.SchedulerName + ": preempting to accommodate a higher priority pod",
	})
	if err == nil {
		ctx, cancel := context.WithTimeout(ctx, requestTimeout)
		defer cancel()
		err = s.Client.CoreV1().Pods(victim.Namespace).Delete(ctx, victim.Name, metav1.DeleteOptions{Preconditions: &metav1.Preconditions{UID: &victim.UID}})
	}
	if gone(err) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("preempt %s: %w", cache.MetaObjectToName(victim), err)
	}
	s.recorder(preemptor).Eventf(victim.Pod, corev1.EventTypeNormal, "Preempted", "Preempted by pod %v on node %v", preemptor.UID, node)
	return nil
}

// explain records in an event and in the pod's status why it has no node, and where it is nominated.
func (s *scheduler) explain(ctx context.Context, pod *framework.Pod, reason string, problem error, nominated string) error {
	message := problem.Error()
	s.recorder(pod).Event(pod.Pod, corev1.EventTypeWarning, "FailedScheduling", message)
	c := condition.OfPod(pod.Pod, corev1.PodScheduled)
	if c.Status == corev1.ConditionFalse && c.Reason == reason && c.Message == message &&
		c.ObservedGeneration == pod.Generation && pod.Status.NominatedNodeName == nominated {
		return nil
	}
	return s.patchStatus(ctx, pod, map[string]any{"nominatedNodeName": nominated},
		corev1.PodCondition{Type: corev1.PodScheduled, Status: corev1.ConditionFalse, Reason: reason, Message: message})
}

// patchStatus sets a condition and further fields of the status, unless the pod has been replaced.
func (s *scheduler) patchStatus(ctx context.Context, pod *framework.Pod, status map[string]any, c corev1.PodCondition) error {
	c.ObservedGeneration, c.LastTransitionTime = pod.Generation, metav1.Now()
	if old := condition.OfPod(pod.Pod, c.Type); old.Status == c.Status {
		c.LastTransitionTime = old.LastTransitionTime
	}
	status["conditions"] = []corev1.PodCondition{c}
	patch, err := json.Marshal(map[string]any{"metadata": map[string]any{"uid": pod.UID}, "status": status})
	if err == nil {
		ctx, cancel := context.WithTimeout(ctx, requestTimeout)
		defer cancel()
		_, err = s.Client.CoreV1().Pods(pod.Namespace).Patch(ctx, pod.Name, types.StrategicMergePatchType, patch, metav1.PatchOptions{}, "status")
	}
	if err != nil {
		return fmt.Errorf("set condition %s: %w", c.Type, err)
	}
	return nil
}

// gone reports whether a request with a pod's UID failed because that pod no longer exists. A
// conflict means that another pod has its name.
func gone(err error) bool { return apierrors.IsNotFound(err) || apierrors.IsConflict(err) }
