package diagnose

import (
	"fmt"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/utils/ptr"

	"github.com/xebec-io/xebec/api/schedule"
)

func (q *inquiry) job(job *batchv1.Job) []*cause {
	if jobCondition(job, batchv1.JobComplete) != nil || jobCondition(job, batchv1.JobSuccessCriteriaMet) != nil {
		return q.underWay("%s has completed.", identify(job))
	}
	failure := jobCondition(job, batchv1.JobFailed)
	if failure == nil {
		failure = jobCondition(job, batchv1.JobFailureTarget)
	}
	if failure != nil && failure.Reason == batchv1.JobReasonDeadlineExceeded {
		return withLog(q.certain(Finding{
			Code: "DeadlineExceeded", Object: q.workloadOf(job), Evidence: []string{about(job, failure.Message)}, Next: kubectl("describe", identify(job)),
			Cause: fmt.Sprintf("The Job was stopped, because it did not complete within its activeDeadlineSeconds of %d.", ptr.Deref(job.Spec.ActiveDeadlineSeconds, 0)),
		}), keptLog(job))
	}
	if failure == nil && ptr.Deref(job.Spec.Suspend, false) {
		return q.suspended(job)
	}
	pods, _ := owned[*corev1.Pod](q, job)
	causes := explainAll(q, filter(pods, func(p *corev1.Pod) bool { return !hasEnded(p) }))
	// A failed pod matters if it has ended the Job, or if no other has taken its place.
	failed := newest(filter(pods, func(p *corev1.Pod) bool { return p.Status.Phase == corev1.PodFailed && p.DeletionTimestamp == nil }))
	if failed != nil && (failure != nil || job.Status.Active == 0 || job.Status.Failed >= 2 && job.Status.Succeeded == 0) {
		causes = append(causes, q.explain(failed)...)
	}
	switch {
	case len(causes) > 0:
		return causes
	case failure != nil:
		return withLog(q.likely(Finding{
			Code: "JobFailed", Object: q.workloadOf(job), Cause: "The Job has failed, and its pods are gone.",
			Evidence: []string{about(job, failure.Reason, failure.Message)}, Next: kubectl("describe", identify(job)),
		}), keptLog(job))
	case job.Status.Active < ptr.Deref(job.Spec.Parallelism, 1):
		return q.failedCreate(job)
	}
	return q.underWay("%s is running.", identify(job))
}

// lingeringSidecar explains a Job's pod in which some containers have completed and others go on.
func (q *inquiry) lingeringSidecar(pod *corev1.Pod) []*cause {
	var completed, running []string
	for _, s := range pod.Status.ContainerStatuses {
		switch t := s.State.Terminated; {
		case s.State.Running != nil:
			running = append(running, s.Name)
		case t == nil || t.ExitCode != 0:
			return nil
		case !q.lasted(t.FinishedAt, q.grace()):
			return q.underWay("Container %s of %s has completed.", s.Name, identify(pod))
		default:
			completed = append(completed, s.Name)
		}
	}
	if completed == nil || running == nil || pod.Spec.RestartPolicy == corev1.RestartPolicyAlways {
		return nil
	}
	return q.likely(Finding{
		Code: "SidecarKeepsRunning", Severity: Warning, Object: q.workloadOf(pod), Next: edit(q.workloadOf(pod)),
		Cause:    fmt.Sprintf("Container %s keeps the pod from completing. A sidecar belongs under initContainers, with restartPolicy Always.", some(running)),
		Evidence: []string{about(pod, "its completed containers: "+some(completed))},
	})
}

// jobCondition returns a condition that is true, or nil.
func jobCondition(job *batchv1.Job, kind batchv1.JobConditionType) *batchv1.JobCondition {
	for i, c := range job.Status.Conditions {
		if c.Type == kind && c.Status == corev1.ConditionTrue {
			return &job.Status.Conditions[i]
		}
	}
	return nil
}

func (q *inquiry) suspended(o object) []*cause {
	if !q.asked(o) {
		return nil
	}
	return q.certain(Finding{
		Code: "Suspended", Severity: Warning, Object: identify(o), Cause: fmt.Sprintf("The %s is suspended.", identify(o).Kind),
		Next: kubectl("patch", identify(o), "-p", `{"spec":{"suspend":false}}`),
	})
}

// cronJob explains the schedule and the latest run.
func (q *inquiry) cronJob(cron *batchv1.CronJob) []*cause {
	if ptr.Deref(cron.Spec.Suspend, false) {
		return q.suspended(cron)
	}
	f := Finding{Code: "ScheduleInvalid", Object: identify(cron), Next: kubectl("edit", identify(cron))}
	times, err := schedule.Parse(cron.Spec.Schedule, cron.Spec.TimeZone)
	if err != nil { // this machine may lack the time zone, so the controller has to confirm it
		if e := q.lastEvent(cron, withReason("UnparseableSchedule")); e != nil {
			f.Cause, f.Evidence = fmt.Sprintf("The schedule %q cannot be read.", cron.Spec.Schedule), []string{q.describeEvent(cron, e)}
			return q.certain(f)
		}
	} else if times.Next(q.now).IsZero() {
		f.Severity, f.Cause = Warning, fmt.Sprintf("The schedule %q matches no date.", cron.Spec.Schedule)
		return q.certain(f)
	}
	var causes []*cause
	last := ptr.Deref(cron.Status.LastScheduleTime, cron.CreationTimestamp)
	if err == nil && times.Next(last.Time).Add(brief).Before(q.now) { // a run is overdue
		causes = q.failedCreate(cron)
	}
	jobs, _ := owned[*batchv1.Job](q, cron)
	if latest := newest(jobs); latest != nil {
		causes = append(causes, q.explain(latest)...)
	}
	return causes
}
