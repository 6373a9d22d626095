package registry

import (
	"fmt"
	"slices"
	"strconv"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/duration"
	"k8s.io/apimachinery/pkg/util/validation/field"
	"k8s.io/utils/ptr"

	"github.com/xebec-io/xebec/api/defaults"
	"github.com/xebec-io/xebec/api/validation"
)

func jobs() *Resource {
	return &Resource{
		Group: "batch", Version: "v1", Kind: "Job", Name: "jobs", Singular: "job", Categories: []string{"all"}, Namespaced: true,
		Prefix: "jobs",

		LeavesDependents: true,
		New:              func() Object { return &batchv1.Job{} },
		NewList:          func() runtime.Object { return &batchv1.JobList{} },

		Default: mutator(defaults.Job), DefaultsMetadata: true,
		PrepareCreate: mutator(func(j *batchv1.Job) {
			generateSelector(j)
			defaults.Job(j) // A Job without labels gets those of its template, as every read shows.
			j.Status = batchv1.JobStatus{}
			j.Generation = 1
			dropDisabledJobFields(&j.Spec)
		}),
		PrepareUpdate: mutatorWithOld(func(j, old *batchv1.Job) {
			j.Status = old.Status
			dropDisabledJobFields(&j.Spec)
			bumpGeneration(j, old, j.Spec, old.Spec)
		}),
		Validate: typedWithOld(validation.Job),
		Warnings: typedWithOld(func(j, old *batchv1.Job) []string {
			return workloadWarnings(j, old, field.NewPath("spec", "template"), &j.Spec.Template)
		}),
		Status:         mutatorWithOld(func(j, old *batchv1.Job) { j.Spec = old.Spec }),
		ValidateStatus: typedWithOld(validation.JobStatus),

		Fields: typed(func(j *batchv1.Job) fields.Set {
			return fields.Set{"status.successful": strconv.Itoa(int(j.Status.Succeeded))}
		}),
		Columns: slices.Concat([]metav1.TableColumnDefinition{
			nameColumn,
			column("Status", "Status of the job."),
			column("Completions", batchv1.JobStatus{}.SwaggerDoc()["succeeded"]),
			column("Duration", "Time required to complete the job."),
			ageColumn,
		}, templateColumns, []metav1.TableColumnDefinition{
			wide(column("Selector", batchv1.JobSpec{}.SwaggerDoc()["selector"])),
		}),
		Cells: cells(func(j *batchv1.Job, now time.Time) []any {
			wanted := "1"
			if n := j.Spec.Completions; n != nil {
				wanted = strconv.Itoa(int(*n))
			} else if n := ptr.Deref(j.Spec.Parallelism, 0); n > 1 {
				wanted = fmt.Sprintf("1 of %d", n)
			}
			took := ""
			if start, end := j.Status.StartTime, j.Status.CompletionTime; start != nil && end != nil {
				took = duration.HumanDuration(end.Sub(start.Time))
			} else if start != nil {
				took = duration.HumanDuration(now.Sub(start.Time))
			}
			return slices.Concat([]any{
				j.Name, jobPhase(j), fmt.Sprintf("%d/%s", j.Status.Succeeded, wanted), took, age(j.CreationTimestamp.Time, now),
			}, templateCells(&j.Spec.Template), []any{metav1.FormatLabelSelector(j.Spec.Selector)})
		}),
	}
}

// generateSelector gives a Job without a manual selector one that matches only its own pods.
func generateSelector(j *batchv1.Job) {
	if ptr.Deref(j.Spec.ManualSelector, false) {
		return
	}
	if j.Spec.Template.Labels == nil {
		j.Spec.Template.Labels = map[string]string{}
	}
	uid := string(j.UID)
	for label, value := range map[string]string{ // the unprefixed labels are for old clients
		"job-name": j.Name, batchv1.JobNameLabel: j.Name, "controller-uid": uid, batchv1.ControllerUidLabel: uid,
	} {
		if _, ok := j.Spec.Template.Labels[label]; !ok { // validation rejects any other value
			j.Spec.Template.Labels[label] = value
		}
	}
	if j.Spec.Selector == nil {
		j.Spec.Selector = &metav1.LabelSelector{}
	}
	if j.Spec.Selector.MatchLabels == nil {
		j.Spec.Selector.MatchLabels = map[string]string{}
	}
	if _, ok := j.Spec.Selector.MatchLabels[batchv1.ControllerUidLabel]; !ok {
		j.Spec.Selector.MatchLabels[batchv1.ControllerUidLabel] = uid
	}
}

func dropDisabledJobFields(spec *batchv1.JobSpec) {
	spec.Scheduling = nil
	dropDisabledFields(&spec.Template.Spec)
}

// jobPhase is a job's state in one word.
func jobPhase(j *batchv1.Job) string {
	is := func(kind batchv1.JobConditionType) bool {
		return slices.ContainsFunc(j.Status.Conditions, func(c batchv1.JobCondition) bool { return c.Type == kind && c.Status == corev1.ConditionTrue })
	}
	switch {
	case is(batchv1.JobComplete):
		return "Complete"
	case is(batchv1.JobFailed):
		return "Failed"
	case j.DeletionTimestamp != nil:
		return "Terminating"
	}
	for _, kind := range []batchv1.JobConditionType{batchv1.JobSuspended, batchv1.JobFailureTarget, batchv1.JobSuccessCriteriaMet} {
		if is(kind) {
			return string(kind)
		}
	}
	return "Running"
}
