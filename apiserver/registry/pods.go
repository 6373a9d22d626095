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

		Default:       mutator(defaults.Pod),
		PrepareCreate: mutator(preparePod),
		PrepareUpdate: mutatorWithOld(preparePodUpdate),
		Validate:      typedWithOld(validation.Pod),
		Warnings: typedWithOld(func(pod, old *corev1.Pod) []string {
			if old != nil {
				// Updates mostly come from nodes, not from people who would read a warning.
				return nil
			}
			return validation.PodWarnings(pod)
		}),
		Status:         mutatorWithOld(preparePodStatus),
		ValidateStatus: typedWithOld(validation.PodStatus),
		Parts: []Part{
			{Name: "ephemeralcontainers", Prepare: mutatorWithOld(preparePodEphemeralContainers), Validate: typedWithOld(validation.PodEphemeralContainers)},
			{Name: "resize", Prepare: mutatorWithOld(preparePodResize), Validate: typedWithOld(validation.PodResize)},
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
		Fields: typed(func(pod *corev1.Pod) fields.Set {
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
	bumpGeneration(pod, old, pod.Spec, old.Spec)
}

// preparePodEphemeralContainers discards all changes of an update except those to the ephemeral
// containers.
func preparePodEphemeralContainers(pod, old *corev1.Pod) {
	containers := pod.Spec.EphemeralContainers
	keepPod(pod, old)
	pod.Spec.EphemeralContainers = containers
	dropDisabledFields(&pod.Spec)
	bumpGeneration(pod, old, pod.Spec, old.Spec)
}

// preparePodResize discards all changes of an update except those to resources and resize policies.
// Reordered or renamed containers are left for validation to reject.
func preparePodResize(pod, old *corev1.Pod) {
	containers, initContainers, resources := pod.Spec.Containers, pod.Spec.InitContainers, pod.Spec.Resources
	keepPod(pod, old)
	pod.Spec.Containers, pod.Spec.InitContainers = resized(containers, old.Spec.Containers), resized(initContainers, old.Spec.InitContainers)
	if resources != nil { // an old client does not know the field
		pod.Spec.Resources = resources
	}
	dropDisabledFields(&pod.Spec)
	bumpGeneration(pod, old, pod.Spec, old.Spec)
}

// keepPod resets the metadata, spec and status to their old values, except for managedFields.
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

// preparePodStatus prepares a status update by a kubelet or the scheduler. It preserves the owner
// references and the deletion fields, which old kubelets corrupt.
func preparePodStatus(pod, old *corev1.Pod) {
	pod.Spec = old.Spec
	pod.DeletionTimestamp = old.DeletionTimestamp
	pod.DeletionGracePeriodSeconds = old.DeletionGracePeriodSeconds
	pod.OwnerReferences = old.OwnerReferences
	// These fields are behind disabled feature gates.
	pod.Status.NodeAllocatableResourceClaimStatuses, pod.Status.VolumeHealth = nil, nil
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

// keepObservedGenerations preserves observedGeneration in updates from clients that do not know the
// field.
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

// podGracePeriod returns the grace period of a deletion. It is 0 for a pod that is unscheduled or
// has terminated.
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

// resolveLabelKeys merges the pod's values for matchLabelKeys and mismatchLabelKeys into the
// adjacent label selectors, so that the scheduler needs only the selectors. A nil selector matches
// nothing and stays nil.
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

// affinityTerms yields all pod affinity and anti-affinity terms, both required and preferred.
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
