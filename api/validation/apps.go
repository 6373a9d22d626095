package validation

import (
	"strconv"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	metavalidation "k8s.io/apimachinery/pkg/apis/meta/v1/validation"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/util/intstr"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/apimachinery/pkg/util/validation/field"
)

// Deployment validates a Deployment. Its selector is immutable, because a change would orphan pods.
func Deployment(d, old *appsv1.Deployment) field.ErrorList {
	spec, path := &d.Spec, field.NewPath("spec")
	errs := replicated(path, spec.Replicas, spec.MinReadySeconds, spec.Selector, &spec.Template)
	errs = append(errs, deploymentStrategy(path.Child("strategy"), &spec.Strategy)...)
	if n := spec.RevisionHistoryLimit; n != nil {
		errs = append(errs, nonNegative(path.Child("revisionHistoryLimit"), *n)...)
	}
	if n := spec.ProgressDeadlineSeconds; n != nil {
		at := path.Child("progressDeadlineSeconds")
		errs = append(errs, nonNegative(at, *n)...)
		if *n <= spec.MinReadySeconds {
			errs = append(errs, field.Invalid(at, *n, "must be greater than minReadySeconds"))
		}
	}
	if old != nil {
		errs = append(errs, immutable(path.Child("selector"), spec.Selector, old.Spec.Selector)...)
	}
	return errs
}

// ReplicaSet validates a ReplicaSet. Its selector is immutable.
func ReplicaSet(r, old *appsv1.ReplicaSet) field.ErrorList {
	spec, path := &r.Spec, field.NewPath("spec")
	errs := replicated(path, spec.Replicas, spec.MinReadySeconds, spec.Selector, &spec.Template)
	if old != nil {
		errs = append(errs, immutable(path.Child("selector"), spec.Selector, old.Spec.Selector)...)
	}
	return errs
}

// replicated validates the fields that Deployments and ReplicaSets have in common.
func replicated(path *field.Path, replicas *int32, minReady int32, selector *metav1.LabelSelector, template *corev1.PodTemplateSpec) (errs field.ErrorList) {
	if replicas != nil {
		errs = append(errs, nonNegative(path.Child("replicas"), *replicas)...)
	}
	errs = append(errs, nonNegative(path.Child("minReadySeconds"), minReady)...)
	if selector == nil {
		errs = append(errs, field.Required(path.Child("selector"), ""))
	}
	return append(errs, selectorAndTemplate(path, "deployment", "ReplicaSet", selector, template)...)
}

// selectorAndTemplate validates the template of long-running pods, and that the selector matches
// it. workload and kind are used in error messages.
func selectorAndTemplate(path *field.Path, workload, kind string, selector *metav1.LabelSelector, template *corev1.PodTemplateSpec) (errs field.ErrorList) {
	at := path.Child("selector")
	if selector != nil {
		errs = append(errs, metavalidation.ValidateLabelSelector(selector, metavalidation.LabelSelectorValidationOptions{}, at)...)
		if len(selector.MatchLabels)+len(selector.MatchExpressions) == 0 {
			errs = append(errs, field.Invalid(at, selector, "empty selector is invalid for "+workload))
		}
	}
	matcher, err := metav1.LabelSelectorAsSelector(selector)
	if err != nil {
		return append(errs, field.Invalid(at, selector, "invalid label selector"))
	}
	at = path.Child("template")
	if !matcher.Empty() && !matcher.Matches(labels.Set(template.Labels)) {
		errs = append(errs, field.Invalid(at.Child("metadata", "labels"), template.Labels, "`selector` does not match template `labels`"))
	}
	errs = append(errs, podTemplate(at, template)...)
	if template.Spec.RestartPolicy != corev1.RestartPolicyAlways {
		errs = append(errs, field.NotSupported(at.Child("spec", "restartPolicy"), template.Spec.RestartPolicy, []corev1.RestartPolicy{corev1.RestartPolicyAlways}))
	}
	if template.Spec.ActiveDeadlineSeconds != nil {
		errs = append(errs, field.Forbidden(at.Child("spec", "activeDeadlineSeconds"), "activeDeadlineSeconds in "+kind+" is not Supported"))
	}
	return errs
}

func deploymentStrategy(path *field.Path, s *appsv1.DeploymentStrategy) field.ErrorList {
	at := path.Child("rollingUpdate")
	switch s.Type {
	case appsv1.RecreateDeploymentStrategyType:
		if s.RollingUpdate != nil {
			return field.ErrorList{field.Forbidden(at, "may not be specified when strategy `type` is 'Recreate'")}
		}
		return nil
	case appsv1.RollingUpdateDeploymentStrategyType:
	default:
		return field.ErrorList{field.NotSupported(path, s, []appsv1.DeploymentStrategyType{
			appsv1.RecreateDeploymentStrategyType, appsv1.RollingUpdateDeploymentStrategyType,
		})}
	}
	if s.RollingUpdate == nil || s.RollingUpdate.MaxUnavailable == nil || s.RollingUpdate.MaxSurge == nil {
		return field.ErrorList{field.Required(at, "this should be defaulted and never be nil")}
	}
	unavailable, surge := *s.RollingUpdate.MaxUnavailable, *s.RollingUpdate.MaxSurge
	errs := countOrPercent(at.Child("maxUnavailable"), unavailable)
	errs = append(errs, countOrPercent(at.Child("maxSurge"), surge)...)
	if amountOf(unavailable) == 0 && amountOf(surge) == 0 { // The rollout could never start.
		errs = append(errs, field.Invalid(at.Child("maxUnavailable"), unavailable, "may not be 0 when `maxSurge` is 0"))
	}
	return append(errs, notMoreThanAll(at.Child("maxUnavailable"), unavailable)...)
}

func countOrPercent(path *field.Path, v intstr.IntOrString) field.ErrorList {
	if v.Type == intstr.String {
		return invalid(path, v, validation.IsValidPercent(v.StrVal))
	}
	return nonNegative(path, v.IntVal)
}

// amountOf returns the number or the percentage.
func amountOf(v intstr.IntOrString) int {
	if v.Type == intstr.String && len(validation.IsValidPercent(v.StrVal)) == 0 {
		amount, _ := strconv.Atoi(v.StrVal[:len(v.StrVal)-1])
		return amount
	}
	return v.IntValue()
}

func notMoreThanAll(path *field.Path, v intstr.IntOrString) field.ErrorList {
	if v.Type == intstr.String && len(validation.IsValidPercent(v.StrVal)) == 0 && amountOf(v) > 100 {
		return field.ErrorList{field.Invalid(path, v, "must not be greater than 100%")}
	}
	return nil
}

// DeploymentStatus validates that a Deployment's replica counts are consistent.
func DeploymentStatus(d, old *appsv1.Deployment) field.ErrorList {
	s, path := &d.Status, field.NewPath("status")
	errs := nonNegative(path.Child("observedGeneration"), s.ObservedGeneration)
	errs = append(errs, counts(path, s.Replicas, s.ReadyReplicas, s.AvailableReplicas, s.TerminatingReplicas, count{"updatedReplicas", s.UpdatedReplicas})...)
	errs = append(errs, nonNegative(path.Child("unavailableReplicas"), s.UnavailableReplicas)...)
	var before *int32
	if old != nil {
		before = old.Status.CollisionCount
	}
	return append(errs, collisions(path.Child("collisionCount"), s.CollisionCount, before)...)
}

// collisions validates a collisionCount, which is part of the names that a workload generates. If
// it decreased, the names would collide again.
func collisions(path *field.Path, count, old *int32) (errs field.ErrorList) {
	now := int32(0)
	if count != nil {
		now = *count
		errs = nonNegative(path, now)
	}
	if old != nil && now < *old {
		errs = append(errs, field.Invalid(path, now, "cannot be decremented"))
	}
	return errs
}

// ReplicaSetStatus validates that a ReplicaSet's replica counts are consistent.
func ReplicaSetStatus(r, _ *appsv1.ReplicaSet) field.ErrorList {
	s, path := &r.Status, field.NewPath("status")
	errs := nonNegative(path.Child("observedGeneration"), s.ObservedGeneration)
	return append(errs, counts(path, s.Replicas, s.ReadyReplicas, s.AvailableReplicas, s.TerminatingReplicas, count{"fullyLabeledReplicas", s.FullyLabeledReplicas})...)
}

type count struct {
	name string
	is   int32
}

// counts validates replica counts, none of which may exceed all.
func counts(path *field.Path, all, ready, available int32, terminating *int32, own count) field.ErrorList {
	errs := nonNegative(path.Child("replicas"), all)
	for _, c := range []count{own, {"readyReplicas", ready}, {"availableReplicas", available}} {
		errs = append(errs, nonNegative(path.Child(c.name), c.is)...)
		if c.is > all {
			errs = append(errs, field.Invalid(path.Child(c.name), c.is, "cannot be greater than status.replicas"))
		}
	}
	if available > ready {
		errs = append(errs, field.Invalid(path.Child("availableReplicas"), available, "cannot be greater than readyReplicas"))
	}
	if terminating != nil {
		errs = append(errs, nonNegative(path.Child("terminatingReplicas"), *terminating)...)
	}
	return errs
}
