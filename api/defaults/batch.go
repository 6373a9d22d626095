package defaults

import (
	"maps"
	"math"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
)

// Job sets the defaults of a Job: one completion, one pod at a time, and a backoffLimit of 6.
func Job(j *batchv1.Job) {
	if len(j.Labels) == 0 && j.Spec.Template.Labels != nil {
		j.Labels = maps.Clone(j.Spec.Template.Labels)
	}
	spec := &j.Spec
	if spec.Completions == nil && spec.Parallelism == nil {
		spec.Completions = new(int32(1))
	}
	setNew(&spec.Parallelism, 1)
	if spec.BackoffLimitPerIndex != nil {
		setNew(&spec.BackoffLimit, math.MaxInt32)
	}
	if spec.PodFailurePolicy != nil {
		setNew(&spec.PodReplacementPolicy, batchv1.Failed) // its rules need the pod's final state
	}
	failurePolicy(spec.PodFailurePolicy)
	setNew(&spec.BackoffLimit, 6)
	setNew(&spec.CompletionMode, batchv1.NonIndexedCompletion)
	setNew(&spec.Suspend, false)
	setNew(&spec.ManualSelector, false)
	setNew(&spec.PodReplacementPolicy, batchv1.TerminatingOrFailed)
	PodTemplate(&spec.Template)
}

// CronJob sets the defaults of a CronJob. In the job template it defaults only the pod template and
// the pod failure policy; each Job gets its other defaults when it is created.
func CronJob(c *batchv1.CronJob) {
	set(&c.Spec.ConcurrencyPolicy, batchv1.AllowConcurrent)
	setNew(&c.Spec.Suspend, false)
	setNew(&c.Spec.SuccessfulJobsHistoryLimit, 3)
	setNew(&c.Spec.FailedJobsHistoryLimit, 1)
	failurePolicy(c.Spec.JobTemplate.Spec.PodFailurePolicy)
	PodTemplate(&c.Spec.JobTemplate.Spec.Template)
}

func failurePolicy(p *batchv1.PodFailurePolicy) {
	if p == nil {
		return
	}
	for _, rule := range p.Rules {
		for i := range rule.OnPodConditions {
			set(&rule.OnPodConditions[i].Status, corev1.ConditionTrue)
		}
	}
}
