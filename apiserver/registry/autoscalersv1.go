package registry

import (
	"encoding/json"
	"maps"

	autoscalingv1 "k8s.io/api/autoscaling/v1"
	autoscalingv2 "k8s.io/api/autoscaling/v2"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"

	"github.com/xebec-io/xebec/apiserver/bounds"
)

// These annotations hold what autoscaling/v1 has no fields for, with Kubernetes' names and formats.
const (
	metricsAnnotation    = "autoscaling.alpha.kubernetes.io/metrics"
	currentAnnotation    = "autoscaling.alpha.kubernetes.io/current-metrics"
	conditionsAnnotation = "autoscaling.alpha.kubernetes.io/conditions"
	behaviorAnnotation   = "autoscaling.alpha.kubernetes.io/behavior"
)

// autoscalerToV1 converts from v2 to v1.
func autoscalerToV1(a *autoscalingv2.HorizontalPodAutoscaler) *autoscalingv1.HorizontalPodAutoscaler {
	old := &autoscalingv1.HorizontalPodAutoscaler{
		ObjectMeta: *a.ObjectMeta.DeepCopy(),
		Spec: autoscalingv1.HorizontalPodAutoscalerSpec{
			ScaleTargetRef: autoscalingv1.CrossVersionObjectReference(a.Spec.ScaleTargetRef), MinReplicas: a.Spec.MinReplicas, MaxReplicas: a.Spec.MaxReplicas,
		},
		Status: autoscalingv1.HorizontalPodAutoscalerStatus{
			ObservedGeneration: a.Status.ObservedGeneration, LastScaleTime: a.Status.LastScaleTime, CurrentReplicas: a.Status.CurrentReplicas, DesiredReplicas: a.Status.DesiredReplicas,
		},
	}
	var others []autoscalingv1.MetricSpec
	for _, m := range a.Spec.Metrics {
		if r := m.Resource; r != nil && r.Name == corev1.ResourceCPU && r.Target.AverageUtilization != nil && old.Spec.TargetCPUUtilizationPercentage == nil {
			old.Spec.TargetCPUUtilizationPercentage = r.Target.AverageUtilization
			continue
		}
		others = append(others, metricToV1(m))
	}
	var current []autoscalingv1.MetricStatus
	for _, m := range a.Status.CurrentMetrics {
		current = append(current, metricStatusToV1(&m))
		if r := m.Resource; r != nil && r.Name == corev1.ResourceCPU {
			old.Status.CurrentCPUUtilizationPercentage = r.Current.AverageUtilization
		}
	}
	annotate(&old.ObjectMeta, metricsAnnotation, others, len(others) > 0)
	annotate(&old.ObjectMeta, currentAnnotation, current, len(current) > 0)
	annotate(&old.ObjectMeta, conditionsAnnotation, a.Status.Conditions, len(a.Status.Conditions) > 0)
	annotate(&old.ObjectMeta, behaviorAnnotation, a.Spec.Behavior, a.Spec.Behavior != nil)
	return old
}

func annotate(meta *metav1.ObjectMeta, name string, value any, there bool) {
	if !there {
		delete(meta.Annotations, name)
		return
	}
	text, err := json.Marshal(value)
	if err != nil {
		return // encoding these types cannot fail
	}
	if meta.Annotations == nil {
		meta.Annotations = map[string]string{}
	}
	meta.Annotations[name] = string(text)
}

// autoscalerToV2 converts from v1 to v2. It leaves annotations that do not parse unchanged.
func autoscalerToV2(old *autoscalingv1.HorizontalPodAutoscaler) *autoscalingv2.HorizontalPodAutoscaler {
	a := &autoscalingv2.HorizontalPodAutoscaler{
		ObjectMeta: *old.ObjectMeta.DeepCopy(),
		Spec: autoscalingv2.HorizontalPodAutoscalerSpec{
			ScaleTargetRef: autoscalingv2.CrossVersionObjectReference(old.Spec.ScaleTargetRef), MinReplicas: old.Spec.MinReplicas, MaxReplicas: old.Spec.MaxReplicas,
		},
		Status: autoscalingv2.HorizontalPodAutoscalerStatus{
			ObservedGeneration: old.Status.ObservedGeneration, LastScaleTime: old.Status.LastScaleTime, CurrentReplicas: old.Status.CurrentReplicas, DesiredReplicas: old.Status.DesiredReplicas,
		},
	}
	a.Annotations = maps.Clone(a.Annotations)
	if n := old.Spec.TargetCPUUtilizationPercentage; n != nil {
		a.Spec.Metrics = append(a.Spec.Metrics, utilization(corev1.ResourceCPU, n))
	}
	var others []autoscalingv1.MetricSpec
	take(&a.ObjectMeta, metricsAnnotation, &others)
	for _, m := range others {
		a.Spec.Metrics = append(a.Spec.Metrics, metricToV2(m))
	}
	if len(a.Spec.Metrics) == 0 {
		a.Spec.Metrics = append(a.Spec.Metrics, utilization(corev1.ResourceCPU, new(int32(80))))
	}
	var current []autoscalingv1.MetricStatus
	if n := old.Status.CurrentCPUUtilizationPercentage; n != nil {
		cpu := &autoscalingv1.ResourceMetricStatus{Name: corev1.ResourceCPU, CurrentAverageUtilization: n}
		current = append(current, autoscalingv1.MetricStatus{Type: autoscalingv1.ResourceMetricSourceType, Resource: cpu})
	}
	take(&a.ObjectMeta, currentAnnotation, &current)
	for _, m := range current {
		a.Status.CurrentMetrics = append(a.Status.CurrentMetrics, metricStatusToV2(&m))
	}
	take(&a.ObjectMeta, conditionsAnnotation, &a.Status.Conditions)
	take(&a.ObjectMeta, behaviorAnnotation, &a.Spec.Behavior)
	if len(a.Annotations) == 0 {
		a.Annotations = nil
	}
	return a
}

func take[T any](meta *metav1.ObjectMeta, name string, into *T) {
	text, ok := meta.Annotations[name]
	if !ok {
		return
	}
	var value T
	if bounds.JSON([]byte(text), into) == nil && json.Unmarshal([]byte(text), &value) == nil {
		*into = value
		delete(meta.Annotations, name)
	}
}

func utilization(name corev1.ResourceName, percent *int32) autoscalingv2.MetricSpec {
	return autoscalingv2.MetricSpec{Type: autoscalingv2.ResourceMetricSourceType, Resource: &autoscalingv2.ResourceMetricSource{Name: name, Target: resourceTarget(percent, nil)}}
}

func resourceTarget(percent *int32, average *resource.Quantity) autoscalingv2.MetricTarget {
	if percent != nil {
		return autoscalingv2.MetricTarget{Type: autoscalingv2.UtilizationMetricType, AverageUtilization: percent}
	}
	return autoscalingv2.MetricTarget{Type: autoscalingv2.AverageValueMetricType, AverageValue: average}
}

func valueTarget(value, average *resource.Quantity) autoscalingv2.MetricTarget {
	if average != nil {
		return autoscalingv2.MetricTarget{Type: autoscalingv2.AverageValueMetricType, AverageValue: average, Value: value}
	}
	return autoscalingv2.MetricTarget{Type: autoscalingv2.ValueMetricType, Value: value}
}

func metricToV1(m autoscalingv2.MetricSpec) autoscalingv1.MetricSpec {
	old := autoscalingv1.MetricSpec{Type: autoscalingv1.MetricSourceType(m.Type)}
	switch {
	case m.Resource != nil:
		t := m.Resource.Target
		old.Resource = &autoscalingv1.ResourceMetricSource{Name: m.Resource.Name, TargetAverageUtilization: t.AverageUtilization, TargetAverageValue: t.AverageValue}
	case m.ContainerResource != nil:
		t := m.ContainerResource.Target
		old.ContainerResource = &autoscalingv1.ContainerResourceMetricSource{
			Name: m.ContainerResource.Name, Container: m.ContainerResource.Container, TargetAverageUtilization: t.AverageUtilization, TargetAverageValue: t.AverageValue,
		}
	case m.Pods != nil:
		old.Pods = &autoscalingv1.PodsMetricSource{MetricName: m.Pods.Metric.Name, Selector: m.Pods.Metric.Selector}
		if v := m.Pods.Target.AverageValue; v != nil {
			old.Pods.TargetAverageValue = *v
		}
	case m.Object != nil:
		old.Object = &autoscalingv1.ObjectMetricSource{
			Target: autoscalingv1.CrossVersionObjectReference(m.Object.DescribedObject), MetricName: m.Object.Metric.Name, Selector: m.Object.Metric.Selector, AverageValue: m.Object.Target.AverageValue,
		}
		if v := m.Object.Target.Value; v != nil {
			old.Object.TargetValue = *v
		}
	case m.External != nil:
		old.External = &autoscalingv1.ExternalMetricSource{
			MetricName: m.External.Metric.Name, MetricSelector: m.External.Metric.Selector, TargetValue: m.External.Target.Value, TargetAverageValue: m.External.Target.AverageValue,
		}
	}
	return old
}

func metricToV2(old autoscalingv1.MetricSpec) autoscalingv2.MetricSpec {
	m := autoscalingv2.MetricSpec{Type: autoscalingv2.MetricSourceType(old.Type)}
	switch {
	case old.Resource != nil:
		m.Resource = &autoscalingv2.ResourceMetricSource{Name: old.Resource.Name, Target: resourceTarget(old.Resource.TargetAverageUtilization, old.Resource.TargetAverageValue)}
	case old.ContainerResource != nil:
		r := old.ContainerResource
		m.ContainerResource = &autoscalingv2.ContainerResourceMetricSource{Name: r.Name, Container: r.Container, Target: resourceTarget(r.TargetAverageUtilization, r.TargetAverageValue)}
	case old.Pods != nil:
		m.Pods = &autoscalingv2.PodsMetricSource{
			Metric: autoscalingv2.MetricIdentifier{Name: old.Pods.MetricName, Selector: old.Pods.Selector}, Target: valueTarget(nil, &old.Pods.TargetAverageValue),
		}
	case old.Object != nil:
		var value *resource.Quantity
		if !old.Object.TargetValue.IsZero() {
			value = &old.Object.TargetValue
		}
		m.Object = &autoscalingv2.ObjectMetricSource{
			DescribedObject: autoscalingv2.CrossVersionObjectReference(old.Object.Target), Metric: autoscalingv2.MetricIdentifier{Name: old.Object.MetricName, Selector: old.Object.Selector},
			Target: valueTarget(value, old.Object.AverageValue),
		}
	case old.External != nil:
		m.External = &autoscalingv2.ExternalMetricSource{
			Metric: autoscalingv2.MetricIdentifier{Name: old.External.MetricName, Selector: old.External.MetricSelector}, Target: valueTarget(old.External.TargetValue, old.External.TargetAverageValue),
		}
	}
	return m
}

// metricStatusToV1 converts a metric's status from v2 to v1; metricStatusToV2 is the inverse.
func metricStatusToV1(m *autoscalingv2.MetricStatus) autoscalingv1.MetricStatus {
	old, now := autoscalingv1.MetricStatus{Type: autoscalingv1.MetricSourceType(m.Type)}, currentValue(m)
	value, average := ptr.Deref(now.Value, resource.Quantity{}), ptr.Deref(now.AverageValue, resource.Quantity{})
	if s := m.Resource; s != nil {
		old.Resource = &autoscalingv1.ResourceMetricStatus{Name: s.Name, CurrentAverageUtilization: now.AverageUtilization, CurrentAverageValue: average}
	}
	if s := m.ContainerResource; s != nil {
		old.ContainerResource = &autoscalingv1.ContainerResourceMetricStatus{
			Name: s.Name, Container: s.Container, CurrentAverageUtilization: now.AverageUtilization, CurrentAverageValue: average,
		}
	}
	if s := m.Pods; s != nil {
		old.Pods = &autoscalingv1.PodsMetricStatus{MetricName: s.Metric.Name, Selector: s.Metric.Selector, CurrentAverageValue: average}
	}
	if s := m.Object; s != nil {
		old.Object = &autoscalingv1.ObjectMetricStatus{
			Target:     autoscalingv1.CrossVersionObjectReference(s.DescribedObject),
			MetricName: s.Metric.Name, Selector: s.Metric.Selector, CurrentValue: value, AverageValue: now.AverageValue,
		}
	}
	if s := m.External; s != nil {
		old.External = &autoscalingv1.ExternalMetricStatus{
			MetricName: s.Metric.Name, MetricSelector: s.Metric.Selector, CurrentValue: value, CurrentAverageValue: now.AverageValue,
		}
	}
	return old
}

func metricStatusToV2(old *autoscalingv1.MetricStatus) autoscalingv2.MetricStatus {
	type metric = autoscalingv2.MetricIdentifier
	type reading = autoscalingv2.MetricValueStatus
	m := autoscalingv2.MetricStatus{Type: autoscalingv2.MetricSourceType(old.Type)}
	if s := old.Resource; s != nil {
		now := reading{AverageUtilization: s.CurrentAverageUtilization, AverageValue: &s.CurrentAverageValue}
		m.Resource = &autoscalingv2.ResourceMetricStatus{Name: s.Name, Current: now}
	}
	if s := old.ContainerResource; s != nil {
		now := reading{AverageUtilization: s.CurrentAverageUtilization, AverageValue: &s.CurrentAverageValue}
		m.ContainerResource = &autoscalingv2.ContainerResourceMetricStatus{Name: s.Name, Container: s.Container, Current: now}
	}
	if s := old.Pods; s != nil {
		now := reading{AverageValue: &s.CurrentAverageValue}
		m.Pods = &autoscalingv2.PodsMetricStatus{Metric: metric{Name: s.MetricName, Selector: s.Selector}, Current: now}
	}
	if s := old.Object; s != nil {
		now, of := reading{Value: &s.CurrentValue, AverageValue: s.AverageValue}, autoscalingv2.CrossVersionObjectReference(s.Target)
		m.Object = &autoscalingv2.ObjectMetricStatus{DescribedObject: of, Metric: metric{Name: s.MetricName, Selector: s.Selector}, Current: now}
	}
	if s := old.External; s != nil {
		now := reading{Value: &s.CurrentValue, AverageValue: s.CurrentAverageValue}
		m.External = &autoscalingv2.ExternalMetricStatus{Metric: metric{Name: s.MetricName, Selector: s.MetricSelector}, Current: now}
	}
	return m
}
