package defaults

import (
	autoscalingv2 "k8s.io/api/autoscaling/v2"
	corev1 "k8s.io/api/core/v1"
)

// HorizontalPodAutoscaler sets the defaults of an autoscaler. Its default target is 80% CPU
// utilization.
func HorizontalPodAutoscaler(a *autoscalingv2.HorizontalPodAutoscaler) {
	setNew(&a.Spec.MinReplicas, 1)
	if len(a.Spec.Metrics) == 0 {
		a.Spec.Metrics = []autoscalingv2.MetricSpec{{Type: autoscalingv2.ResourceMetricSourceType, Resource: &autoscalingv2.ResourceMetricSource{
			Name: corev1.ResourceCPU, Target: autoscalingv2.MetricTarget{Type: autoscalingv2.UtilizationMetricType, AverageUtilization: new(int32(80))},
		}}}
	}
	b := a.Spec.Behavior
	if b == nil {
		return
	}
	setNew(&b.ScaleUp, autoscalingv2.HPAScalingRules{})
	setNew(&b.ScaleUp.StabilizationWindowSeconds, 0)
	scalingRules(b.ScaleUp, autoscalingv2.HPAScalingPolicy{Type: autoscalingv2.PodsScalingPolicy, Value: 4, PeriodSeconds: 15})
	setNew(&b.ScaleDown, autoscalingv2.HPAScalingRules{})
	scalingRules(b.ScaleDown)
}

// scalingRules sets the default policy, which allows a change of 100% every 15 seconds.
func scalingRules(r *autoscalingv2.HPAScalingRules, more ...autoscalingv2.HPAScalingPolicy) {
	setNew(&r.SelectPolicy, autoscalingv2.MaxChangePolicySelect)
	if r.Policies == nil {
		r.Policies = append(more, autoscalingv2.HPAScalingPolicy{Type: autoscalingv2.PercentScalingPolicy, Value: 100, PeriodSeconds: 15})
	}
}
