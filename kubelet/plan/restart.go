package plan

import (
	"slices"

	corev1 "k8s.io/api/core/v1"
)

// restarts reports whether the restart rules and policy require a restart of the terminated
// container c.
func restarts(pod *corev1.Pod, spec *corev1.Container, init bool, c *Container) bool {
	if init && !IsSidecar(spec) && c.succeeded() {
		return false // A completed init container is not restarted, even under the Always policy.
	}
	if ruleAction(spec, c) != "" {
		return true
	}
	policy := restartPolicy(pod, spec)
	return policy != corev1.RestartPolicyNever && (policy != corev1.RestartPolicyOnFailure || !c.succeeded() || c.Unhealthy)
}

// Lost returns a verdict if the runtime has no record of a container that was running and must not
// run twice, as after its state was wiped.
func Lost(pod *corev1.Pod, o *Observed) (Verdict, bool) {
	for _, status := range pod.Status.ContainerStatuses {
		i := slices.IndexFunc(pod.Spec.Containers, func(c corev1.Container) bool { return c.Name == status.Name })
		if i >= 0 && status.State.Running != nil && o.latest(status.Name, "") == nil && restartPolicy(pod, &pod.Spec.Containers[i]) == corev1.RestartPolicyNever {
			return Verdict{Reason: "ContainerStatusUnknown", Message: "The container runtime has lost container " + status.Name + ", which may not be restarted"}, true
		}
	}
	return Verdict{}, false
}

func restartPolicy(pod *corev1.Pod, spec *corev1.Container) corev1.RestartPolicy {
	if spec.RestartPolicy != nil {
		return corev1.RestartPolicy(*spec.RestartPolicy)
	}
	return pod.Spec.RestartPolicy
}

// ruleAction returns the action of the first restart rule that matches c's exit code, or "".
func ruleAction(spec *corev1.Container, c *Container) corev1.ContainerRestartRuleAction {
	for _, rule := range spec.RestartPolicyRules {
		codes := rule.ExitCodes
		if c.State == Exited && codes != nil &&
			slices.Contains(codes.Values, c.ExitCode) == (codes.Operator == corev1.ContainerRestartRuleOnExitCodesOpIn) {
			return rule.Action
		}
	}
	return ""
}

// inEpoch returns a copy of o that knows the pod's current epoch.
//
// The RestartAllContainers action starts the pod over in its sandbox. Each such run is an epoch,
// and every container records the epoch that it was started in. An epoch ends when one of its
// containers exits with a code that has this action. Upstream removes the old containers instead.
// Keeping them preserves their logs and restart counts, and needs no state outside the runtime.
func (o *Observed) inEpoch(pod *corev1.Pod) *Observed {
	view := *o
	for i := range o.Containers {
		view.epoch = max(view.epoch, o.Containers[i].Epoch)
	}
	for _, spec := range slices.Concat(pod.Spec.InitContainers, pod.Spec.Containers) {
		c := view.current(spec.Name, "")
		if c != nil && !o.Stopping && ruleAction(&spec, c) == corev1.ContainerRestartRuleActionRestartAllContainers {
			view.epoch, view.trigger = view.epoch+1, c
			break
		}
	}
	return &view
}

// current is like latest, but ignores instances of an earlier epoch.
func (o *Observed) current(name, sandbox string) *Container {
	if c := o.latest(name, sandbox); c != nil && c.Epoch >= o.epoch {
		return c
	}
	return nil
}

// canRestartAll reports whether a container of the pod has a RestartAllContainers rule.
func canRestartAll(pod *corev1.Pod) bool {
	for _, spec := range slices.Concat(pod.Spec.InitContainers, pod.Spec.Containers) {
		for _, rule := range spec.RestartPolicyRules {
			if rule.Action == corev1.ContainerRestartRuleActionRestartAllContainers {
				return true
			}
		}
	}
	return false
}
