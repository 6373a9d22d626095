package job

import (
	"fmt"
	"slices"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/utils/ptr"

	"github.com/xebec-io/xebec/api/indexes"
	"github.com/xebec-io/xebec/controllers/pod"
)

// hasFailed reports whether a pod counts as failed. A terminating pod does, unless
// podReplacementPolicy is Failed.
func hasFailed(spec *batchv1.JobSpec, p *corev1.Pod) bool {
	if pod.Terminal(p) || p.DeletionTimestamp == nil {
		return p.Status.Phase == corev1.PodFailed
	}
	return !awaitsEnds(spec) || ptr.Deref(p.DeletionGracePeriodSeconds, 0) == 0 // only the finalizer keeps that one
}

// awaitsEnds reports whether a job replaces a pod only when it has ended.
func awaitsEnds(spec *batchv1.JobSpec) bool {
	return ptr.Deref(spec.PodReplacementPolicy, "") == batchv1.Failed
}

// consequence returns the action of the first podFailurePolicy rule that matches p, and a message.
func consequence(spec *batchv1.JobSpec, p *corev1.Pod) (action batchv1.PodFailurePolicyAction, why string) {
	if policy := spec.PodFailurePolicy; policy != nil {
		for i, rule := range policy.Rules {
			if sign := symptom(&rule, p); sign != "" {
				return rule.Action, fmt.Sprintf("%s matching %s rule at index %d", sign, rule.Action, i)
			}
		}
	}
	return batchv1.PodFailurePolicyActionCount, ""
}

// symptom describes what a rule matches in a pod. It is empty if the rule does not match.
func symptom(rule *batchv1.PodFailurePolicyRule, p *corev1.Pod) string {
	for _, pattern := range rule.OnPodConditions {
		if c := pod.Condition(p, pattern.Type); c != nil && c.Status == pattern.Status {
			return fmt.Sprintf("Pod %s/%s has condition %s", p.Namespace, p.Name, c.Type)
		}
	}
	codes := rule.OnExitCodes
	if codes == nil {
		return ""
	}
	for _, c := range slices.Concat(p.Status.ContainerStatuses, p.Status.InitContainerStatuses) {
		end := c.State.Terminated
		if end == nil || end.ExitCode == 0 || ptr.Deref(codes.ContainerName, c.Name) != c.Name {
			continue
		}
		if slices.Contains(codes.Values, end.ExitCode) == (codes.Operator == batchv1.PodFailurePolicyOnExitCodesOpIn) {
			return fmt.Sprintf("Container %s for pod %s/%s failed with exit code %d", c.Name, p.Namespace, p.Name, end.ExitCode)
		}
	}
	return ""
}

// metRule returns the first rule of a successPolicy that the completed indexes meet, or -1.
func metRule(policy *batchv1.SuccessPolicy, completed indexes.Set) int {
	if policy == nil || completed.Len() == 0 {
		return -1
	}
	return slices.IndexFunc(policy.Rules, func(rule batchv1.SuccessPolicyRule) bool {
		if rule.SucceededIndexes == nil {
			return completed.Len() >= int(*rule.SucceededCount)
		}
		named := readIndexes(*rule.SucceededIndexes)
		return named.Len() > 0 && completed.Common(named).Len() >= int(ptr.Deref(rule.SucceededCount, int32(named.Len())))
	})
}
