// Package cronjob creates Jobs on the schedule of each CronJob and deletes old finished Jobs.
//
// plan decides what to do from the schedule and the existing Jobs; the controller carries it out.
//
// The name of a Job follows from its scheduled time, so the Jobs themselves record which times have
// run, even if the write of status.lastScheduleTime is lost. Jobs that a user starts by hand count
// for the history limits, but not for the concurrency policy.
package cronjob

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"

	"github.com/xebec-io/xebec/api/schedule"
	"github.com/xebec-io/xebec/internal/kube/seconds"
)

var kind = batchv1.SchemeGroupVersion.WithKind("CronJob")

type observed struct {
	cron  *batchv1.CronJob
	jobs  []*batchv1.Job // that it controls
	times schedule.Schedule
	now   time.Time
}

type plan struct {
	replace []*batchv1.Job // active, and to be deleted before start is created
	start   *batchv1.Job
	status  batchv1.CronJobStatus // after replace, but without start
	prune   []*batchv1.Job        // finished, and beyond the history limits
	missed  string                // event message for a scheduled time that passed without a Job
	again   time.Duration         // until the next scheduled time; 0: there is none
}

func decide(o observed) (p plan) {
	spec := &o.cron.Spec
	p = plan{status: batchv1.CronJobStatus{LastScheduleTime: o.cron.Status.LastScheduleTime, LastSuccessfulTime: o.cron.Status.LastSuccessfulTime}}
	var active, succeeded, failed []*batchv1.Job
	for _, j := range o.jobs {
		at, scheduled := scheduledTime(o.cron, j)
		if last := p.status.LastScheduleTime; scheduled && (last == nil || at.After(last.Time)) {
			p.status.LastScheduleTime = &metav1.Time{Time: at}
		}
		switch {
		case is(j, batchv1.JobComplete):
			succeeded = append(succeeded, j)
			if end := j.Status.CompletionTime; end != nil && (p.status.LastSuccessfulTime == nil || end.After(p.status.LastSuccessfulTime.Time)) {
				p.status.LastSuccessfulTime = end
			}
		case is(j, batchv1.JobFailed):
			failed = append(failed, j)
		case scheduled:
			active = append(active, j)
		}
	}
	p.prune = slices.Concat(oldest(succeeded, ptr.Deref(spec.SuccessfulJobsHistoryLimit, 3)), oldest(failed, ptr.Deref(spec.FailedJobsHistoryLimit, 1)))
	defer func() {
		slices.SortFunc(active, func(a, b *batchv1.Job) int { return cmp.Compare(a.Name, b.Name) })
		for _, j := range active {
			p.status.Active = append(p.status.Active, reference(j))
		}
	}()
	if ptr.Deref(spec.Suspend, false) || o.cron.DeletionTimestamp != nil {
		return p
	}
	if next := o.times.Next(o.now); !next.IsZero() {
		p.again = next.Sub(o.now)
	}
	since := o.cron.CreationTimestamp.Time
	if last := p.status.LastScheduleTime; last != nil {
		since = last.Time
	}
	due := o.times.Last(since, o.now)
	if due.IsZero() {
		return p
	}
	if deadline := spec.StartingDeadlineSeconds; deadline != nil && due.Add(seconds.Duration(*deadline)).Before(o.now) {
		p.missed = "Missed scheduled time to start a job: " + due.UTC().Format(time.RFC1123Z)
		return p
	}
	if len(active) > 0 {
		switch spec.ConcurrencyPolicy {
		case batchv1.ForbidConcurrent: // the Job starts when the active one finishes, if not too late
			return p
		case batchv1.ReplaceConcurrent:
			p.replace, active = active, nil
		}
	}
	p.start = newJob(o.cron, due)
	return p
}

func jobName(c *batchv1.CronJob, due time.Time) string {
	return fmt.Sprintf("%s-%d", c.Name, due.Unix()/60)
}

// scheduledTime returns the time for which the controller created j. ok is false for a manual run.
func scheduledTime(c *batchv1.CronJob, j *batchv1.Job) (at time.Time, ok bool) {
	at, err := time.Parse(time.RFC3339, j.Annotations[batchv1.CronJobScheduledTimestampAnnotation])
	return at, err == nil && j.Name == jobName(c, at)
}

// newJob builds the Job for a scheduled time.
func newJob(c *batchv1.CronJob, due time.Time) *batchv1.Job {
	template := c.Spec.JobTemplate.DeepCopy()
	annotations := maps.Clone(template.Annotations)
	if annotations == nil {
		annotations = map[string]string{}
	}
	annotations[batchv1.CronJobScheduledTimestampAnnotation] = due.Format(time.RFC3339)
	return &batchv1.Job{
		ObjectMeta: metav1.ObjectMeta{
			Namespace:         c.Namespace,
			Name:              jobName(c, due),
			Labels:            template.Labels,
			Annotations:       annotations,
			CreationTimestamp: metav1.NewTime(due),
			OwnerReferences:   []metav1.OwnerReference{*metav1.NewControllerRef(c, kind)},
		},
		Spec: template.Spec,
	}
}

// reference returns the entry for j in status.active.
func reference(j *batchv1.Job) corev1.ObjectReference {
	return corev1.ObjectReference{
		APIVersion: batchv1.SchemeGroupVersion.String(), Kind: "Job", Namespace: j.Namespace, Name: j.Name, UID: j.UID,
	}
}

// oldest returns all but the newest keep Jobs.
func oldest(jobs []*batchv1.Job, keep int32) []*batchv1.Job {
	slices.SortFunc(jobs, func(a, b *batchv1.Job) int {
		return cmp.Or(a.CreationTimestamp.Compare(b.CreationTimestamp.Time), cmp.Compare(a.Name, b.Name))
	})
	return jobs[:max(0, len(jobs)-int(keep))]
}

func is(j *batchv1.Job, kind batchv1.JobConditionType) bool {
	return slices.ContainsFunc(j.Status.Conditions, func(c batchv1.JobCondition) bool { return c.Type == kind && c.Status == corev1.ConditionTrue })
}
