package validation

import (
	"errors"
	"fmt"
	"slices"

	autoscalingv2 "k8s.io/api/autoscaling/v2"
	"k8s.io/apimachinery/pkg/api/validate/content"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/validation/field"
)

// HorizontalPodAutoscaler validates the scale target, the replica bounds and the metrics.
func HorizontalPodAutoscaler(a, old *autoscalingv2.HorizontalPodAutoscaler) (errs field.ErrorList) {
	spec, path := &a.Spec, field.NewPath("spec")
	most := path.Child("maxReplicas")
	switch {
	case spec.MaxReplicas == 0:
		errs = append(errs, field.Required(most, ""))
	case spec.MaxReplicas < 0:
		errs = append(errs, field.Invalid(most, spec.MaxReplicas, "must be greater than or equal to 1"))
	}
	if least := spec.MinReplicas; least != nil {
		if *least < 0 {
			errs = append(errs, field.Invalid(path.Child("minReplicas"), *least, "must be greater than or equal to 0"))
		}
		if *least == 0 && !slices.ContainsFunc(spec.Metrics, supportsScaleToZero) {
			errs = append(errs, field.Forbidden(path.Child("metrics"), "must specify at least one Object or External metric to support scaling to zero replicas"))
		}
		if spec.MaxReplicas < *least {
			errs = append(errs, field.Invalid(most, spec.MaxReplicas, "must be greater than or equal to `minReplicas`"))
		}
	}
	target := &spec.ScaleTargetRef
	errs = append(errs, objectReference(path.Child("scaleTargetRef"), target)...)
	if old == nil || old.Spec.ScaleTargetRef.Kind != target.Kind || old.Spec.ScaleTargetRef.APIVersion != target.APIVersion {
		// ReplicationController is the only scalable kind in the core group.
		errs = append(errs, referenceVersion(path.Child("scaleTargetRef"), target, target.Kind == "ReplicationController")...)
	}
	for i := range spec.Metrics {
		errs = append(errs, metric(path.Child("metrics").Index(i), &spec.Metrics[i])...)
	}
	if b := spec.Behavior; b != nil {
		errs = append(errs, scalingRules(path.Child("behavior", "scaleUp"), b.ScaleUp)...)
		errs = append(errs, scalingRules(path.Child("behavior", "scaleDown"), b.ScaleDown)...)
	}
	return errs
}

// supportsScaleToZero reports whether a metric has a value while there are no pods.
func supportsScaleToZero(m autoscalingv2.MetricSpec) bool {
	return m.Type == autoscalingv2.ObjectMetricSourceType || m.Type == autoscalingv2.ExternalMetricSourceType
}

// HorizontalPodAutoscalerStatus validates the replica counts of an autoscaler.
func HorizontalPodAutoscalerStatus(a, _ *autoscalingv2.HorizontalPodAutoscaler) field.ErrorList {
	path := field.NewPath("status")
	return append(nonNegative(path.Child("currentReplicas"), a.Status.CurrentReplicas), nonNegative(path.Child("desiredReplicas"), a.Status.DesiredReplicas)...)
}

func pathSegment(path *field.Path, value, detail string) field.ErrorList {
	if value == "" {
		return field.ErrorList{field.Required(path, detail)}
	}
	return invalid(path, value, content.IsPathSegmentName(value))
}

func objectReference(path *field.Path, ref *autoscalingv2.CrossVersionObjectReference) field.ErrorList {
	return append(pathSegment(path.Child("kind"), ref.Kind, ""), pathSegment(path.Child("name"), ref.Name, "")...)
}

// referenceVersion validates the apiVersion of a reference. core allows the core group.
func referenceVersion(path *field.Path, ref *autoscalingv2.CrossVersionObjectReference, core bool) field.ErrorList {
	version, err := schema.ParseGroupVersion(ref.APIVersion)
	if err == nil && version.Group == "" && !core {
		err = errors.New("apiVersion must specify API group")
	}
	if err != nil {
		return field.ErrorList{field.Invalid(path.Child("apiVersion"), ref.APIVersion, err.Error())}
	}
	return nil
}

func metric(path *field.Path, m *autoscalingv2.MetricSpec) (errs field.ErrorList) {
	sources := []struct {
		kind  autoscalingv2.MetricSourceType
		name  string
		there bool
		check func(*field.Path) field.ErrorList
	}{
		{autoscalingv2.ObjectMetricSourceType, "object", m.Object != nil, func(path *field.Path) field.ErrorList {
			errs := append(objectReference(path.Child("describedObject"), &m.Object.DescribedObject), pathSegment(path.Child("metric", "name"), m.Object.Metric.Name, "must specify a metric name")...)
			errs = append(errs, referenceVersion(path.Child("describedObject"), &m.Object.DescribedObject, true)...)
			errs = append(errs, metricTarget(path.Child("target"), &m.Object.Target)...)
			if m.Object.Target.Value == nil && m.Object.Target.AverageValue == nil {
				errs = append(errs, field.Required(path.Child("target", "averageValue"), "must set either a target value or averageValue"))
			}
			return errs
		}},
		{autoscalingv2.ExternalMetricSourceType, "external", m.External != nil, func(path *field.Path) field.ErrorList {
			errs := append(pathSegment(path.Child("metric", "name"), m.External.Metric.Name, "must specify a metric name"), metricTarget(path.Child("target"), &m.External.Target)...)
			switch t := m.External.Target; {
			case t.Value == nil && t.AverageValue == nil:
				errs = append(errs, field.Required(path.Child("target", "averageValue"), "must set either a target value for metric or a per-pod target"))
			case t.Value != nil && t.AverageValue != nil:
				errs = append(errs, field.Forbidden(path.Child("target", "value"), "may not set both a target value for metric and a per-pod target"))
			}
			return errs
		}},
		{autoscalingv2.PodsMetricSourceType, "pods", m.Pods != nil, func(path *field.Path) field.ErrorList {
			errs := append(pathSegment(path.Child("metric", "name"), m.Pods.Metric.Name, "must specify a metric name"), metricTarget(path.Child("target"), &m.Pods.Target)...)
			if m.Pods.Target.AverageValue == nil {
				errs = append(errs, field.Required(path.Child("target", "averageValue"), "must specify a positive target averageValue"))
			}
			return errs
		}},
		{autoscalingv2.ResourceMetricSourceType, "resource", m.Resource != nil, func(path *field.Path) field.ErrorList {
			var errs field.ErrorList
			if m.Resource.Name == "" {
				errs = append(errs, field.Required(path.Child("name"), "must specify a resource name"))
			}
			return append(errs, resourceTarget(path.Child("target"), &m.Resource.Target)...)
		}},
		{autoscalingv2.ContainerResourceMetricSourceType, "containerResource", m.ContainerResource != nil, func(path *field.Path) field.ErrorList {
			var errs field.ErrorList
			if m.ContainerResource.Name == "" {
				errs = append(errs, field.Required(path.Child("name"), "must specify a resource name"))
			} else {
				errs = append(errs, containerResource(path.Child("name"), m.ContainerResource.Name)...)
			}
			if m.ContainerResource.Container == "" {
				errs = append(errs, field.Required(path.Child("container"), "must specify a container"))
			} else {
				errs = append(errs, dnsLabel(path.Child("container"), m.ContainerResource.Container)...)
			}
			return append(errs, resourceTarget(path.Child("target"), &m.ContainerResource.Target)...)
		}},
	}
	var kinds []autoscalingv2.MetricSourceType
	var given []int // indexes into sources
	for i, s := range sources {
		kinds = append(kinds, s.kind)
		if s.there {
			given = append(given, i)
		}
		if s.kind == m.Type && !s.there {
			errs = append(errs, field.Required(path.Child(s.name), "must populate information for the given metric source"))
		}
	}
	for _, i := range given {
		s := sources[i]
		if i == given[0] {
			errs = append(errs, s.check(path.Child(s.name))...)
		}
		if len(given) > 1 && s.kind != m.Type {
			errs = append(errs, field.Forbidden(path.Child(s.name), "must populate the given metric source only"))
		}
	}
	slices.Sort(kinds)
	if m.Type == "" {
		errs = append(errs, field.Required(path.Child("type"), "must specify a metric source type"))
	}
	return append(errs, supportedValue(path.Child("type"), m.Type, kinds...)...)
}

func metricTarget(path *field.Path, t *autoscalingv2.MetricTarget) (errs field.ErrorList) {
	if t.Type == "" {
		errs = append(errs, field.Required(path.Child("type"), "must specify a metric target type"))
	}
	switch t.Type {
	case autoscalingv2.UtilizationMetricType, autoscalingv2.ValueMetricType, autoscalingv2.AverageValueMetricType:
	default:
		errs = append(errs, field.Invalid(path.Child("type"), t.Type, "must be either Utilization, Value, or AverageValue"))
	}
	if t.Value != nil && t.Value.Sign() != 1 {
		errs = append(errs, field.Invalid(path.Child("value"), t.Value, "must be positive"))
	}
	if t.AverageValue != nil && t.AverageValue.Sign() != 1 {
		errs = append(errs, field.Invalid(path.Child("averageValue"), t.AverageValue, "must be positive"))
	}
	if t.AverageUtilization != nil && *t.AverageUtilization < 1 {
		errs = append(errs, field.Invalid(path.Child("averageUtilization"), t.AverageUtilization, "must be greater than 0"))
	}
	return errs
}

func resourceTarget(path *field.Path, t *autoscalingv2.MetricTarget) field.ErrorList {
	errs := metricTarget(path, t)
	switch {
	case t.AverageUtilization == nil && t.AverageValue == nil:
		errs = append(errs, field.Required(path.Child("averageUtilization"), "must set either a target raw value or a target utilization"))
	case t.AverageUtilization != nil && t.AverageValue != nil:
		errs = append(errs, field.Forbidden(path.Child("averageValue"), "may not set both a target raw value and a target utilization"))
	}
	return errs
}

func scalingRules(path *field.Path, r *autoscalingv2.HPAScalingRules) (errs field.ErrorList) {
	const longestWindow, longestPeriod = 3600, 1800
	if r == nil {
		return nil
	}
	if n := r.StabilizationWindowSeconds; n != nil && *n < 0 {
		errs = append(errs, field.Invalid(path.Child("stabilizationWindowSeconds"), *n, "must be greater than or equal to zero"))
	} else if n != nil && *n > longestWindow {
		errs = append(errs, field.Invalid(path.Child("stabilizationWindowSeconds"), *n, fmt.Sprintf("must be less than or equal to %v", longestWindow)))
	}
	if p := r.SelectPolicy; p != nil {
		errs = append(errs, supportedValue(path.Child("selectPolicy"), *p, autoscalingv2.DisabledPolicySelect, autoscalingv2.MaxChangePolicySelect, autoscalingv2.MinChangePolicySelect)...)
	}
	if len(r.Policies) == 0 {
		errs = append(errs, field.Required(path.Child("policies"), "must specify at least one Policy"))
	}
	for i, p := range r.Policies {
		at := path.Child("policies").Index(i)
		errs = append(errs, supportedValue(at.Child("type"), p.Type, autoscalingv2.PercentScalingPolicy, autoscalingv2.PodsScalingPolicy)...)
		if p.Value <= 0 {
			errs = append(errs, field.Invalid(at.Child("value"), p.Value, "must be greater than zero"))
		}
		if p.PeriodSeconds <= 0 {
			errs = append(errs, field.Invalid(at.Child("periodSeconds"), p.PeriodSeconds, "must be greater than zero"))
		} else if p.PeriodSeconds > longestPeriod {
			errs = append(errs, field.Invalid(at.Child("periodSeconds"), p.PeriodSeconds, fmt.Sprintf("must be less than or equal to %v", longestPeriod)))
		}
	}
	if t := r.Tolerance; t != nil && t.Sign() < 0 {
		errs = append(errs, field.Invalid(path.Child("tolerance"), t.String(), "must be greater than or equal to 0"))
	}
	return errs
}
