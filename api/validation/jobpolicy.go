package validation

import (
	"fmt"
	"math"
	"slices"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/validation/field"
	"k8s.io/utils/ptr"

	"github.com/xebec-io/xebec/api/indexes"
)

// These limits bound the size of the index lists in a Job's status.
const (
	manyIndexes      = 100_000
	scatteredIndexes = 10_000 // for a Job with more than manyIndexes, whose failures leave gaps
)

// maxJobRules limits the rules of a policy, and the patterns of a rule.
const maxJobRules = 20

func indexed(spec *batchv1.JobSpec) bool {
	return ptr.Deref(spec.CompletionMode, "") == batchv1.IndexedCompletion
}

// jobPolicies validates the completion mode, the backoff limits, and the success and failure
// policies.
func jobPolicies(path *field.Path, spec *batchv1.JobSpec) field.ErrorList {
	const needsIndexes = "requires indexed completion mode"
	var f errorList
	perIndex := path.Child("backoffLimitPerIndex")
	f.requiredIf(spec.MaxFailedIndexes != nil && spec.BackoffLimitPerIndex == nil, perIndex, "when maxFailedIndexes is specified")
	mode := ptr.Deref(spec.CompletionMode, batchv1.NonIndexedCompletion)
	f.add(supportedValue(path.Child("completionMode"), mode, batchv1.NonIndexedCompletion, batchv1.IndexedCompletion)...)
	switch mode {
	case batchv1.IndexedCompletion:
		f.indexBounds(path, spec)
	case batchv1.NonIndexedCompletion:
		f.invalidIf(spec.BackoffLimitPerIndex != nil, perIndex, spec.BackoffLimitPerIndex, needsIndexes)
		f.invalidIf(spec.MaxFailedIndexes != nil, path.Child("maxFailedIndexes"), spec.MaxFailedIndexes, needsIndexes)
	}
	if at, p := path.Child("successPolicy"), spec.SuccessPolicy; p != nil && !f.invalidIf(!indexed(spec), at, p, needsIndexes) {
		f.successRules(at.Child("rules"), p.Rules, int(ptr.Deref(spec.Completions, math.MaxInt32)))
	}
	replacements := []batchv1.PodReplacementPolicy{batchv1.Failed, batchv1.TerminatingOrFailed}
	if spec.PodFailurePolicy != nil {
		replacements = replacements[:1]
		f.failureRules(path.Child("podFailurePolicy", "rules"), spec)
		restart := spec.Template.Spec.RestartPolicy
		f.invalidIf(restart == corev1.RestartPolicyOnFailure, path.Child("template", "spec", "restartPolicy"), restart,
			`only "Never" is supported when podFailurePolicy is specified`)
	}
	if p := spec.PodReplacementPolicy; p != nil {
		f.add(supportedValue(path.Child("podReplacementPolicy"), *p, replacements...)...)
	}
	return f.errs
}

func (f *errorList) indexBounds(path *field.Path, spec *batchv1.JobSpec) {
	bound := func(name string, n *int32, limit int32, when string) {
		f.invalidIf(n != nil && *n > limit, path.Child(name), n, "must be less than or equal to %d%s", limit, when)
	}
	bound("parallelism", spec.Parallelism, manyIndexes, " when completion mode is Indexed")
	bound("maxFailedIndexes", spec.MaxFailedIndexes, manyIndexes, "")
	if f.requiredIf(spec.Completions == nil, path.Child("completions"), "when completion mode is Indexed") {
		return
	}
	at, failures := path.Child("maxFailedIndexes"), spec.MaxFailedIndexes
	f.invalidIf(failures != nil && *failures > *spec.Completions, at, failures, "must be less than or equal to completions")
	if *spec.Completions > manyIndexes && spec.BackoffLimitPerIndex != nil {
		f.requiredIf(failures == nil, at, fmt.Sprint("must be specified when completions is above ", manyIndexes))
		when := fmt.Sprintf(" when completions are above %d and used with backoff limit per index", manyIndexes)
		bound("parallelism", spec.Parallelism, scatteredIndexes, when)
		bound("maxFailedIndexes", failures, scatteredIndexes, when)
	}
}

func (f *errorList) successRules(path *field.Path, rules []batchv1.SuccessPolicyRule, completions int) {
	f.requiredIf(len(rules) == 0, path, "at least one rules must be specified when the successPolicy is specified")
	f.tooMany(path, len(rules), maxJobRules)
	for at, rule := range each(path, rules) {
		f.requiredIf(*rule == batchv1.SuccessPolicyRule{}, at, "at least one of succeededCount or succeededIndexes must be specified")
		text := ptr.Deref(rule.SucceededIndexes, "")
		f.tooLong(at.Child("succeededIndexes"), len(text), 64<<10)
		named := f.indexList(at, "succeededIndexes", text, completions).Len()
		if at, n := at.Child("succeededCount"), rule.SucceededCount; n != nil {
			f.add(nonNegative(at, *n)...)
			f.invalidIf(int(*n) > completions, at, *n, "must be less than or equal to %d (the number of specified completions)", completions)
			f.invalidIf(rule.SucceededIndexes != nil && int(*n) > named, at, *n,
				"must be less than or equal to %d (the number of indexes in the specified succeededIndexes field)", named)
		}
	}
}

func (f *errorList) indexList(parent *field.Path, name, text string, completions int) indexes.Set {
	set, err := indexes.Parse(text, completions)
	f.invalidIf(err != nil, parent.Child(name), text, "error parsing %s: %v", name, err)
	return set
}

func (f *errorList) failureRules(path *field.Path, spec *batchv1.JobSpec) {
	if f.tooMany(path, len(spec.PodFailurePolicy.Rules), maxJobRules) {
		return
	}
	for at, rule := range each(path, spec.PodFailurePolicy.Rules) {
		f.choice(at.Child("action"), string(rule.Action), "Count", "FailIndex", "FailJob", "Ignore")
		f.invalidIf(rule.Action == batchv1.PodFailurePolicyActionFailIndex && spec.BackoffLimitPerIndex == nil,
			at.Child("action"), rule.Action, "requires the backoffLimitPerIndex to be set")
		codes, conditions := rule.OnExitCodes != nil, len(rule.OnPodConditions) > 0
		f.invalidIf(codes && conditions, at, field.OmitValueType{}, "specifying both OnExitCodes and OnPodConditions is not supported")
		f.invalidIf(!codes && !conditions, at, field.OmitValueType{}, "specifying one of OnExitCodes and OnPodConditions is required")
		if codes {
			f.exitCodes(at.Child("onExitCodes"), rule.OnExitCodes, &spec.Template.Spec)
		}
		f.tooMany(at.Child("onPodConditions"), len(rule.OnPodConditions), maxJobRules)
		for at, pattern := range each(at.Child("onPodConditions"), rule.OnPodConditions) {
			f.add(qualifiedName(at.Child("type"), string(pattern.Type))...)
			f.choice(at.Child("status"), string(pattern.Status), "False", "True", "Unknown")
		}
	}
}

func (f *errorList) exitCodes(path *field.Path, r *batchv1.PodFailurePolicyOnExitCodesRequirement, pod *corev1.PodSpec) {
	f.choice(path.Child("operator"), string(r.Operator), "In", "NotIn")
	if name := r.ContainerName; name != nil {
		known := slices.ContainsFunc(slices.Concat(pod.InitContainers, pod.Containers), func(c corev1.Container) bool { return c.Name == *name })
		f.invalidIf(!known, path.Child("containerName"), *name, "must be one of the container or initContainer names in the pod template")
	}
	if path = path.Child("values"); f.tooMany(path, len(r.Values), 255) {
		return
	}
	f.invalidIf(len(r.Values) == 0, path, r.Values, "at least one value is required")
	f.invalidIf(!slices.IsSorted(r.Values), path, r.Values, "must be ordered")
	f.add(duplicates(path, r.Values, itself)...)
	for at, code := range each(path, r.Values) {
		f.invalidIf(*code == 0 && r.Operator == batchv1.PodFailurePolicyOnExitCodesOpIn, at, 0, "must not be 0 for the In operator")
	}
}

// choice is like oneOf, but it also lists the valid values if the value is missing.
func (f *errorList) choice(path *field.Path, value string, supported ...string) {
	if !f.requiredIf(value == "", path, fmt.Sprintf("valid values: %q", supported)) {
		f.add(supportedValue(path, value, supported...)...)
	}
}
