package job

import (
	"math"
	"slices"
	"strconv"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"

	"github.com/xebec-io/xebec/api/indexes"
	"github.com/xebec-io/xebec/controllers/pod"
)

// board is the state of the completion indexes of an Indexed Job. It is empty for other Jobs.
//
// Completed and failed indexes are stored in the Job's status, and a pod keeps its finalizer until
// the cached status has its index. The failure count of an index (backoffLimitPerIndex) is stored in
// the annotations of its latest pod, which keeps its finalizer until the cache shows the successor.
type board struct {
	spec              *batchv1.JobSpec
	recorded          indexes.Set // completed, by the status that was observed
	completed, failed indexes.Set
	latest            map[int]*corev1.Pod // by index, with backoffLimitPerIndex
}

// attempt is a pod for an index, after so many failures that count and that do not.
type attempt struct{ index, failures, ignored int }

func (a attempt) number() int { return a.failures + a.ignored }

func isIndexed(spec *batchv1.JobSpec) bool {
	return ptr.Deref(spec.CompletionMode, "") == batchv1.IndexedCompletion
}

// readIndexes reads what the API server has validated.
func readIndexes(text string) indexes.Set {
	set, _ := indexes.Parse(text, math.MaxInt32)
	return set
}

func newBoard(o observed) *board {
	b := &board{spec: &o.job.Spec}
	if !isIndexed(b.spec) {
		return b
	}
	b.recorded = readIndexes(o.job.Status.CompletedIndexes).Below(int(*b.spec.Completions))
	b.failed = readIndexes(ptr.Deref(o.job.Status.FailedIndexes, "")).Below(int(*b.spec.Completions))
	b.latest = map[int]*corev1.Pod{}
	var completed, failed []int
	for _, p := range o.pods {
		a, ok := b.attemptOf(p)
		if !ok {
			continue
		}
		if tracked(p) && p.Status.Phase == corev1.PodSucceeded && !b.failed.Has(a.index) {
			completed = append(completed, a.index)
		}
		if b.spec.BackoffLimitPerIndex == nil {
			continue
		}
		if b.supersedes(p, b.latest[a.index]) {
			b.latest[a.index] = p
		}
		if action := b.failure(p); action == batchv1.PodFailurePolicyActionFailIndex ||
			action == batchv1.PodFailurePolicyActionCount && a.failures >= int(*b.spec.BackoffLimitPerIndex) {
			failed = append(failed, a.index)
		}
	}
	b.completed = b.recorded.With(completed...)
	b.failed = b.failed.With(slices.DeleteFunc(failed, b.completed.Has)...)
	return b
}

// attemptOf reads a pod's annotations. ok is false if it has no index that the job has.
func (b *board) attemptOf(p *corev1.Pod) (a attempt, ok bool) {
	index, err := strconv.Atoi(p.Annotations[batchv1.JobCompletionIndexAnnotation])
	failures, _ := strconv.Atoi(p.Annotations[batchv1.JobIndexFailureCountAnnotation]) // absent is none
	ignored, _ := strconv.Atoi(p.Annotations[batchv1.JobIndexIgnoredFailureCountAnnotation])
	return attempt{index, failures, ignored}, err == nil && isIndexed(b.spec) && index >= 0 && index < int(*b.spec.Completions)
}

// supersedes reports whether a pod is a later attempt at its index than other, which may be nil.
func (b *board) supersedes(p, other *corev1.Pod) bool {
	if other == nil {
		return true
	}
	own, _ := b.attemptOf(p)
	others, _ := b.attemptOf(other)
	return own.number() > others.number() || own.number() == others.number() && b.failure(p) != ""
}

// failure returns the podFailurePolicy action for a failed pod that is still tracked, or "".
func (b *board) failure(p *corev1.Pod) batchv1.PodFailurePolicyAction {
	if !tracked(p) || !hasFailed(b.spec, p) {
		return ""
	}
	action, _ := consequence(b.spec, p)
	return action
}

func (b *board) open(index int) bool { return !b.completed.Has(index) && !b.failed.Has(index) }

// needs reports whether a pod that ended is still the only record of something.
func (b *board) needs(p *corev1.Pod) bool {
	a, ok := b.attemptOf(p)
	return ok && (b.completed.Has(a.index) && !b.recorded.Has(a.index) || b.open(a.index) && b.latest[a.index] == p)
}

func (b *board) report(s *batchv1.JobStatus) {
	if isIndexed(b.spec) {
		s.CompletedIndexes, s.Succeeded = b.completed.String(), int32(b.completed.Len())
	}
	if b.spec.BackoffLimitPerIndex != nil {
		s.FailedIndexes = new(b.failed.String())
	}
}

// sift splits active pods into the first of each open index and the rest.
func (b *board) sift(active []*corev1.Pod) (useful, useless []*corev1.Pod) {
	taken := map[int]bool{}
	for _, p := range active {
		if a, ok := b.attemptOf(p); ok && b.open(a.index) && !taken[a.index] {
			useful, taken[a.index] = append(useful, p), true
		} else {
			useless = append(useless, p)
		}
	}
	return useful, useless
}

// next returns up to n attempts at the lowest indexes that need one, and the time until the next
// back-off ends.
func (b *board) next(o observed, n int) (list []attempt, again time.Duration) {
	taken := map[int]bool{}
	for _, p := range o.pods {
		if a, ok := b.attemptOf(p); ok && !pod.Terminal(p) && !hasFailed(b.spec, p) {
			taken[a.index] = true
		}
	}
	for i := b.completed.Skip(0); i < int(*b.spec.Completions) && len(list) < n; i = b.completed.Skip(i + 1) {
		if taken[i] || b.failed.Has(i) {
			continue
		}
		if a, due := b.successor(i); due.After(o.now) {
			again = soonest(again, due.Sub(o.now))
		} else {
			list = append(list, a)
		}
	}
	return list, again
}

// successor returns the next attempt at an index, and from when on it may be made.
func (b *board) successor(index int) (attempt, time.Time) {
	last := b.latest[index]
	if last == nil {
		return attempt{index: index}, time.Time{}
	}
	a, _ := b.attemptOf(last)
	switch b.failure(last) {
	case "":
		return a, time.Time{}
	case batchv1.PodFailurePolicyActionIgnore:
		a.ignored++
	default:
		a.failures++
	}
	return a, endOf(last).Add(backoff(a.number()))
}

// assign puts an attempt's index into the name, host name and environment of a new pod.
func assign(p *corev1.Pod, job *batchv1.Job, a attempt) {
	const key, variable = batchv1.JobCompletionIndexAnnotation, "JOB_COMPLETION_INDEX"
	const random, longest = 5, 63
	index := strconv.Itoa(a.index)
	p.GenerateName = job.Name[:min(len(job.Name), longest-random-len(index)-2)] + "-" + index + "-"
	p.Name = p.GenerateName + p.Name[len(p.Name)-random:]
	p.Spec.Hostname = job.Name + "-" + index
	metav1.SetMetaDataLabel(&p.ObjectMeta, key, index)
	metav1.SetMetaDataAnnotation(&p.ObjectMeta, key, index)
	if job.Spec.BackoffLimitPerIndex != nil {
		p.Annotations[batchv1.JobIndexFailureCountAnnotation] = strconv.Itoa(a.failures)
	}
	if a.ignored > 0 {
		p.Annotations[batchv1.JobIndexIgnoredFailureCountAnnotation] = strconv.Itoa(a.ignored)
	}
	source := &corev1.EnvVarSource{FieldRef: &corev1.ObjectFieldSelector{FieldPath: "metadata.labels['" + key + "']"}}
	for _, list := range [][]corev1.Container{p.Spec.InitContainers, p.Spec.Containers} {
		for i := range list {
			if !slices.ContainsFunc(list[i].Env, func(v corev1.EnvVar) bool { return v.Name == variable }) {
				list[i].Env = append(list[i].Env, corev1.EnvVar{Name: variable, ValueFrom: source})
			}
		}
	}
}
