package validation

import (
	"math"
	"reflect"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/diff"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/apimachinery/pkg/util/validation/field"
	netutils "k8s.io/utils/net"

	"github.com/xebec-io/xebec/api/semantic"
)

// podUpdate allows changing images, lowering activeDeadlineSeconds, adding tolerations and removing
// scheduling gates. While the pod is gated, its node selection may also be narrowed.
func podUpdate(pod, old *corev1.Pod) field.ErrorList {
	errs, path := mirrorUpdate(pod, old), field.NewPath("spec")
	for _, list := range []struct {
		name    string
		is, was []corev1.Container
	}{{"containers", pod.Spec.Containers, old.Spec.Containers}, {"initContainers", pod.Spec.InitContainers, old.Spec.InitContainers}} {
		if len(list.is) != len(list.was) {
			return append(errs, field.Forbidden(path.Child(list.name), "pod updates may not add or remove containers"))
		}
	}
	errs = append(errs, deadlineUpdate(path.Child("activeDeadlineSeconds"), pod.Spec.ActiveDeadlineSeconds, old.Spec.ActiveDeadlineSeconds)...)
	errs = append(errs, tolerationsUpdate(path.Child("tolerations"), pod.Spec.Tolerations, old.Spec.Tolerations)...)
	for i, gate := range pod.Spec.SchedulingGates {
		if !slices.Contains(old.Spec.SchedulingGates, gate) {
			errs = append(errs, field.Forbidden(path.Child("schedulingGates").Index(i).Child("name"),
				"only deletion is allowed, but found new scheduling gate '"+gate.Name+"'"))
		}
	}
	if semantic.Equal(pod.Spec, old.Spec) {
		return errs
	}

	// Revert the mutable fields; no other difference is allowed.
	rest := pod.Spec.DeepCopy()
	for i := range rest.Containers {
		rest.Containers[i].Image = old.Spec.Containers[i].Image
	}
	for i := range rest.InitContainers {
		rest.InitContainers[i].Image = old.Spec.InitContainers[i].Image
	}
	rest.ActiveDeadlineSeconds = old.Spec.ActiveDeadlineSeconds
	rest.Tolerations = old.Spec.Tolerations
	rest.SchedulingGates = old.Spec.SchedulingGates
	if is, was := rest.TerminationGracePeriodSeconds, old.Spec.TerminationGracePeriodSeconds; is != nil && was != nil && *is == 1 && *was < 0 {
		rest.TerminationGracePeriodSeconds = was
	}
	if len(old.Spec.SchedulingGates) > 0 {
		errs = append(errs, narrowed(path, rest, &old.Spec)...)
	}
	if !semantic.Equal(*rest, old.Spec) {
		errs = append(errs, field.Forbidden(path, "pod updates may not change fields other than "+updatable+"\n"+diff.Diff(old.Spec, *rest)))
	}
	return errs
}

const updatable = "`spec.containers[*].image`,`spec.initContainers[*].image`,`spec.activeDeadlineSeconds`," +
	"`spec.tolerations` (only additions to existing tolerations)," +
	"`spec.terminationGracePeriodSeconds` (allow it to be set to 1 if it was previously negative)"

// mirrorUpdate rejects changes to the mirror pod annotation.
func mirrorUpdate(pod, old *corev1.Pod) field.ErrorList {
	is, marked := pod.Annotations[corev1.MirrorPodAnnotationKey]
	was, before := old.Annotations[corev1.MirrorPodAnnotationKey]
	path := field.NewPath("metadata", "annotations").Key(corev1.MirrorPodAnnotationKey)
	switch {
	case before && (!marked || is != was):
		return field.ErrorList{field.Forbidden(path, "may not remove or update mirror pod annotation")}
	case marked && !before:
		return field.ErrorList{field.Forbidden(path, "may not add mirror pod annotation")}
	}
	return nil
}

func deadlineUpdate(path *field.Path, is, was *int64) field.ErrorList {
	switch {
	case is == nil && was != nil:
		return field.ErrorList{field.Invalid(path, is, "must not update from a positive integer to nil value")}
	case is == nil:
		return nil
	case *is < 0 || *is > math.MaxInt32:
		return field.ErrorList{field.Invalid(path, *is, validation.InclusiveRangeError(0, math.MaxInt32))}
	case was != nil && *is > *was:
		return field.ErrorList{field.Invalid(path, *is, "must be less than or equal to previous value")}
	}
	return nil
}

func tolerationsUpdate(path *field.Path, is, was []corev1.Toleration) field.ErrorList {
	for _, old := range was {
		kept := slices.ContainsFunc(is, func(t corev1.Toleration) bool {
			t.TolerationSeconds = old.TolerationSeconds
			return reflect.DeepEqual(t, old)
		})
		if !kept {
			return field.ErrorList{field.Forbidden(path, "existing toleration can not be modified except its tolerationSeconds")}
		}
	}
	return nil
}

// narrowed validates that an update only narrows the node selection of a gated pod, and then resets
// that selection in spec to the old one.
func narrowed(path *field.Path, spec, old *corev1.PodSpec) (errs field.ErrorList) {
	for key, value := range old.NodeSelector {
		if is, ok := spec.NodeSelector[key]; !ok || is != value {
			errs = append(errs, field.Invalid(path.Child("nodeSelector"), spec.NodeSelector,
				"only additions to spec.nodeSelector are allowed (no mutations or deletions)"))
			break
		}
	}
	spec.NodeSelector = old.NodeSelector

	is, was := nodeTerms(spec.Affinity), nodeTerms(old.Affinity)
	at := path.Child("affinity", "nodeAffinity", requiredTerms, "nodeSelectorTerms")
	if len(was) > 0 && len(is) != len(was) {
		errs = append(errs, field.Invalid(at, is, "no additions/deletions to non-empty NodeSelectorTerms list are allowed"))
	} else {
		for i := range was {
			if !extends(is[i].MatchExpressions, was[i].MatchExpressions) || !extends(is[i].MatchFields, was[i].MatchFields) ||
				len(was[i].MatchExpressions)+len(was[i].MatchFields) == 0 && len(is[i].MatchExpressions)+len(is[i].MatchFields) > 0 {
				errs = append(errs, field.Invalid(at.Index(i), is[i], "only additions are allowed (no mutations or deletions)"))
			}
		}
	}
	var before *corev1.NodeAffinity
	if old.Affinity != nil {
		before = old.Affinity.NodeAffinity
	}
	if spec.Affinity == nil && before != nil {
		spec.Affinity = &corev1.Affinity{}
	}
	if spec.Affinity != nil {
		spec.Affinity.NodeAffinity = before
		if old.Affinity == nil && *spec.Affinity == (corev1.Affinity{}) {
			spec.Affinity = nil
		}
	}
	return errs
}

func nodeTerms(a *corev1.Affinity) []corev1.NodeSelectorTerm {
	if a == nil || a.NodeAffinity == nil || a.NodeAffinity.RequiredDuringSchedulingIgnoredDuringExecution == nil {
		return nil
	}
	return a.NodeAffinity.RequiredDuringSchedulingIgnoredDuringExecution.NodeSelectorTerms
}

func extends(is, was []corev1.NodeSelectorRequirement) bool {
	return len(is) >= len(was) && (len(was) == 0 || semantic.Equal(is[:len(was)], was))
}

// PodStatus validates a status update by the kubelet or the scheduler.
func PodStatus(pod, old *corev1.Pod) field.ErrorList {
	s, path := &pod.Status, field.NewPath("status")
	errs := append(mirrorUpdate(pod, old), podDevices(path, pod)...)
	for i, c := range s.Conditions {
		at := path.Child("conditions").Index(i)
		if c.ObservedGeneration < 0 {
			errs = append(errs, field.Invalid(at.Child("observedGeneration"), c.ObservedGeneration, "must be a non-negative integer"))
		}
		if c.Type != corev1.PodScheduled && c.Type != corev1.PodReady && c.Type != corev1.PodInitialized {
			errs = append(errs, qualifiedName(at.Child("Type"), string(c.Type))...)
		}
	}
	if name := s.NominatedNodeName; name != "" && name != old.Status.NominatedNodeName {
		at := path.Child("nominatedNodeName")
		errs = append(errs, nodeName(at, name)...)
		if old.Spec.NodeName != "" {
			errs = append(errs, field.Forbidden(at, "may not be set on pods that are already bound to a node"))
		}
	}
	if s.ObservedGeneration < 0 {
		errs = append(errs, field.Invalid(path.Child("observedGeneration"), s.ObservedGeneration, "must be a non-negative integer"))
	}
	errs = append(errs, immutable(path.Child("qosClass"), s.QOSClass, old.Status.QOSClass)...)

	errs = append(errs, revived(path.Child("containerStatuses"), s.ContainerStatuses, old.Status.ContainerStatuses, &old.Spec)...)
	errs = append(errs, revived(path.Child("initContainerStatuses"), s.InitContainerStatuses, old.Status.InitContainerStatuses, &old.Spec)...)
	errs = append(errs, revived(path.Child("ephemeralContainerStatuses"), s.EphemeralContainerStatuses, old.Status.EphemeralContainerStatuses, nil)...)

	var is, was []string
	for _, a := range s.PodIPs {
		is = append(is, a.IP)
	}
	for _, a := range old.Status.PodIPs {
		was = append(was, a.IP)
	}
	errs = append(errs, addresses(path.Child("podIPs"), s.PodIPs, is, was)...)
	is, was = nil, nil
	for _, a := range s.HostIPs {
		is = append(is, a.IP)
	}
	for _, a := range old.Status.HostIPs {
		was = append(was, a.IP)
	}
	if len(is) > 0 && is[0] != s.HostIP {
		errs = append(errs, field.Invalid(path.Child("hostIPs").Index(0).Child("ip"), is[0], "must be equal to `hostIP`"))
	}
	return append(errs, addresses(path.Child("hostIPs"), s.HostIPs, is, was)...)
}

func addresses(path *field.Path, shown any, is, was []string) (errs field.ErrorList) {
	for i, address := range is {
		errs = append(errs, ip(path.Index(i), address, was)...)
	}
	if len(is) > 1 {
		if both, err := netutils.IsDualStackIPStrings(is); err != nil || !both || len(is) > 2 {
			errs = append(errs, field.Invalid(path, shown, "may specify no more than one IP for each IP family"))
		}
	}
	return errs
}

// revived rejects a transition from terminated back to running for a container that cannot restart,
// which indicates a stale or faulty report. spec is nil for containers that never restart.
func revived(path *field.Path, is, was []corev1.ContainerStatus, spec *corev1.PodSpec) (errs field.ErrorList) {
	for i, old := range was {
		if old.State.Terminated == nil {
			continue
		}
		j := slices.IndexFunc(is, func(s corev1.ContainerStatus) bool { return s.Name == old.Name })
		if j >= 0 && is[j].State.Terminated == nil && !mayRestart(spec, old.Name, old.State.Terminated.ExitCode) {
			errs = append(errs, field.Forbidden(path.Index(i).Child("state"), "may not be transitioned to non-terminated state"))
		}
	}
	return errs
}

// mayRestart applies the container's restart rules, then its restart policy, then the pod's.
func mayRestart(spec *corev1.PodSpec, name string, exitCode int32) bool {
	if spec == nil {
		return false
	}
	policy := spec.RestartPolicy
	for _, c := range containers(field.NewPath("spec"), spec) {
		for _, rule := range c.RestartPolicyRules {
			if rule.Action == corev1.ContainerRestartRuleActionRestartAllContainers {
				return true // Any container can trigger a restart of all.
			}
			if codes := rule.ExitCodes; c.Name == name && codes != nil &&
				slices.Contains(codes.Values, exitCode) == (codes.Operator == corev1.ContainerRestartRuleOnExitCodesOpIn) {
				return true
			}
		}
		if c.Name == name && c.RestartPolicy != nil {
			policy = corev1.RestartPolicy(*c.RestartPolicy)
		}
	}
	return policy == corev1.RestartPolicyAlways || policy == corev1.RestartPolicyOnFailure && exitCode != 0
}
