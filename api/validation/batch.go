package validation

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	metavalidation "k8s.io/apimachinery/pkg/apis/meta/v1/validation"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/apimachinery/pkg/util/validation/field"
	"k8s.io/utils/ptr"

	"github.com/xebec-io/xebec/api/schedule"
	"github.com/xebec-io/xebec/api/semantic"
)

// Job validates a Job. Its template is immutable, except for the fields that a suspended Job may
// change.
func Job(j, old *batchv1.Job) field.ErrorList {
	spec, path := &j.Spec, field.NewPath("spec")
	errs := jobSpec(path, spec)
	if spec.Selector == nil {
		errs = append(errs, field.Required(path.Child("selector"), ""))
	} else {
		errs = append(errs, metavalidation.ValidateLabelSelector(spec.Selector, metavalidation.LabelSelectorValidationOptions{}, path.Child("selector"))...)
	}
	if selector, err := metav1.LabelSelectorAsSelector(spec.Selector); err == nil && !selector.Matches(labels.Set(spec.Template.Labels)) {
		errs = append(errs, field.Invalid(path.Child("template", "metadata", "labels"), spec.Template.Labels, "`selector` does not match template `labels`"))
	}
	if n := ptr.Deref(spec.Completions, 0); indexed(spec) && n > 0 {
		if host := fmt.Sprintf("%s-%d", j.Name, n-1); len(validation.IsDNS1123Label(host)) > 0 {
			errs = append(errs, field.Invalid(field.NewPath("metadata", "name"), j.Name, "will not able to create pod with invalid DNS label: "+host))
		}
	}
	if old == nil {
		return append(errs, generatedLabels(j)...)
	}
	if n := spec.Completions; !indexed(spec) {
		errs = append(errs, immutable(path.Child("completions"), n, old.Spec.Completions)...)
	} else if n != nil && !ptr.Equal(n, old.Spec.Completions) && !ptr.Equal(n, spec.Parallelism) {
		errs = append(errs, field.Invalid(path.Child("completions"), n, "can only be modified in tandem with spec.parallelism"))
	}
	errs = append(errs, immutable(path.Child("podFailurePolicy"), spec.PodFailurePolicy, old.Spec.PodFailurePolicy)...)
	errs = append(errs, immutable(path.Child("successPolicy"), spec.SuccessPolicy, old.Spec.SuccessPolicy)...)
	errs = append(errs, immutable(path.Child("backoffLimitPerIndex"), spec.BackoffLimitPerIndex, old.Spec.BackoffLimitPerIndex)...)
	errs = append(errs, immutable(path.Child("selector"), spec.Selector, old.Spec.Selector)...)
	errs = append(errs, immutable(path.Child("completionMode"), spec.CompletionMode, old.Spec.CompletionMode)...)
	errs = append(errs, immutable(path.Child("managedBy"), spec.ManagedBy, old.Spec.ManagedBy)...)
	return append(errs, immutable(path.Child("template"), spec.Template, changeableTemplate(&spec.Template, old))...)
}

// generatedLabels validates the generated labels and selector of a Job without a manual selector.
func generatedLabels(j *batchv1.Job) (errs field.ErrorList) {
	if ptr.Deref(j.Spec.ManualSelector, false) {
		return nil
	}
	at, uid := field.NewPath("spec", "template", "metadata", "labels"), string(j.UID)
	own := labels.Set{"controller-uid": uid, "job-name": j.Name, batchv1.ControllerUidLabel: uid, batchv1.JobNameLabel: j.Name}
	for _, key := range slices.Sorted(maps.Keys(own)) {
		if actual, ok := j.Spec.Template.Labels[key]; !ok {
			errs = append(errs, field.Required(at.Key(key), "must be '"+own[key]+"'"))
		} else if actual != own[key] {
			errs = append(errs, field.Invalid(at.Key(key), j.Spec.Template.Labels, "must be '"+own[key]+"'"))
		}
	}
	if selector, err := metav1.LabelSelectorAsSelector(j.Spec.Selector); err == nil && !selector.Matches(own) {
		errs = append(errs, field.Invalid(field.NewPath("spec", "selector"), j.Spec.Selector, "`selector` not auto-generated"))
	}
	return errs
}

// changeableTemplate returns the template that an update must equal. That is the old template,
// except that a suspended Job without active pods may change its scheduling directives and
// container resources.
func changeableTemplate(now *corev1.PodTemplateSpec, job *batchv1.Job) corev1.PodTemplateSpec {
	suspended := job.Status.StartTime == nil
	for _, c := range job.Status.Conditions {
		suspended = suspended || c.Type == batchv1.JobSuspended && c.Status == corev1.ConditionTrue
	}
	if !ptr.Deref(job.Spec.Suspend, false) || !suspended || job.Status.Active > 0 {
		return job.Spec.Template
	}
	old := *job.Spec.Template.DeepCopy()
	old.Labels, old.Annotations = maps.Clone(now.Labels), maps.Clone(now.Annotations)
	old.Spec.NodeSelector, old.Spec.Tolerations, old.Spec.SchedulingGates = now.Spec.NodeSelector, now.Spec.Tolerations, now.Spec.SchedulingGates
	switch {
	case now.Spec.Affinity != nil:
		if old.Spec.Affinity == nil {
			old.Spec.Affinity = &corev1.Affinity{}
		}
		old.Spec.Affinity.NodeAffinity = now.Spec.Affinity.NodeAffinity
	case old.Spec.Affinity != nil:
		old.Spec.Affinity.NodeAffinity = nil
		if semantic.Equal(old.Spec.Affinity, &corev1.Affinity{}) {
			old.Spec.Affinity = nil
		}
	}
	for _, c := range []struct{ now, old []corev1.Container }{{now.Spec.Containers, old.Spec.Containers}, {now.Spec.InitContainers, old.Spec.InitContainers}} {
		for i := range c.old {
			if i < len(c.now) && c.now[i].Name == c.old[i].Name {
				c.old[i].Resources = c.now[i].Resources
			}
		}
	}
	return old
}

// jobSpec validates the spec of a Job, or of a CronJob's job template.
func jobSpec(path *field.Path, spec *batchv1.JobSpec) (errs field.ErrorList) {
	for _, n := range []struct {
		name string
		is   *int32
	}{
		{"parallelism", spec.Parallelism}, {"completions", spec.Completions}, {"backoffLimit", spec.BackoffLimit}, {"ttlSecondsAfterFinished", spec.TTLSecondsAfterFinished},
		{"backoffLimitPerIndex", spec.BackoffLimitPerIndex}, {"maxFailedIndexes", spec.MaxFailedIndexes},
	} {
		if n.is != nil {
			errs = append(errs, nonNegative(path.Child(n.name), *n.is)...)
		}
	}
	if n := spec.ActiveDeadlineSeconds; n != nil {
		errs = append(errs, nonNegative(path.Child("activeDeadlineSeconds"), *n)...)
	}
	if spec.ManagedBy != nil {
		errs = append(errs, validation.IsDomainPrefixedPath(path.Child("managedBy"), *spec.ManagedBy)...)
		if len(*spec.ManagedBy) > 63 {
			errs = append(errs, field.TooLong(path.Child("managedBy"), "", 63))
		}
	}
	errs = append(errs, jobPolicies(path, spec)...)
	errs = append(errs, podTemplate(path.Child("template"), &spec.Template)...)
	switch at := path.Child("template", "spec", "restartPolicy"); spec.Template.Spec.RestartPolicy {
	case corev1.RestartPolicyOnFailure, corev1.RestartPolicyNever:
	case corev1.RestartPolicyAlways, "":
		errs = append(errs, field.Required(at, `valid values: "OnFailure", "Never"`))
	default:
		errs = append(errs, field.NotSupported(at, spec.Template.Spec.RestartPolicy, []corev1.RestartPolicy{corev1.RestartPolicyOnFailure, corev1.RestartPolicyNever}))
	}
	return errs
}

// longestCronJobName leaves room for the timestamp suffix in the names of its Jobs.
const longestCronJobName = 52

// CronJob checks a cron job.
func CronJob(c, old *batchv1.CronJob) (errs field.ErrorList) {
	if old == nil && len(c.Name) > longestCronJobName {
		errs = append(errs, field.Invalid(field.NewPath("metadata", "name"), c.Name, "must be no more than 52 characters"))
	}
	spec, path := &c.Spec, field.NewPath("spec")
	errs = append(errs, cronTimes(path, spec)...)
	if n := spec.StartingDeadlineSeconds; n != nil {
		errs = append(errs, nonNegative(path.Child("startingDeadlineSeconds"), *n)...)
	}
	errs = append(errs, oneOf(path.Child("concurrencyPolicy"), spec.ConcurrencyPolicy, batchv1.AllowConcurrent, batchv1.ForbidConcurrent, batchv1.ReplaceConcurrent)...)
	if n := spec.SuccessfulJobsHistoryLimit; n != nil {
		errs = append(errs, nonNegative(path.Child("successfulJobsHistoryLimit"), *n)...)
	}
	if n := spec.FailedJobsHistoryLimit; n != nil {
		errs = append(errs, nonNegative(path.Child("failedJobsHistoryLimit"), *n)...)
	}
	at := path.Child("jobTemplate", "spec")
	errs = append(errs, jobSpec(at, &spec.JobTemplate.Spec)...)
	if selector := spec.JobTemplate.Spec.Selector; selector != nil {
		errs = append(errs, field.Invalid(at.Child("selector"), selector, "`selector` will be auto-generated"))
	}
	if ptr.Deref(spec.JobTemplate.Spec.ManualSelector, false) {
		errs = append(errs, field.NotSupported(at.Child("manualSelector"), spec.JobTemplate.Spec.ManualSelector, []string{"nil", "false"}))
	}
	return errs
}

// cronTimes validates the schedule and time zone of a CronJob.
func cronTimes(path *field.Path, spec *batchv1.CronJobSpec) (errs field.ErrorList) {
	at := path.Child("schedule")
	if spec.Schedule == "" {
		errs = append(errs, field.Required(at, ""))
	} else if _, err := schedule.Parse(spec.Schedule, nil); err != nil {
		errs = append(errs, field.Invalid(at, spec.Schedule, err.Error()))
	}
	if strings.Contains(spec.Schedule, "TZ") {
		errs = append(errs, field.Invalid(at, spec.Schedule, "cannot use TZ or CRON_TZ in schedule, use timeZone field instead"))
	}
	switch zone, at := spec.TimeZone, path.Child("timeZone"); {
	case zone == nil:
	case *zone == "":
		errs = append(errs, field.Invalid(at, zone, "timeZone must be nil or non-empty string"))
	case strings.EqualFold(*zone, "Local"):
		errs = append(errs, field.Invalid(at, zone, "timeZone must be an explicit time zone as defined in https://www.iana.org/time-zones"))
	default:
		if _, err := time.LoadLocation(*zone); err != nil {
			errs = append(errs, field.Invalid(at, zone, "unknown time zone "+*zone))
		}
	}
	return errs
}
