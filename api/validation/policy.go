package validation

import (
	corev1 "k8s.io/api/core/v1"
	nodev1 "k8s.io/api/node/v1"
	policyv1 "k8s.io/api/policy/v1"
	metavalidation "k8s.io/apimachinery/pkg/apis/meta/v1/validation"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/util/validation/field"
)

// PodDisruptionBudget validates a budget, which may set minAvailable or maxUnavailable but not
// both.
func PodDisruptionBudget(b, _ *policyv1.PodDisruptionBudget) (errs field.ErrorList) {
	spec, path := &b.Spec, field.NewPath("spec")
	if spec.MinAvailable != nil && spec.MaxUnavailable != nil {
		errs = append(errs, field.Invalid(path, *spec, "minAvailable and maxUnavailable cannot be both set"))
	}
	if n := spec.MinAvailable; n != nil {
		errs = append(errs, countOrPercent(path.Child("minAvailable"), *n)...)
		errs = append(errs, notMoreThanAll(path.Child("minAvailable"), *n)...)
	}
	if n := spec.MaxUnavailable; n != nil {
		errs = append(errs, countOrPercent(path.Child("maxUnavailable"), *n)...)
		errs = append(errs, notMoreThanAll(path.Child("maxUnavailable"), *n)...)
	}
	errs = append(errs, metavalidation.ValidateLabelSelector(spec.Selector, metavalidation.LabelSelectorValidationOptions{}, path.Child("selector"))...)
	if p := spec.UnhealthyPodEvictionPolicy; p != nil {
		errs = append(errs, supportedValue(path.Child("unhealthyPodEvictionPolicy"), *p, policyv1.AlwaysAllow, policyv1.IfHealthyBudget)...)
	}
	return errs
}

// PodDisruptionBudgetStatus checks the counts of a budget.
func PodDisruptionBudgetStatus(b, _ *policyv1.PodDisruptionBudget) field.ErrorList {
	s, path := &b.Status, field.NewPath("status")
	errs := metavalidation.ValidateConditions(s.Conditions, path.Child("conditions"))
	errs = append(errs, nonNegative(path.Child("disruptionsAllowed"), s.DisruptionsAllowed)...)
	errs = append(errs, nonNegative(path.Child("currentHealthy"), s.CurrentHealthy)...)
	errs = append(errs, nonNegative(path.Child("desiredHealthy"), s.DesiredHealthy)...)
	return append(errs, nonNegative(path.Child("expectedPods"), s.ExpectedPods)...)
}

// RuntimeClass validates a RuntimeClass. Its handler is immutable.
func RuntimeClass(c, old *nodev1.RuntimeClass) (errs field.ErrorList) {
	if old != nil {
		errs = immutableDeclared(field.NewPath("handler"), c.Handler, old.Handler)
	}
	if c.Handler == "" {
		errs = append(errs, field.Required(field.NewPath("handler"), ""))
	} else {
		errs = append(errs, dnsLabel(field.NewPath("handler"), c.Handler)...)
	}
	if c.Overhead != nil {
		errs = append(errs, resources(field.NewPath("overhead"), &corev1.ResourceRequirements{Limits: c.Overhead.PodFixed}, containerResource, nil)...)
	}
	if s := c.Scheduling; s != nil {
		path := field.NewPath("scheduling")
		errs = append(errs, metavalidation.ValidateLabels(s.NodeSelector, path.Child("nodeSelector"))...)
		errs = append(errs, tolerations(path.Child("tolerations"), s.Tolerations)...)
		errs = append(errs, duplicates(path.Child("tolerations"), s.Tolerations, func(t corev1.Toleration) corev1.Toleration {
			t.TolerationSeconds = nil
			return t
		})...)
	}
	return errs
}

// PodTemplate validates a standalone PodTemplate object.
func PodTemplate(t, _ *corev1.PodTemplate) field.ErrorList {
	return podTemplate(field.NewPath("template"), &t.Template)
}

// ReplicationController checks a replication controller.
func ReplicationController(r, _ *corev1.ReplicationController) field.ErrorList {
	spec, path := &r.Spec, field.NewPath("spec")
	errs := nonNegative(path.Child("minReadySeconds"), spec.MinReadySeconds)
	if len(spec.Selector) == 0 {
		errs = append(errs, field.Required(path.Child("selector"), ""))
	}
	if spec.Replicas == nil {
		errs = append(errs, field.Required(path.Child("replicas"), ""))
	} else {
		errs = append(errs, nonNegative(path.Child("replicas"), *spec.Replicas)...)
	}
	path = path.Child("template")
	if spec.Template == nil {
		return append(errs, field.Required(path, ""))
	}
	if selector := labels.Set(spec.Selector).AsSelectorPreValidated(); !selector.Empty() && !selector.Matches(labels.Set(spec.Template.Labels)) {
		errs = append(errs, field.Invalid(path.Child("metadata", "labels"), spec.Template.Labels, "`selector` does not match template `labels`"))
	}
	errs = append(errs, podTemplate(path, spec.Template)...)
	if policy := spec.Template.Spec.RestartPolicy; policy != corev1.RestartPolicyAlways {
		errs = append(errs, field.NotSupported(path.Child("spec", "restartPolicy"), policy, []corev1.RestartPolicy{corev1.RestartPolicyAlways}))
	}
	if spec.Template.Spec.ActiveDeadlineSeconds != nil {
		errs = append(errs, field.Forbidden(path.Child("spec", "activeDeadlineSeconds"), "activeDeadlineSeconds in ReplicationController is not Supported"))
	}
	return errs
}

// ReplicationControllerStatus validates that the replica counts are consistent.
func ReplicationControllerStatus(r, _ *corev1.ReplicationController) field.ErrorList {
	s, path := &r.Status, field.NewPath("status")
	errs := nonNegative(path.Child("observedGeneration"), s.ObservedGeneration)
	return append(errs, counts(path, s.Replicas, s.ReadyReplicas, s.AvailableReplicas, nil, count{"fullyLabeledReplicas", s.FullyLabeledReplicas})...)
}
