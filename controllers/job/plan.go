// Package job runs the pods of each Job, replacing those that fail, until enough have succeeded.
//
// Each finished pod is counted exactly once. A finalizer keeps the pod until it has been recorded.
// Each of these steps can be repeated after a crash:
//
//  1. Add the pod's UID to the Job's status.uncountedTerminatedPods.
//  2. Remove the finalizer from the pod.
//  3. Remove the UID from the status and increment the counter, in one write.
//
// An Indexed Job counts its successes by completion index instead; see the board type.
//
// plan decides the next step from the Job and its pods; the controller carries it out.
package job

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/utils/ptr"

	"github.com/xebec-io/xebec/controllers/pod"
	"github.com/xebec-io/xebec/controllers/podowner"
	"github.com/xebec-io/xebec/internal/kube/seconds"
)

type observed struct {
	job      *batchv1.Job
	pods     []*corev1.Pod // that the job controls, in whatever phase
	failures failureRecord
	settled  bool // the cache shows all of our pod writes
	now      time.Time
}

// plan is carried out in the order of its fields.
type plan struct {
	status  batchv1.JobStatus
	release []*corev1.Pod // counted, or not to be counted: remove the finalizer
	remove  []*corev1.Pod
	create  []attempt     // all alike unless the Job is indexed
	again   time.Duration // requeue after this long; 0: only on events
}

func decide(o observed) plan {
	p := plan{status: *o.job.Status.DeepCopy()}
	spec, s := &o.job.Spec, &p.status
	if finishedAt(&o.job.Status) != nil {
		for _, one := range o.pods {
			if tracked(one) {
				p.release = append(p.release, one)
			}
		}
		return p
	}

	b := newBoard(o)
	p.count(o, b)
	b.report(s)
	var active []*corev1.Pod
	var ready, terminating int32
	for _, one := range o.pods {
		switch {
		case pod.Active(one):
			active = append(active, one)
			if pod.Ready(one) {
				ready++
			}
		case one.DeletionTimestamp != nil && !pod.Terminal(one):
			terminating++
		}
	}
	s.Active, s.Ready, s.Terminating = int32(len(active)), &ready, &terminating
	succeeded := s.Succeeded + int32(len(s.UncountedTerminatedPods.Succeeded))
	failed := s.Failed + int32(len(s.UncountedTerminatedPods.Failed))

	if verdict(s) == nil {
		p.suspend(o, ptr.Deref(spec.Suspend, false))
		p.judge(o, b, active, succeeded, failed)
	}
	switch v := verdict(s); {
	case !o.settled:
	case v == nil && o.job.DeletionTimestamp == nil:
		p.resize(o, b, active, int(succeeded))
	case v != nil:
		if p.remove = active; v.Type == batchv1.JobSuccessCriteriaMet {
			p.dismiss(active)
		}
		p.finish(*v, o.now)
	}
	return p
}

// resize brings the number of active pods to what the job wants now.
func (p *plan) resize(o observed, b *board, active []*corev1.Pod, succeeded int) {
	spec := &o.job.Spec
	wanted := int(ptr.Deref(spec.Parallelism, 1))
	switch {
	case ptr.Deref(spec.Suspend, false):
		wanted = 0
	case spec.Completions != nil:
		wanted = min(wanted, int(*spec.Completions)-succeeded)
	case succeeded > 0: // the running pods may finish, but no more start
		wanted = min(wanted, len(active))
	}
	slices.SortFunc(active, func(a, b *corev1.Pod) int { // the oldest stay
		return cmp.Or(a.CreationTimestamp.Compare(b.CreationTimestamp.Time), cmp.Compare(a.Name, b.Name))
	})
	var excess []*corev1.Pod
	if isIndexed(spec) {
		active, excess = b.sift(active)
	}
	if excess = append(excess, active[min(wanted, len(active)):]...); len(excess) > 0 {
		p.dismiss(excess)
		return
	}
	lacking := wanted - len(active)
	if awaitsEnds(spec) {
		lacking -= int(*p.status.Terminating)
	}
	if lacking = min(lacking, podowner.Burst); lacking <= 0 {
		return
	}
	switch wait := o.failures.remaining(o.now); {
	case wait > 0 && spec.BackoffLimitPerIndex == nil: // otherwise each index has its own back-off
		p.again = soonest(p.again, wait)
	case isIndexed(spec):
		p.create, wait = b.next(o, lacking)
		p.again = soonest(p.again, wait)
	default:
		p.create = make([]attempt, lacking)
	}
}

// dismiss removes pods that are not needed. They did not fail, so they are released uncounted.
func (p *plan) dismiss(pods []*corev1.Pod) {
	p.remove = pods[:min(len(pods), podowner.Burst)]
	for _, one := range p.remove {
		if tracked(one) {
			p.release = append(p.release, one)
		}
	}
}

// count moves finished pods through the steps in the package comment.
func (p *plan) count(o observed, b *board) {
	s := &p.status
	if s.UncountedTerminatedPods == nil {
		s.UncountedTerminatedPods = &batchv1.UncountedTerminatedPods{}
	}
	noted := s.UncountedTerminatedPods
	held := map[types.UID]bool{} // by their finalizers
	for _, one := range o.pods {
		if tracked(one) {
			held[one.UID] = true
		}
	}
	free := func(uid types.UID) bool { return !held[uid] }
	was := len(noted.Succeeded)
	before := slices.Concat(noted.Succeeded, noted.Failed)
	noted.Succeeded = slices.DeleteFunc(noted.Succeeded, free)
	s.Succeeded += int32(was - len(noted.Succeeded))
	was = len(noted.Failed)
	noted.Failed = slices.DeleteFunc(noted.Failed, free)
	s.Failed += int32(was - len(noted.Failed))

	over := verdict(s) != nil || o.job.DeletionTimestamp != nil // no pod is replaced any more
	for _, one := range o.pods {
		success, failure := one.Status.Phase == corev1.PodSucceeded, b.failure(one)
		if failure == batchv1.PodFailurePolicyActionFailJob && verdict(s) == nil {
			_, why := consequence(b.spec, one)
			set(s, batchv1.JobFailureTarget, corev1.ConditionTrue, batchv1.JobReasonPodFailurePolicy, why, o.now)
		}
		switch {
		case !tracked(one):
		case slices.Contains(before, one.UID), success && isIndexed(b.spec), failure == batchv1.PodFailurePolicyActionIgnore:
			if over || !b.needs(one) {
				p.release = append(p.release, one)
			}
		case len(noted.Succeeded)+len(noted.Failed) >= podowner.Burst: // the status has a bounded size; the others follow
		case success:
			noted.Succeeded = append(noted.Succeeded, one.UID)
		case failure != "":
			noted.Failed = append(noted.Failed, one.UID)
		}
	}
}

// suspend maintains the Suspended condition and startTime.
func (p *plan) suspend(o observed, suspended bool) {
	s := &p.status
	now := metav1.NewTime(o.now)
	was := condition(s, batchv1.JobSuspended)
	switch {
	case suspended && (was == nil || was.Status != corev1.ConditionTrue):
		set(s, batchv1.JobSuspended, corev1.ConditionTrue, "JobSuspended", "Job suspended", o.now)
		s.StartTime = nil
	case !suspended && was != nil && was.Status == corev1.ConditionTrue:
		set(s, batchv1.JobSuspended, corev1.ConditionFalse, "JobResumed", "Job resumed", o.now)
		s.StartTime = &now
	case !suspended && s.StartTime == nil:
		s.StartTime = &now
	}
}

// judge sets FailureTarget or SuccessCriteriaMet once the outcome is known. The Job finishes when
// its pods have terminated.
func (p *plan) judge(o observed, b *board, active []*corev1.Pod, succeeded, failed int32) {
	spec, s := &o.job.Spec, &p.status
	limit := ptr.Deref(spec.BackoffLimit, 6)
	var restarts int32 // a container restart counts as a failure
	if spec.Template.Spec.RestartPolicy == corev1.RestartPolicyOnFailure {
		for _, one := range active {
			for _, c := range slices.Concat(one.Status.InitContainerStatuses, one.Status.ContainerStatuses) {
				restarts += c.RestartCount
			}
		}
	}
	if deadline := spec.ActiveDeadlineSeconds; deadline != nil && s.StartTime != nil {
		left := s.StartTime.Add(seconds.Duration(*deadline)).Sub(o.now)
		if left <= 0 {
			set(s, batchv1.JobFailureTarget, corev1.ConditionTrue, batchv1.JobReasonDeadlineExceeded, "Job was active longer than specified deadline", o.now)
			return
		}
		p.again = soonest(p.again, left)
	}
	switch lost, rule := b.failed.Len(), metRule(spec.SuccessPolicy, b.completed); {
	case failed > limit, restarts > 0 && restarts >= limit:
		set(s, batchv1.JobFailureTarget, corev1.ConditionTrue, batchv1.JobReasonBackoffLimitExceeded, "Job has reached the specified backoff limit", o.now)
	case spec.MaxFailedIndexes != nil && lost > int(*spec.MaxFailedIndexes):
		set(s, batchv1.JobFailureTarget, corev1.ConditionTrue, batchv1.JobReasonMaxFailedIndexesExceeded,
			"Job has exceeded the specified maximal number of failed indexes", o.now)
	case lost > 0 && lost+b.completed.Len() >= int(*spec.Completions):
		set(s, batchv1.JobFailureTarget, corev1.ConditionTrue, batchv1.JobReasonFailedIndexes, "Job has failed indexes", o.now)
	case rule >= 0:
		set(s, batchv1.JobSuccessCriteriaMet, corev1.ConditionTrue, batchv1.JobReasonSuccessPolicy, fmt.Sprint("Matched rules at index ", rule), o.now)
	case spec.Completions != nil && succeeded >= *spec.Completions, spec.Completions == nil && succeeded > 0 && len(active) == 0:
		set(s, batchv1.JobSuccessCriteriaMet, corev1.ConditionTrue, batchv1.JobReasonCompletionsReached, "Reached expected number of succeeded pods", o.now)
	}
}

// finish sets Complete or Failed once no pod runs and all are counted.
func (p *plan) finish(v batchv1.JobCondition, now time.Time) {
	s := &p.status
	if s.Active > 0 || *s.Terminating > 0 || len(s.UncountedTerminatedPods.Succeeded)+len(s.UncountedTerminatedPods.Failed) > 0 {
		return
	}
	if s.StartTime == nil { // it ends while it is suspended
		s.StartTime = new(metav1.NewTime(now))
	}
	end := batchv1.JobFailed
	if v.Type == batchv1.JobSuccessCriteriaMet {
		end = batchv1.JobComplete
		s.CompletionTime = ptr.To(metav1.NewTime(now))
	}
	set(s, end, corev1.ConditionTrue, v.Reason, v.Message, now)
}

// verdict returns the condition that says how the job will end, or nil.
func verdict(s *batchv1.JobStatus) *batchv1.JobCondition {
	for _, kind := range []batchv1.JobConditionType{batchv1.JobFailureTarget, batchv1.JobSuccessCriteriaMet} {
		if c := condition(s, kind); c != nil && c.Status == corev1.ConditionTrue {
			return c
		}
	}
	return nil
}

// finishedAt returns when the Job became Complete or Failed, or nil.
func finishedAt(s *batchv1.JobStatus) *metav1.Time {
	for _, kind := range []batchv1.JobConditionType{batchv1.JobComplete, batchv1.JobFailed} {
		if c := condition(s, kind); c != nil && c.Status == corev1.ConditionTrue {
			return &c.LastTransitionTime
		}
	}
	return nil
}

func tracked(p *corev1.Pod) bool { return slices.Contains(p.Finalizers, batchv1.JobTrackingFinalizer) }

func condition(s *batchv1.JobStatus, kind batchv1.JobConditionType) *batchv1.JobCondition {
	for i := range s.Conditions {
		if s.Conditions[i].Type == kind {
			return &s.Conditions[i]
		}
	}
	return nil
}

func set(s *batchv1.JobStatus, kind batchv1.JobConditionType, status corev1.ConditionStatus, reason, message string, now time.Time) {
	at := metav1.NewTime(now)
	next := batchv1.JobCondition{Type: kind, Status: status, Reason: reason, Message: message, LastProbeTime: at, LastTransitionTime: at}
	if c := condition(s, kind); c != nil {
		*c = next
		return
	}
	s.Conditions = append(s.Conditions, next)
}

func soonest(a, b time.Duration) time.Duration {
	if a == 0 || b == 0 {
		return max(a, b)
	}
	return min(a, b)
}
