package registry

import (
	"slices"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/validation/field"
	"k8s.io/utils/ptr"

	"github.com/xebec-io/xebec/api/defaults"
	"github.com/xebec-io/xebec/api/validation"
)

func cronJobs() *Resource {
	return &Resource{
		Group: "batch", Version: "v1", Kind: "CronJob", Name: "cronjobs", Singular: "cronjob",
		ShortNames: []string{"cj"}, Categories: []string{"all"}, Namespaced: true,
		Prefix:  "cronjobs",
		New:     func() Object { return &batchv1.CronJob{} },
		NewList: func() runtime.Object { return &batchv1.CronJobList{} },

		Default: mutator(defaults.CronJob),
		PrepareCreate: mutator(func(c *batchv1.CronJob) {
			c.Status = batchv1.CronJobStatus{}
			c.Generation = 1
			dropDisabledJobFields(&c.Spec.JobTemplate.Spec)
		}),
		PrepareUpdate: mutatorWithOld(func(c, old *batchv1.CronJob) {
			c.Status = old.Status
			dropDisabledJobFields(&c.Spec.JobTemplate.Spec)
			bumpGeneration(c, old, c.Spec, old.Spec)
		}),
		Validate: typedWithOld(validation.CronJob),
		Warnings: typedWithOld(func(c, old *batchv1.CronJob) []string {
			return workloadWarnings(c, old, field.NewPath("spec", "jobTemplate", "spec", "template"), &c.Spec.JobTemplate.Spec.Template)
		}),
		Status: mutatorWithOld(func(c, old *batchv1.CronJob) { c.Spec = old.Spec }),

		Columns: slices.Concat([]metav1.TableColumnDefinition{
			nameColumn,
			column("Schedule", batchv1.CronJobSpec{}.SwaggerDoc()["schedule"]),
			column("Timezone", batchv1.CronJobSpec{}.SwaggerDoc()["timeZone"]),
			{Name: "Suspend", Type: "boolean", Description: batchv1.CronJobSpec{}.SwaggerDoc()["suspend"]},
			numberColumn("Active", batchv1.CronJobStatus{}.SwaggerDoc()["active"]),
			column("Last Schedule", batchv1.CronJobStatus{}.SwaggerDoc()["lastScheduleTime"]),
			ageColumn,
		}, templateColumns, []metav1.TableColumnDefinition{
			wide(column("Selector", batchv1.JobSpec{}.SwaggerDoc()["selector"])),
		}),
		Cells: cells(func(c *batchv1.CronJob, now time.Time) []any {
			last, suspended := none, "False"
			if t := c.Status.LastScheduleTime; t != nil {
				last = age(t.Time, now)
			}
			if ptr.Deref(c.Spec.Suspend, false) {
				suspended = "True"
			}
			job := &c.Spec.JobTemplate.Spec
			return slices.Concat([]any{
				c.Name, c.Spec.Schedule, ptr.Deref(c.Spec.TimeZone, none), suspended, int64(len(c.Status.Active)), last, age(c.CreationTimestamp.Time, now),
			}, templateCells(&job.Template), []any{metav1.FormatLabelSelector(job.Selector)})
		}),
	}
}
