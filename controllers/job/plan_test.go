package job

import (
	"fmt"
	"math/rand"
	"slices"
	"testing"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/utils/ptr"

	"github.com/xebec-io/xebec/api/validation"
)

var noon = time.Date(2026, 1, 1, 12, 0, 0, 0, time.UTC)

// world plays the API and the kubelets for one job.
type world struct {
	now      time.Time
	job      *batchv1.Job
	pods     []*corev1.Pod
	made     int
	failures failureRecord
}

func newWorld(completions, parallelism, backoffLimit int32) *world {
	return &world{now: noon, job: &batchv1.Job{Spec: batchv1.JobSpec{Completions: &completions, Parallelism: &parallelism, BackoffLimit: &backoffLimit}}}
}

func (w *world) decide() plan {
	w.failures = w.failures.with(&w.job.Spec, w.pods)
	return decide(observed{job: w.job, pods: w.pods, failures: w.failures, settled: true, now: w.now})
}

// carryOut does what the controller does, and stops before any step with which survive is false.
func (w *world) carryOut(p plan, survive func() bool) {
	if !survive() {
		return
	}
	old := w.job.DeepCopy()
	w.job.Status = p.status
	if errs := validation.JobStatus(w.job, old); len(errs) > 0 {
		panic(fmt.Sprint("the API server would refuse the status: ", errs))
	}
	for _, pod := range p.release {
		if !survive() {
			return
		}
		pod.Finalizers = nil
	}
	for _, pod := range p.remove {
		if !survive() {
			return
		}
		pod.DeletionTimestamp, pod.DeletionGracePeriodSeconds = &metav1.Time{Time: w.now}, ptr.To[int64](0)
	}
	for _, a := range p.create {
		if !survive() {
			return
		}
		w.made++
		name := fmt.Sprint("pod-", w.made)
		w.pods = append(w.pods, &corev1.Pod{
			ObjectMeta: metav1.ObjectMeta{Name: name, UID: types.UID(name), CreationTimestamp: metav1.NewTime(w.now), Finalizers: []string{batchv1.JobTrackingFinalizer}},
			Status:     corev1.PodStatus{Phase: corev1.PodRunning},
		})
		if isIndexed(&w.job.Spec) {
			assign(w.pods[len(w.pods)-1], w.job, a)
		}
	}
	w.pods = slices.DeleteFunc(w.pods, func(p *corev1.Pod) bool { return p.DeletionTimestamp != nil && !tracked(p) })
}

func always() bool { return true }

// steps carries out plans until nothing changes any more.
func (w *world) steps() {
	for range 20 {
		w.carryOut(w.decide(), always)
	}
}

func (w *world) end(phase corev1.PodPhase, pods ...int) {
	for _, i := range pods {
		w.pods[i].Status.Phase = phase
	}
}

func (w *world) String() string {
	s := &w.job.Status
	text := fmt.Sprintf("active %d succeeded %d failed %d", s.Active, s.Succeeded, s.Failed)
	for _, c := range s.Conditions {
		if c.Status == corev1.ConditionTrue {
			text += " " + string(c.Type)
		}
	}
	return text
}

// Wherever a reconciliation is interrupted, each terminated pod is counted once, and the job
// finishes.
func TestEveryEndCountsOnce(t *testing.T) {
	for seed := range int64(300) {
		random := rand.New(rand.NewSource(seed))
		w := newWorld(8, 3, 1000)
		ends := map[corev1.PodPhase]int32{}
		for step := 0; finishedAt(&w.job.Status) == nil; step++ {
			if step == 5000 {
				t.Fatalf("seed %d: the job does not end: %v", seed, w)
			}
			w.carryOut(w.decide(), func() bool { return random.Intn(5) > 0 })
			w.now = w.now.Add(time.Minute)
			for _, p := range w.pods {
				if p.Status.Phase == corev1.PodRunning && p.DeletionTimestamp == nil && random.Intn(3) == 0 {
					p.Status.Phase = []corev1.PodPhase{corev1.PodSucceeded, corev1.PodFailed}[random.Intn(2)]
					ends[p.Status.Phase]++
				}
			}
		}
		if s := &w.job.Status; s.Succeeded != ends[corev1.PodSucceeded] || s.Succeeded != 8 || s.Failed != ends[corev1.PodFailed] {
			t.Fatalf("seed %d: %v, but the ends were %v", seed, w, ends)
		}
	}
}

func TestLives(t *testing.T) {
	expect := func(w *world, want string) {
		t.Helper()
		if got := w.String(); got != want {
			t.Errorf("got  %s\nwant %s", got, want)
		}
	}

	// Three are to succeed, two at a time.
	w := newWorld(3, 2, 0)
	w.steps()
	expect(w, "active 2 succeeded 0 failed 0")
	w.end(corev1.PodSucceeded, 0, 1)
	w.steps()
	expect(w, "active 1 succeeded 2 failed 0")
	w.end(corev1.PodSucceeded, 2)
	w.steps()
	expect(w, "active 0 succeeded 3 failed 0 SuccessCriteriaMet Complete")

	// A failure is tried again after a while, one too many ends the job and what else it runs.
	w = newWorld(3, 2, 1)
	w.steps()
	w.end(corev1.PodFailed, 0)
	w.steps()
	expect(w, "active 1 succeeded 0 failed 1")
	w.now = w.now.Add(10 * time.Second)
	w.steps()
	expect(w, "active 2 succeeded 0 failed 1")
	w.end(corev1.PodFailed, 1)
	w.steps()
	expect(w, "active 0 succeeded 0 failed 3 FailureTarget Failed")

	// A deadline ends it, too.
	w = newWorld(1, 1, 6)
	w.job.Spec.ActiveDeadlineSeconds = ptr.To[int64](30)
	w.steps()
	if p := w.decide(); p.again != 30*time.Second {
		t.Errorf("looks again in %v, want 30s", p.again)
	}
	w.now = w.now.Add(30 * time.Second)
	w.steps()
	expect(w, "active 0 succeeded 0 failed 1 FailureTarget Failed")

	// Suspended it runs nothing, and no pod counts as failed.
	w = newWorld(2, 2, 0)
	w.steps()
	w.job.Spec.Suspend = ptr.To(true)
	w.steps()
	expect(w, "active 0 succeeded 0 failed 0 Suspended")
	w.job.Spec.Suspend = ptr.To(false)
	w.steps()
	expect(w, "active 2 succeeded 0 failed 0")

	// Without a number of completions, the first success is everyone's.
	w = newWorld(0, 2, 0)
	w.job.Spec.Completions = nil
	w.steps()
	w.end(corev1.PodSucceeded, 0)
	w.steps()
	expect(w, "active 1 succeeded 1 failed 0")
	w.end(corev1.PodSucceeded, 1)
	w.steps()
	expect(w, "active 0 succeeded 2 failed 0 SuccessCriteriaMet Complete")
}
