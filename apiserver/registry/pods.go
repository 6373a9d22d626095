package registry

import (
	"strconv"

	"google.golang.org/protobuf/encoding/protowire"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/xebec-io/xebec/api/defaults"
	"github.com/xebec-io/xebec/api/validation"
)

func pods() *Resource {
	return &Resource{
		Version: "v1", Kind: "Pod", Name: "pods", Singular: "pod", ShortNames: []string{"po"}, Categories: []string{"all"}, Namespaced: true,
		Prefix:  "pods",
		New:     func() Object { return &corev1.Pod{} },
		NewList: func() runtime.Object { return &corev1.PodList{} },

		Default:       change(defaults.Pod),
		PrepareCreate: change(preparePod),
		PrepareUpdate: changeFrom(preparePodUpdate),
		Validate:      answerFrom(validation.Pod),
		Warnings: answerFrom(func(pod, old *corev1.Pod) []string {
			if old != nil { // People seldom change pods by hand, and nodes do it often.
				return nil
			}
			return validation.PodWarnings(pod)
		}),
		Status:         changeFrom(preparePodStatus),
		ValidateStatus: answerFrom(validation.PodStatus),
		Parts: []Part{
			{Name: "ephemeralcontainers", Prepare: changeFrom(preparePodEphemeralContainers), Validate: answerFrom(validation.PodEphemeralContainers)},
			{Name: "resize", Prepare: changeFrom(preparePodResize), Validate: answerFrom(validation.PodResize)},
		},
		Actions: []Action{
			{Name: "attach", Version: "v1", Kind: "PodAttachOptions", Verbs: metav1.Verbs{"create", "get"}},
			{Name: "binding", Version: "v1", Kind: "Binding", Verbs: metav1.Verbs{"create"}},
			{Name: "eviction", Group: "policy", Version: "v1", Kind: "Eviction", Verbs: metav1.Verbs{"create"}},
			{Name: "exec", Version: "v1", Kind: "PodExecOptions", Verbs: metav1.Verbs{"create", "get"}},
			{Name: "log", Version: "v1", Kind: "Pod", Verbs: metav1.Verbs{"get"}},
			{Name: "portforward", Version: "v1", Kind: "PodPortForwardOptions", Verbs: metav1.Verbs{"create", "get"}},
			proxied("PodProxyOptions"),
		},
		GracePeriod:   podGracePeriod,
		ReturnDeleted: true,

		Index: "spec.nodeName", IndexPath: []protowire.Number{2, 10},
		Fields: answer(func(pod *corev1.Pod) fields.Set {
			return fields.Set{
				"spec.nodeName":            pod.Spec.NodeName,
				"spec.restartPolicy":       string(pod.Spec.RestartPolicy),
				"spec.schedulerName":       pod.Spec.SchedulerName,
				"spec.serviceAccountName":  pod.Spec.ServiceAccountName,
				"spec.hostNetwork":         strconv.FormatBool(pod.Spec.HostNetwork),
				"status.phase":             string(pod.Status.Phase),
				"status.podIP":             pod.Status.PodIP,
				"status.nominatedNodeName": pod.Status.NominatedNodeName,
			}
		}),
		Columns: podColumns,
		Cells:   cells(podCells),
	}
}

func preparePod(pod *corev1.Pod) {
	pod.Generation = 1
	pod.Status = corev1.PodStatus{Phase: corev1.PodPending}
	if len(pod.Spec.SchedulingGates) > 0 {
		pod.Status.Conditions = []corev1.PodCondition{{
			Type: corev1.PodScheduled, Status: corev1.ConditionFalse, Reason: corev1.PodReasonSchedulingGated,
			Message: "Scheduling is blocked due to non-empty scheduling gates", LastTransitionTime: pod.CreationTimestamp,
		}}
	}
	dropDisabledFields(&pod.Spec)
	resolveLabelKeys(pod)
	defaults.PodLevelResources(pod)
	pod.Status.QOSClass = defaults.QOSClass(pod)
}

func preparePodUpdate(pod, old *corev1.Pod) {
	pod.Status = old.Status
	dropDisabledFields(&pod.Spec)
	if pod.Spec.Resources == nil { // An old client that does not know the field.
		pod.Spec.Resources = old.Spec.Resources.DeepCopy()
	}
	countChange(pod, old, pod.Spec, old.Spec)
}

// preparePodEphemeralContainers leaves of an update nothing but the ephemeral containers.
func preparePodEphemeralContainers(pod, old *corev1.Pod) {
	containers := pod.Spec.EphemeralContainers
	keepPod(pod, old)
	pod.Spec.EphemeralContainers = containers
	dropDisabledFields(&pod.Spec)
	countChange(pod, old, pod.Spec, old.Spec)
}

// preparePodResize leaves of an update nothing but what containers may use. Containers that come in another order, or by other names, are left for validation to refuse.
func preparePodResize(pod, old *corev1.Pod) {
	containers, initContainers, resources := pod.Spec.Containers, pod.Spec.InitContainers, pod.Spec.Resources
	keepPod(pod, old)
	pod.Spec.Containers, pod.Spec.InitContainers = resized(containers, old.Spec.Containers), resized(initContainers, old.Spec.InitContainers)
	if resources != nil { // an old client does not know the field
		pod.Spec.Resources = resources
	}
	dropDisabledFields(&pod.Spec)
	countChange(pod, old, pod.Spec, old.Spec)
}

// keepPod brings back what only other requests may change. Who writes the fields is still recorded.
func keepPod(pod, old *corev1.Pod) {
	managers := pod.ManagedFields
	pod.ObjectMeta, pod.Spec, pod.Status = *old.ObjectMeta.DeepCopy(), *old.Spec.DeepCopy(), old.Status
	pod.ManagedFields = managers
}

func resized(is, was []corev1.Container) []corev1.Container {
	if len(is) != len(was) {
		return is
	}
	merged := make([]corev1.Container, len(was))
	for i := range was {
		if is[i].Name != was[i].Name {
			return is
		}
		merged[i] = *was[i].DeepCopy()
		merged[i].Resources, merged[i].ResizePolicy = is[i].Resources, is[i].ResizePolicy
	}
	return merged
}

// preparePodStatus lets kubelets and the scheduler write what they observe. Owner references and the deletion stay as they
// are: old kubelets damage them.
func preparePodStatus(pod, old *corev1.Pod) {
	pod.Spec = old.Spec
	pod.DeletionTimestamp = old.DeletionTimestamp
	pod.DeletionGracePeriodSeconds = old.DeletionGracePeriodSeconds
	pod.OwnerReferences = old.OwnerReferences
	pod.Status.NodeAllocatableResourceClaimStatuses, pod.Status.VolumeHealth = nil, nil // of features that are off
	if pod.Status.QOSClass == "" {
		pod.Status.QOSClass = old.Status.QOSClass
	}
	if pod.Status.ResourceClaimStatuses == nil {
		pod.Status.ResourceClaimStatuses = old.Status.ResourceClaimStatuses
	}
	if pod.Status.ExtendedResourceClaimStatus == nil {
		pod.Status.ExtendedResourceClaimStatus = old.Status.ExtendedResourceClaimStatus
	}
	keepObservedGenerations(&pod.Status, &old.Status)
}

// keepObservedGenerations protects what generation a status was written for from clients that do not know the field.
func keepObservedGenerations(status, old *corev1.PodStatus) {
	if status.ObservedGeneration == 0 {
		status.ObservedGeneration = old.ObservedGeneration
	}
	known := map[corev1.PodConditionType]int64{}
	for _, c := range old.Conditions {
		known[c.Type] = c.ObservedGeneration
	}
	for i := range status.Conditions {
		if c := &status.Conditions[i]; c.ObservedGeneration == 0 {
			c.ObservedGeneration = known[c.Type]
		}
	}
}

// podGracePeriod gives containers time to end. There is nothing to wait for where none runs.
func podGracePeriod(obj Object, asked *int64) int64 {
	pod := obj.(*corev1.Pod)
	if pod.Spec.NodeName == "" || pod.Status.Phase == corev1.PodFailed || pod.Status.Phase == corev1.PodSucceeded {
		return 0
	}
	if asked == nil {
		asked = pod.Spec.TerminationGracePeriodSeconds
	}
	switch {
	case asked == nil:
		return 0
	case *asked < 0:
		return 1
	}
	return *asked
}

// resolveLabelKeys writes the pod's own values of matchLabelKeys and mismatchLabelKeys into the selectors beside them, so
// that the scheduler has only selectors to look at. A nil selector matches nothing and stays so.
func resolveLabelKeys(pod *corev1.Pod) {
	add := func(selector *metav1.LabelSelector, keys []string, operator metav1.LabelSelectorOperator) {
		for _, key := range keys {
			if value, ok := pod.Labels[key]; ok && selector != nil {
				selector.MatchExpressions = append(selector.MatchExpressions,
					metav1.LabelSelectorRequirement{Key: key, Operator: operator, Values: []string{value}})
			}
		}
	}
	for term := range affinityTerms(pod.Spec.Affinity) {
		add(term.LabelSelector, term.MatchLabelKeys, metav1.LabelSelectorOpIn)
		add(term.LabelSelector, term.MismatchLabelKeys, metav1.LabelSelectorOpNotIn)
	}
	for i := range pod.Spec.TopologySpreadConstraints {
		c := &pod.Spec.TopologySpreadConstraints[i]
		add(c.LabelSelector, c.MatchLabelKeys, metav1.LabelSelectorOpIn)
	}
}

// affinityTerms yields every term about other pods, required or preferred, near or apart.
func affinityTerms(affinity *corev1.Affinity) func(yield func(*corev1.PodAffinityTerm) bool) {
	return func(yield func(*corev1.PodAffinityTerm) bool) {
		if affinity == nil {
			return
		}
		var required [][]corev1.PodAffinityTerm
		var preferred [][]corev1.WeightedPodAffinityTerm
		if near := affinity.PodAffinity; near != nil {
			required = append(required, near.RequiredDuringSchedulingIgnoredDuringExecution)
			preferred = append(preferred, near.PreferredDuringSchedulingIgnoredDuringExecution)
		}
		if apart := affinity.PodAntiAffinity; apart != nil {
			required = append(required, apart.RequiredDuringSchedulingIgnoredDuringExecution)
			preferred = append(preferred, apart.PreferredDuringSchedulingIgnoredDuringExecution)
		}
		for _, terms := range required {
			for i := range terms {
				if !yield(&terms[i]) {
					return
				}
			}
		}
		for _, terms := range preferred {
			for i := range terms {
				if !yield(&terms[i].PodAffinityTerm) {
					return
				}
			}
		}
	}
}
