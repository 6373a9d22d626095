package deployment

import (
	"fmt"
	"math"
	"slices"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"
)

// Reasons of the Progressing condition. kubectl rollout status matches some of them.
const (
	reasonCreated   = "NewReplicaSetCreated"
	reasonFound     = "FoundNewReplicaSet"
	reasonUpdated   = "ReplicaSetUpdated"
	reasonAvailable = "NewReplicaSetAvailable"
	reasonTimedOut  = "ProgressDeadlineExceeded"
	reasonPaused    = "DeploymentPaused"
	reasonResumed   = "DeploymentResumed"
)

// count sums up what the replica sets report.
func (r *rollout) count() appsv1.DeploymentStatus {
	s := appsv1.DeploymentStatus{
		ObservedGeneration: r.deployment.Generation,
		CollisionCount:     r.deployment.Status.CollisionCount,
		Conditions:         slices.Clone(r.deployment.Status.Conditions),
	}
	var desired, terminating int32
	for _, set := range r.all() {
		desired += replicasOf(set)
		s.Replicas += set.Status.Replicas
		s.ReadyReplicas += set.Status.ReadyReplicas
		s.AvailableReplicas += set.Status.AvailableReplicas
		terminating += ptr.Deref(set.Status.TerminatingReplicas, 0)
	}
	s.TerminatingReplicas = &terminating
	if r.current != nil {
		s.UpdatedReplicas = r.current.Status.Replicas
	}
	s.UnavailableReplicas = max(0, desired-s.AvailableReplicas)
	return s
}

// complete reports whether nothing is left to do: all pods are of the current template and available.
func (r *rollout) complete(s appsv1.DeploymentStatus) bool {
	return s.UpdatedReplicas == r.replicas && s.Replicas == r.replicas && s.AvailableReplicas == r.replicas
}

// status is the deployment's status after this step. again is when the progress deadline passes.
func (r *rollout) status(now time.Time) (s appsv1.DeploymentStatus, again time.Duration) {
	s = r.count()
	if s.AvailableReplicas >= r.replicas-r.unavailable {
		set(&s, now, appsv1.DeploymentAvailable, corev1.ConditionTrue, "MinimumReplicasAvailable", "Deployment has minimum availability.")
	} else {
		set(&s, now, appsv1.DeploymentAvailable, corev1.ConditionFalse, "MinimumReplicasUnavailable", "Deployment does not have minimum availability.")
	}
	r.reportFailures(&s, now)
	if r.deployment.DeletionTimestamp != nil {
		return s, 0
	}
	return s, r.reportProgress(&s, now)
}

// reportFailures copies a ReplicaSet's ReplicaFailure condition, preferring the current set's.
func (r *rollout) reportFailures(s *appsv1.DeploymentStatus, now time.Time) {
	for _, rs := range slices.Backward(r.all()) { // the current set is the last
		for _, c := range rs.Status.Conditions {
			if c.Type == appsv1.ReplicaSetReplicaFailure && c.Status == corev1.ConditionTrue {
				set(s, now, appsv1.DeploymentReplicaFailure, c.Status, c.Reason, c.Message)
				return
			}
		}
	}
	unset(s, appsv1.DeploymentReplicaFailure)
}

// reportProgress maintains the Progressing condition. The deadline counts from its lastUpdateTime,
// which each progress resets.
func (r *rollout) reportProgress(s *appsv1.DeploymentStatus, now time.Time) (again time.Duration) {
	deadline := ptr.Deref(r.deployment.Spec.ProgressDeadlineSeconds, math.MaxInt32)
	if deadline == math.MaxInt32 {
		unset(s, appsv1.DeploymentProgressing)
		return 0
	}
	const progressing = appsv1.DeploymentProgressing
	name := r.deployment.Name
	subject := fmt.Sprintf("Deployment %q", name)
	if r.current != nil {
		subject = fmt.Sprintf("ReplicaSet %q", r.current.Name)
	}
	last := condition(s, progressing)
	was := r.deployment.Status
	switch {
	case r.deployment.Spec.Paused:
		if last == nil || last.Reason != reasonPaused && last.Reason != reasonTimedOut {
			set(s, now, progressing, corev1.ConditionUnknown, reasonPaused, "Deployment is paused")
		}
		return 0
	case last != nil && last.Reason == reasonPaused:
		set(s, now, progressing, corev1.ConditionUnknown, reasonResumed, "Deployment is resumed")
	case r.created:
		set(s, now, progressing, corev1.ConditionTrue, reasonCreated, fmt.Sprintf("Created new replica set %q", r.current.Name))
	case last != nil && last.Reason == reasonAvailable && s.Replicas == s.UpdatedReplicas:
		return 0 // a finished rollout stays finished when single pods come and go
	case r.complete(*s):
		set(s, now, progressing, corev1.ConditionTrue, reasonAvailable, subject+" has successfully progressed.")
		return 0
	case s.UpdatedReplicas > was.UpdatedReplicas ||
		s.Replicas-s.UpdatedReplicas < was.Replicas-was.UpdatedReplicas ||
		s.ReadyReplicas > was.ReadyReplicas ||
		s.AvailableReplicas > was.AvailableReplicas:
		set(s, now, progressing, corev1.ConditionTrue, reasonUpdated, subject+" is progressing.")
		condition(s, progressing).LastUpdateTime = metav1.NewTime(now)
	case last == nil:
		if r.current == nil {
			return 0
		}
		set(s, now, progressing, corev1.ConditionTrue, reasonFound, fmt.Sprintf("Found new replica set %q", r.current.Name))
	}

	last = condition(s, progressing)
	if last.Reason == reasonTimedOut || last.Reason == reasonAvailable {
		return 0
	}
	left := last.LastUpdateTime.Add(time.Duration(deadline) * time.Second).Sub(now)
	if left < 0 {
		set(s, now, progressing, corev1.ConditionFalse, reasonTimedOut, subject+" has timed out progressing.")
		return 0
	}
	return left + time.Second // API times have whole seconds
}

func condition(s *appsv1.DeploymentStatus, kind appsv1.DeploymentConditionType) *appsv1.DeploymentCondition {
	for i := range s.Conditions {
		if s.Conditions[i].Type == kind {
			return &s.Conditions[i]
		}
	}
	return nil
}

// set updates a condition only if its status or reason changes, not for a new message alone.
func set(s *appsv1.DeploymentStatus, now time.Time, kind appsv1.DeploymentConditionType, status corev1.ConditionStatus, reason, message string) {
	c := condition(s, kind)
	if c == nil {
		s.Conditions = append(s.Conditions, appsv1.DeploymentCondition{Type: kind})
		c = condition(s, kind)
	}
	if c.Status == status && c.Reason == reason {
		return
	}
	if c.Status != status {
		c.LastTransitionTime = metav1.NewTime(now)
	}
	c.Status, c.Reason, c.Message, c.LastUpdateTime = status, reason, message, metav1.NewTime(now)
}

func unset(s *appsv1.DeploymentStatus, kind appsv1.DeploymentConditionType) {
	s.Conditions = slices.DeleteFunc(s.Conditions, func(c appsv1.DeploymentCondition) bool { return c.Type == kind })
}
