package deployment

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/intstr"
	"k8s.io/utils/ptr"
)

// world plays the API and the replica set controller for a deployment, one step at a time.
type world struct {
	now        time.Time
	deployment *appsv1.Deployment
	sets       map[string]*appsv1.ReplicaSet
	images     map[string]string // replica set -> image, to name the sets in transcripts
	broken     map[string]bool   // images whose pods never become ready
	lingering  map[types.UID]int // pods that take long to end
}

// TestRollouts plays the transcripts in testdata. Commands:
//
//	deploy image=I replicas=N [surge=S unavailable=U] [recreate] [history=N] [deadline=S]   create or change the deployment
//	pause | resume | break image=I | heal image=I | linger image=I pods=N | wait seconds=N
//	step                 one decision, carried out; pods follow at once
//	run                  steps until nothing changes
//	status               the deployment's status
func TestRollouts(t *testing.T) {
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) {
		w := &world{
			now: time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC), sets: map[string]*appsv1.ReplicaSet{}, images: map[string]string{},
			broken: map[string]bool{}, lingering: map[types.UID]int{},
		}
		datadriven.RunTest(t, path, w.command)
	})
}

func (w *world) command(t *testing.T, d *datadriven.TestData) string {
	arg := func(name, otherwise string) string {
		d.MaybeScanArgs(t, name, &otherwise)
		return otherwise
	}
	number := func(name string, otherwise int32) int32 {
		n := int(otherwise)
		d.MaybeScanArgs(t, name, &n)
		return int32(n)
	}
	switch d.Cmd {
	case "deploy":
		w.deploy(arg("image", ""), number, d.HasArg("recreate"))
	case "pause", "resume":
		w.deployment.Spec.Paused = d.Cmd == "pause"
		w.deployment.Generation++
	case "break", "heal":
		w.broken[arg("image", "")] = d.Cmd == "break"
		w.settle()
	case "linger":
		for name, image := range w.images {
			if image == arg("image", "") {
				w.lingering[w.sets[name].UID] = int(number("pods", 0))
			}
		}
	case "wait":
		w.now = w.now.Add(time.Duration(number("seconds", 0)) * time.Second)
	case "step":
		return w.step()
	case "run":
		var log strings.Builder
		for range 100 {
			line := w.step()
			if line == "nothing\n" {
				return log.String() + line
			}
			log.WriteString(line)
		}
		t.Fatalf("%s: it never comes to rest:\n%s", d.Pos, log.String())
	case "status":
		return w.status()
	default:
		t.Fatalf("%s: no command %q", d.Pos, d.Cmd)
	}
	return ""
}

func (w *world) deploy(image string, number func(string, int32) int32, recreate bool) {
	if w.deployment == nil {
		w.deployment = &appsv1.Deployment{
			ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: "web", UID: "web", Annotations: map[string]string{}},
			Spec: appsv1.DeploymentSpec{
				Replicas: ptr.To[int32](1),
				Selector: &metav1.LabelSelector{MatchLabels: map[string]string{"app": "web"}},
				Template: corev1.PodTemplateSpec{ObjectMeta: metav1.ObjectMeta{Labels: map[string]string{"app": "web"}}, Spec: corev1.PodSpec{Containers: []corev1.Container{{Name: "web"}}}},
			},
		}
	}
	spec := &w.deployment.Spec
	spec.Replicas = ptr.To(number("replicas", *spec.Replicas))
	spec.RevisionHistoryLimit = ptr.To(number("history", ptr.Deref(spec.RevisionHistoryLimit, 10)))
	spec.ProgressDeadlineSeconds = ptr.To(number("deadline", ptr.Deref(spec.ProgressDeadlineSeconds, 600)))
	if image != "" {
		spec.Template.Spec.Containers[0].Image = image
	}
	if recreate {
		spec.Strategy = appsv1.DeploymentStrategy{Type: appsv1.RecreateDeploymentStrategyType}
	} else if spec.Strategy.Type == "" {
		spec.Strategy = appsv1.DeploymentStrategy{Type: appsv1.RollingUpdateDeploymentStrategyType, RollingUpdate: &appsv1.RollingUpdateDeployment{
			MaxSurge: ptr.To(intstr.FromInt32(number("surge", 1))), MaxUnavailable: ptr.To(intstr.FromInt32(number("unavailable", 0))),
		}}
	}
	w.deployment.Generation++
}

// step computes a plan, executes it, and returns its description.
func (w *world) step() string {
	w.now = w.now.Add(time.Second)
	p := decide(observed{deployment: w.deployment, sets: slices.Collect(maps.Values(w.sets)), pods: w.lingering, now: w.now})
	var log []string
	if p.create != nil {
		set := p.create.DeepCopy()
		set.UID, set.CreationTimestamp = types.UID(set.Name), metav1.NewTime(w.now)
		w.sets[set.Name], w.images[set.Name] = set, set.Spec.Template.Spec.Containers[0].Image
		log = append(log, fmt.Sprintf("create %s with %d pods as revision %s", w.images[set.Name], replicasOf(set), set.Annotations[revisionAnnotation]))
	}
	for _, set := range p.update {
		old := w.sets[set.Name]
		if replicasOf(old) != replicasOf(set) {
			log = append(log, fmt.Sprintf("scale %s from %d to %d", w.images[set.Name], replicasOf(old), replicasOf(set)))
		}
		if a, b := old.Annotations[revisionAnnotation], set.Annotations[revisionAnnotation]; a != b {
			log = append(log, fmt.Sprintf("%s becomes revision %s, was %s", w.images[set.Name], b, set.Annotations[revisionHistoryAnnotation]))
		}
		w.sets[set.Name] = set.DeepCopy()
	}
	for _, set := range p.remove {
		log = append(log, "forget "+w.images[set.Name])
		delete(w.sets, set.Name)
	}
	if p.revision != "" {
		w.deployment.Annotations[revisionAnnotation] = p.revision
	}
	w.deployment.Status = p.status
	w.settle()
	if len(log) == 0 {
		return "nothing\n"
	}
	return strings.Join(log, ", ") + "\n"
}

// settle makes the replica sets' status what their controller would make it in the end.
func (w *world) settle() {
	for name, set := range w.sets {
		n := replicasOf(set)
		set.Status = appsv1.ReplicaSetStatus{Replicas: n, ReadyReplicas: n, AvailableReplicas: n, ObservedGeneration: set.Generation}
		if w.broken[w.images[name]] {
			set.Status.ReadyReplicas, set.Status.AvailableReplicas = 0, 0
		}
	}
}

func (w *world) status() string {
	s := w.deployment.Status
	log := fmt.Sprintf("replicas=%d updated=%d available=%d unavailable=%d\n", s.Replicas, s.UpdatedReplicas, s.AvailableReplicas, s.UnavailableReplicas)
	slices.SortFunc(s.Conditions, func(a, b appsv1.DeploymentCondition) int { return cmp.Compare(a.Type, b.Type) })
	for _, c := range s.Conditions {
		log += fmt.Sprintf("%s=%s %s\n", c.Type, c.Status, c.Reason)
	}
	return log
}

// Pods and their ReplicaSet's status arrive through different watches. Either may be the last to
// show that the old pods are gone.
func TestRecreateWaitsForTheOldSetsStatus(t *testing.T) {
	var w world
	w.deploy("new", func(_ string, usual int32) int32 { return usual }, true)
	for _, counted := range []int32{1, 0} {
		old := &appsv1.ReplicaSet{Spec: appsv1.ReplicaSetSpec{Replicas: new(int32)}, Status: appsv1.ReplicaSetStatus{Replicas: counted}}
		if p := decide(observed{deployment: w.deployment, sets: []*appsv1.ReplicaSet{old}}); (p.create != nil) != (counted == 0) {
			t.Errorf("the old set counts %d pods, and the plan creates %v", counted, p.create)
		}
	}
}
