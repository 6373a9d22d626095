package admission

import (
	"context"

	corev1 "k8s.io/api/core/v1"
	schedulingv1 "k8s.io/api/scheduling/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/xebec-io/xebec/api/validation"
)

var priorityClasses = schema.GroupResource{Group: schedulingv1.GroupName, Resource: "priorityclasses"}

// defaultClass returns the global default PriorityClass, or nil.
func defaultClass(cluster Cluster) (*schedulingv1.PriorityClass, error) {
	all, err := cluster.List(priorityClasses, "")
	if err != nil {
		return nil, err
	}
	var found *schedulingv1.PriorityClass
	for _, obj := range all {
		if c := obj.(*schedulingv1.PriorityClass); c.GlobalDefault && (found == nil || c.Value < found.Value) {
			found = c
		}
	}
	return found, nil
}

// setPriority sets a pod's priority and preemption policy from its PriorityClass.
func setPriority(ctx context.Context, a *Attributes, cluster Cluster) error {
	pod := a.Object.(*corev1.Pod)
	if old, ok := a.Old.(*corev1.Pod); ok {
		if pod.Spec.Priority == nil {
			pod.Spec.Priority = old.Spec.Priority
		}
		if pod.Spec.PreemptionPolicy == nil {
			pod.Spec.PreemptionPolicy = old.Spec.PreemptionPolicy
		}
		return nil
	}
	priority, policy := int32(0), corev1.PreemptLowerPriority
	class, err := classOf(ctx, pod, cluster)
	switch {
	case err != nil:
		return err
	case class != nil:
		priority = class.Value
		if class.PreemptionPolicy != nil {
			policy = *class.PreemptionPolicy
		}
		pod.Spec.PriorityClassName = class.Name
	case pod.Spec.PriorityClassName != "":
		return forbidden(a, "no PriorityClass with name %v was found", pod.Spec.PriorityClassName)
	}
	if pod.Spec.Priority != nil && *pod.Spec.Priority != priority {
		return forbidden(a, "the integer value of priority (%d) must not be provided in pod spec; priority admission controller computed %d from the given PriorityClass name", *pod.Spec.Priority, priority)
	}
	if pod.Spec.PreemptionPolicy != nil && *pod.Spec.PreemptionPolicy != policy {
		return forbidden(a, "the string value of PreemptionPolicy (%s) must not be provided in pod spec; priority admission controller computed %s from the given PriorityClass name", *pod.Spec.PreemptionPolicy, policy)
	}
	pod.Spec.Priority, pod.Spec.PreemptionPolicy = &priority, &policy
	return nil
}

func classOf(ctx context.Context, pod *corev1.Pod, cluster Cluster) (*schedulingv1.PriorityClass, error) {
	name := pod.Spec.PriorityClassName
	if name == "" {
		return defaultClass(cluster)
	}
	found, err := cluster.Get(ctx, priorityClasses, "", name)
	if err != nil {
		return nil, err
	}
	if class, ok := found.(*schedulingv1.PriorityClass); ok {
		return class, nil
	}
	if value, ok := validation.SystemPriorities[name]; ok {
		// A new cluster has not created the system classes yet.
		class := &schedulingv1.PriorityClass{Value: value}
		class.Name = name
		return class, nil
	}
	return nil, nil
}

// checkSingleDefault rejects a second global default PriorityClass.
func checkSingleDefault(_ context.Context, a *Attributes, cluster Cluster) error {
	class := a.Object.(*schedulingv1.PriorityClass)
	if !class.GlobalDefault {
		return nil
	}
	other, err := defaultClass(cluster)
	if err != nil {
		return err
	}
	if other != nil && other.Name != class.Name {
		return forbidden(a, "PriorityClass %v is already marked as globalDefault. Only one default can exist", other.Name)
	}
	return nil
}
