package validation

import (
	"fmt"
	"math"
	"slices"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/apimachinery/pkg/util/validation/field"
	"k8s.io/utils/ptr"
)

// JobStatus validates that a Job's status is consistent, and that a terminal state is final. An
// inconsistency that the Job already has (its spec may have changed since) does not block other
// updates.
func JobStatus(j, old *batchv1.Job) field.ErrorList {
	var f errorList
	had := sets.New[string]()
	for _, e := range jobContradictions(old) {
		had.Insert(e.Error())
	}
	f.add(slices.DeleteFunc(jobContradictions(j), func(e *field.Error) bool { return had.Has(e.Error()) })...)

	path, is, was := field.NewPath("status"), &j.Status, &old.Status
	elastic := indexed(&j.Spec) && ptr.Equal(j.Spec.Completions, j.Spec.Parallelism)
	f.invalidIf(is.Failed < was.Failed, path.Child("failed"), is.Failed, "cannot decrease the failed counter")
	f.invalidIf(is.Succeeded < was.Succeeded && !elastic, path.Child("succeeded"), is.Succeeded, "cannot decrease the succeeded counter")
	undone := func(kind batchv1.JobConditionType) bool { return jobIs(old, kind) && !jobIs(j, kind) }
	at := path.Child("conditions")
	for _, kind := range []batchv1.JobConditionType{batchv1.JobFailed, batchv1.JobComplete, batchv1.JobFailureTarget} {
		f.invalidIf(undone(kind), at, field.OmitValueType{}, "cannot disable the terminal %s=True condition", kind)
	}
	f.invalidIf(undone(batchv1.JobSuccessCriteriaMet), at, field.OmitValueType{}, "cannot disable the SuccessCriteriaMet=True condition")
	if is.CompletionTime != nil && was.CompletionTime != nil {
		f.add(immutable(path.Child("completionTime"), is.CompletionTime, was.CompletionTime)...)
	}
	running := was.StartTime != nil && !ptr.Deref(j.Spec.Suspend, false) && !undone(batchv1.JobSuspended)
	f.invalidIf(running && !was.StartTime.Equal(is.StartTime), path.Child("startTime"), is.StartTime,
		"field is immutable for unsuspended job once set")
	return f.errs
}

func jobContradictions(j *batchv1.Job) field.ErrorList {
	var f errorList
	path, s := field.NewPath("status"), &j.Status
	ready, terminating := ptr.Deref(s.Ready, 0), ptr.Deref(s.Terminating, 0)
	for _, c := range []count{{"active", s.Active}, {"succeeded", s.Succeeded}, {"failed", s.Failed}, {"ready", ready}, {"terminating", terminating}} {
		f.add(nonNegative(path.Child(c.name), c.is)...)
	}
	f.invalidIf(s.Ready != nil && ready > s.Active, path.Child("ready"), ready, "cannot set more ready pods than active")
	uncounted, seen := path.Child("uncountedTerminatedPods"), map[types.UID]bool{}
	note := func(name string, list []types.UID) {
		for at, uid := range each(uncounted.Child(name), list) {
			if !f.invalidIf(*uid == "", at, *uid, "must not be empty") && seen[*uid] {
				f.add(field.Duplicate(at, *uid))
			}
			seen[*uid] = true
		}
	}
	if pods := s.UncountedTerminatedPods; pods != nil {
		note("succeeded", pods.Succeeded)
		note("failed", pods.Failed)
	}
	if jobIs(j, batchv1.JobComplete) || jobIs(j, batchv1.JobFailed) {
		neverRan := ptr.Deref(j.Spec.Suspend, false) && ptr.Deref(j.Spec.Completions, 1) == 0
		f.requiredIf(s.StartTime == nil && !neverRan, path.Child("startTime"), "startTime is required for finished job")
		f.invalidIf(s.Active > 0, path.Child("active"), s.Active, "active>0 is invalid for finished job")
		f.invalidIf(terminating > 0, path.Child("terminating"), terminating, "terminating>0 is invalid for finished job")
		f.invalidIf(len(seen) > 0, uncounted, s.UncountedTerminatedPods, "must be empty for finished job")
	}
	f.jobEnd(path, j)
	f.jobIndexes(path, j)
	return f.errs
}

// jobEnd validates that a Job has at most one terminal condition, preceded by the matching interim
// condition.
func (f *errorList) jobEnd(path *field.Path, j *batchv1.Job) {
	complete, completing := jobIs(j, batchv1.JobComplete), jobIs(j, batchv1.JobSuccessCriteriaMet)
	failed, failing := jobIs(j, batchv1.JobFailed), jobIs(j, batchv1.JobFailureTarget)
	never := func(wrong bool, what string) {
		f.invalidIf(wrong, path.Child("conditions"), field.OmitValueType{}, "cannot set %s", what)
	}
	never(complete && failed, "Complete=True and Failed=true conditions")
	never(complete && failing, "Complete=True and FailureTarget=true conditions")
	never(completing && failed, "SuccessCriteriaMet=True and Failed=true conditions")
	never(completing && failing, "SuccessCriteriaMet=True and FailureTarget=true conditions")
	never(failed && !failing, "Failed=True condition without the FailureTarget=true condition")
	never(complete && !completing, "Complete=True condition without the SuccessCriteriaMet=true condition")
	at, end := path.Child("completionTime"), j.Status.CompletionTime
	f.requiredIf(complete && end == nil, at, "completionTime is required for Complete jobs")
	f.invalidIf(!complete && end != nil, at, end, "cannot set completionTime when there is no Complete=True condition")
	f.invalidIf(end.Before(j.Status.StartTime), at, end, "must be equal to or after `startTime`")
}

func (f *errorList) jobIndexes(path *field.Path, j *batchv1.Job) {
	s, completions := &j.Status, int(ptr.Deref(j.Spec.Completions, math.MaxInt32))
	done := f.indexList(path, "completedIndexes", s.CompletedIndexes, completions)
	f.invalidIf(s.CompletedIndexes != "" && !indexed(&j.Spec), path.Child("completedIndexes"), s.CompletedIndexes,
		"cannot set non-empty completedIndexes when non-indexed completion mode")
	switch at, text := path.Child("failedIndexes"), s.FailedIndexes; {
	case text == nil:
	case j.Spec.BackoffLimitPerIndex == nil:
		f.add(field.Invalid(at, *text, "cannot set non-null failedIndexes when backoffLimitPerIndex is null"))
	default:
		if both := f.indexList(path, "failedIndexes", *text, completions).Common(done); both.Len() > 0 {
			f.add(field.Invalid(at, *text, fmt.Sprint("failedIndexes and completedIndexes overlap at index: ", both.First())))
		}
	}
}

func jobIs(j *batchv1.Job, kind batchv1.JobConditionType) bool {
	return slices.ContainsFunc(j.Status.Conditions, func(c batchv1.JobCondition) bool { return c.Type == kind && c.Status == corev1.ConditionTrue })
}
