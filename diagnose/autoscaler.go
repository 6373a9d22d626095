package diagnose

import (
	"fmt"

	autoscalingv2 "k8s.io/api/autoscaling/v2"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	aggregatorv1 "k8s.io/kube-aggregator/pkg/apis/apiregistration/v1"
)

// metricsGroups are the APIs that serve each type of metric.
var metricsGroups = map[string]string{
	"FailedGetResourceMetric":          "metrics.k8s.io",
	"FailedGetContainerResourceMetric": "metrics.k8s.io",
	"FailedGetPodsMetric":              "custom.metrics.k8s.io",
	"FailedGetObjectMetric":            "custom.metrics.k8s.io",
	"FailedGetExternalMetric":          "external.metrics.k8s.io",
}

func (q *inquiry) autoscaler(h *autoscalingv2.HorizontalPodAutoscaler) []*cause {
	if !q.asked(h) && !q.lasted(h.CreationTimestamp, brief) {
		return nil
	}
	ref := h.Spec.ScaleTargetRef
	var target object
	if r := resourceNamed(schema.FromAPIVersionAndKind(ref.APIVersion, ref.Kind).Group, ref.Kind); r != nil {
		var found presence
		if target, found = q.get(r, h.Namespace, ref.Name); found == missing {
			return q.certain(Finding{
				Code: "ScaleTargetMissing", Object: identify(h), Next: kubectl("edit", identify(h)),
				Cause: fmt.Sprintf("The target of autoscaler %s, %s %s, does not exist.", h.Name, ref.Kind, ref.Name),
			})
		}
	}
	for _, c := range h.Status.Conditions {
		f := Finding{Object: identify(h), Evidence: []string{about(h, c.Reason, c.Message)}, Next: kubectl("describe", identify(h))}
		switch {
		case c.Type == autoscalingv2.ScalingLimited:
			if c.Reason == "TooManyReplicas" && c.Status == corev1.ConditionTrue && q.asked(h) {
				f.Code, f.Severity, f.Next = "AutoscalerAtMaximum", Warning, kubectl("edit", identify(h))
				f.Cause = fmt.Sprintf("Autoscaler %s wants more than its maxReplicas of %d.", h.Name, h.Spec.MaxReplicas)
				return q.certain(f)
			}
		case c.Type != autoscalingv2.AbleToScale && c.Type != autoscalingv2.ScalingActive, c.Status != corev1.ConditionFalse, c.Reason == "ScalingDisabled":
		case metricsGroups[c.Reason] != "":
			return q.withoutMetrics(h, target, c, f)
		case q.lasted(c.LastTransitionTime, brief):
			f.Code, f.Cause = "AutoscalerFailing", fmt.Sprintf("Autoscaler %s cannot scale its target.", h.Name)
			return q.certain(f)
		}
	}
	return nil
}

// withoutMetrics checks the requests that a utilization refers to, the metrics API, and the pods.
func (q *inquiry) withoutMetrics(h *autoscalingv2.HorizontalPodAutoscaler, target object, c autoscalingv2.HorizontalPodAutoscalerCondition, f Finding) []*cause {
	if container, name := missingRequest(h, templateOf(target)); container != "" && metricsGroups[c.Reason] == "metrics.k8s.io" {
		f.Code, f.Object, f.Next = "ResourceRequestMissing", identify(target), kubectl("edit", identify(target))
		f.Cause = fmt.Sprintf("Autoscaler %s needs the utilization of %s, but container %s has no request for it.", h.Name, name, container)
		f.Certain = containsAny(c.Message, "missing request") // a LimitRange may give the pods one
		if f.Certain || q.lasted(c.LastTransitionTime, 2*slow) {
			return q.likely(f)
		}
	}
	group := metricsGroups[c.Reason]
	if all, ok := list[*aggregatorv1.APIService](q, ""); ok {
		services := filter(all, func(s *aggregatorv1.APIService) bool { return s.Spec.Group == group })
		if len(services) == 0 {
			f.Code, f.Object, f.Next = "MetricsAPIMissing", identify(h), kubectlIn("", "get", "apiservices")
			f.Cause = fmt.Sprintf("Autoscaler %s needs the API %s, which nothing in the cluster serves.", h.Name, group)
			return q.certain(f)
		}
		if causes := explainAll(q, services); causes != nil {
			return causes
		}
	}
	if target != nil {
		if causes := q.explain(target); causes != nil {
			return causes
		}
	}
	if !q.lasted(c.LastTransitionTime, 2*slow) { // new pods have no metrics yet
		return q.underWay("%s is waiting for metrics.", identify(h))
	}
	f.Code, f.Object, f.Next = "MetricsUnavailable", identify(h), kubectl("describe", identify(h))
	f.Cause = fmt.Sprintf("Autoscaler %s gets no values for one of its metrics.", h.Name)
	return q.likely(f)
}

// missingRequest returns a container that lacks the request to which a target utilization refers.
func missingRequest(h *autoscalingv2.HorizontalPodAutoscaler, template *corev1.PodTemplateSpec) (container string, name corev1.ResourceName) {
	for _, m := range h.Spec.Metrics {
		var only string
		switch {
		case template == nil:
			return "", ""
		case m.Resource != nil && m.Resource.Target.AverageUtilization != nil && template.Spec.Resources == nil:
			name = m.Resource.Name
		case m.ContainerResource != nil && m.ContainerResource.Target.AverageUtilization != nil:
			name, only = m.ContainerResource.Name, m.ContainerResource.Container
		default:
			continue
		}
		for _, c := range template.Spec.Containers {
			_, request := c.Resources.Requests[name]
			_, limit := c.Resources.Limits[name] // the default of the request
			if !request && !limit && (only == "" || only == c.Name) {
				return c.Name, name
			}
		}
	}
	return "", ""
}
