package job

import (
	"fmt"
	"maps"
	"math"
	"math/rand"
	"slices"
	"testing"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/utils/ptr"
	"sigs.k8s.io/yaml"

	"github.com/xebec-io/xebec/controllers/pod"
)

func indexedWorld(completions, parallelism int32) *world {
	w := newWorld(completions, parallelism, math.MaxInt32)
	w.job.Spec.CompletionMode = new(batchv1.IndexedCompletion)
	return w
}

func indexOf(p *corev1.Pod) string { return p.Annotations[batchv1.JobCompletionIndexAnnotation] }

func exit(p *corev1.Pod, code int32) {
	if p.Status.Phase = corev1.PodFailed; code == 0 {
		p.Status.Phase = corev1.PodSucceeded
	}
	state := corev1.ContainerState{Terminated: &corev1.ContainerStateTerminated{ExitCode: code}}
	p.Status.ContainerStatuses = []corev1.ContainerStatus{{Name: "main", State: state}}
}

// Each index exits with the given codes, one per attempt, and runs for ever without one.
// Reconciliations are interrupted at random, and pods vanish as soon as their finalizer is removed.
func TestIndexedLives(t *testing.T) {
	type codes = map[string][]int32
	const rules = `podFailurePolicy: {rules: [
  {action: FailJob, onExitCodes: {containerName: other, operator: In, values: [1]}},
  {action: Ignore, onExitCodes: {operator: In, values: [7]}},
  {action: FailIndex, onExitCodes: {operator: In, values: [8]}},
  {action: FailJob, onExitCodes: {operator: NotIn, values: [1]}}]}`
	for _, c := range []struct {
		spec  string
		exits codes
		want  string // the reason, the completed and the failed indexes, the failed pods
	}{
		{"parallelism: 2", codes{"0": {1, 1, 0}, "1": {0}, "2": {0}}, "CompletionsReached [0-2] [] 2"},
		{"backoffLimitPerIndex: 1", codes{"0": {1, 0}, "1": {1, 1}, "2": {0}}, "FailedIndexes [0,2] [1] 3"},
		{"backoffLimitPerIndex: 0, maxFailedIndexes: 1, parallelism: 1", codes{"0": {1}, "1": {1}}, "MaxFailedIndexesExceeded [] [0,1] 2"},
		{"backoffLimitPerIndex: 1, " + rules, codes{"0": {7, 1, 7, 0}, "1": {8}, "2": {1, 7, 1}}, "FailedIndexes [0] [1,2] 4"},
		{"backoffLimitPerIndex: 5, parallelism: 1, " + rules, codes{"0": {0}, "1": {0}, "2": {1, 9}}, "PodFailurePolicy [0,1] [] 2"},
		{"successPolicy: {rules: [{succeededCount: 2}]}", codes{"0": {0}, "2": {0}}, "SuccessPolicy [0,2] [] 0"},
		{"successPolicy: {rules: [{succeededIndexes: '1,2'}]}", codes{"1": {0}, "2": {1, 0}}, "SuccessPolicy [1,2] [] 1"},
		{
			"successPolicy: {rules: [{succeededIndexes: '1,2', succeededCount: 1}]}, parallelism: 1",
			codes{"0": {0}, "1": {0}}, "SuccessPolicy [0,1] [] 0",
		},
	} {
		for seed := range int64(50) {
			w, random, exits := indexedWorld(3, 3), rand.New(rand.NewSource(seed)), maps.Clone(c.exits)
			if err := yaml.UnmarshalStrict([]byte("{"+c.spec+"}"), &w.job.Spec); err != nil {
				t.Fatal(err)
			}
			for step := 0; finishedAt(&w.job.Status) == nil; step++ {
				w.carryOut(w.decide(), func() bool { return random.Intn(4) > 0 })
				w.now = w.now.Add(5 * time.Second)
				w.pods = slices.DeleteFunc(w.pods, func(p *corev1.Pod) bool { return pod.Terminal(p) && !tracked(p) })
				running := map[string]bool{}
				for _, p := range w.pods {
					if !pod.Active(p) {
						continue
					}
					left, given := exits[indexOf(p)]
					if running[indexOf(p)] || given && len(left) == 0 {
						t.Fatalf("%s, seed %d: index %s runs once too often", c.spec, seed, indexOf(p))
					}
					if running[indexOf(p)] = true; given && random.Intn(2) == 0 {
						exit(p, left[0])
						exits[indexOf(p)] = left[1:]
					}
				}
				if step == 1000 {
					t.Fatalf("%s, seed %d: the job does not end: %v", c.spec, seed, w)
				}
			}
			s := &w.job.Status
			if got := fmt.Sprintf("%s [%s] [%s] %d", verdict(s).Reason, s.CompletedIndexes, ptr.Deref(s.FailedIndexes, ""), s.Failed); got != c.want {
				t.Fatalf("%s, seed %d: %s, want %s", c.spec, seed, got, c.want)
			}
		}
	}
}

func TestIndexesPauseByThemselves(t *testing.T) {
	w := indexedWorld(3, 2)
	w.job.Spec.BackoffLimitPerIndex = new(int32(3))
	w.steps()
	exit(w.pods[0], 1)
	if p := w.decide(); !slices.Equal(p.create, []attempt{{index: 2}}) || p.again != 10*time.Second {
		t.Errorf("creates %v and looks again in %v; want index 2, and index 0 in 10s", p.create, p.again)
	}
}

func TestShrinkingForgetsIndexes(t *testing.T) {
	w := indexedWorld(4, 4)
	w.steps()
	w.end(corev1.PodSucceeded, 0, 3)
	w.steps()
	*w.job.Spec.Completions, *w.job.Spec.Parallelism = 2, 2
	w.steps()
	if got := w.String(); got != "active 1 succeeded 1 failed 0" || !pod.Active(w.pods[1]) || indexOf(w.pods[1]) != "1" {
		t.Errorf("%s, with the indexes %s completed", got, w.job.Status.CompletedIndexes)
	}
}

func TestDisruptionIsIgnored(t *testing.T) {
	w := newWorld(1, 1, 0)
	w.job.Spec.PodFailurePolicy = &batchv1.PodFailurePolicy{Rules: []batchv1.PodFailurePolicyRule{{
		Action:          batchv1.PodFailurePolicyActionIgnore,
		OnPodConditions: []batchv1.PodFailurePolicyOnPodConditionsPattern{{Type: corev1.DisruptionTarget, Status: corev1.ConditionTrue}},
	}}}
	w.steps()
	exit(w.pods[0], 137)
	w.pods[0].Status.Conditions = []corev1.PodCondition{{Type: corev1.DisruptionTarget, Status: corev1.ConditionTrue}}
	w.now = w.now.Add(time.Minute)
	if w.steps(); w.String() != "active 1 succeeded 0 failed 0" {
		t.Error(w)
	}
}
