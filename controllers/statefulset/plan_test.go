package statefulset

import (
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"
	"k8s.io/utils/ptr"

	"github.com/xebec-io/xebec/controllers/podowner"
)

var now = time.Date(2026, 1, 1, 12, 0, 0, 0, time.UTC)

// aPod is written as ordinal/revision[/state].
func aPod(text string) *corev1.Pod {
	ordinal, rest, _ := strings.Cut(text, "/")
	revision, state, _ := strings.Cut(rest, "/")
	p := &corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{Name: "db-" + ordinal, Labels: map[string]string{appsv1.ControllerRevisionHashLabelKey: revision}},
		Status:     corev1.PodStatus{Phase: corev1.PodRunning},
	}
	switch state {
	case "":
		p.Status.Conditions = []corev1.PodCondition{{Type: corev1.PodReady, Status: corev1.ConditionTrue, LastTransitionTime: metav1.NewTime(now.Add(-time.Hour))}}
	case "failed":
		p.Status.Phase = corev1.PodFailed
	case "leaving":
		p.DeletionTimestamp = &metav1.Time{Time: now}
	}
	return p
}

func TestDecide(t *testing.T) {
	parallel := func(s *appsv1.StatefulSet) { s.Spec.PodManagementPolicy = appsv1.ParallelPodManagement }
	partitioned := func(s *appsv1.StatefulSet) { s.Spec.UpdateStrategy.RollingUpdate.Partition = ptr.To[int32](2) }
	twoAtATime := func(s *appsv1.StatefulSet) {
		s.Spec.UpdateStrategy.RollingUpdate.MaxUnavailable = ptr.To(intstr.FromInt32(2))
	}
	fromFive := func(s *appsv1.StatefulSet) { s.Spec.Ordinals = &appsv1.StatefulSetOrdinals{Start: 5} }
	for _, test := range []struct {
		name   string
		change func(*appsv1.StatefulSet)
		pods   string
		want   string
	}{
		{"the first comes first", nil, "", "create [0] remove []"},
		{"one too many goes even if it is not ready", nil, "0/new 1/new 2/new 3/new 4/new/starting", "create [] remove [db-4]"},
		{"but not while one before it is not either", nil, "0/new 1/new 2/new 3/new/starting 4/new/starting", "create [] remove []"},
		{"the next waits until it is ready", nil, "0/new/starting", "create [] remove []"},
		{"and then comes", nil, "0/new", "create [1] remove []"},
		{"all at once", parallel, "1/new", "create [0 2] remove []"},
		{"no second one of a name", nil, "0/new 1/new/leaving 2/new", "create [] remove []"},
		{"what ended makes place", nil, "0/new 1/new/failed 2/new", "create [] remove [db-1]"},
		{"the last goes first", nil, "0/new 1/new 2/new 3/new 4/new", "create [] remove [db-4]"},
		{"one after the other", nil, "0/new 1/new 2/new 3/new 4/new/leaving", "create [] remove []"},
		{"an update begins at the end", nil, "0/old 1/old 2/old", "create [] remove [db-2]"},
		{"an update waits", parallel, "0/old 1/old 2/new/starting", "create [] remove []"},
		{"an update goes on", nil, "0/old 1/old 2/new", "create [] remove [db-1]"},
		{"an update replaces what does not work", parallel, "0/old 1/old/starting 2/new", "create [] remove [db-1]"},
		{"an update stops at the partition", partitioned, "0/old 1/old 2/new", "create [] remove []"},
		{"two at a time", twoAtATime, "0/old 1/old 2/old", "create [] remove [db-2 db-1]"},
		{"other numbers", fromFive, "5/new", "create [6] remove []"},
	} {
		set := &appsv1.StatefulSet{ObjectMeta: metav1.ObjectMeta{Name: "db"}, Spec: appsv1.StatefulSetSpec{
			Replicas: ptr.To[int32](3), PodManagementPolicy: appsv1.OrderedReadyPodManagement,
			UpdateStrategy: appsv1.StatefulSetUpdateStrategy{Type: appsv1.RollingUpdateStatefulSetStrategyType, RollingUpdate: &appsv1.RollingUpdateStatefulSetStrategy{}},
		}}
		if test.change != nil {
			test.change(set)
		}
		var pods []*corev1.Pod
		for _, text := range strings.Fields(test.pods) {
			pods = append(pods, aPod(text))
		}
		p := decide(observed{set: set, pods: pods, update: "new", settled: true, now: now})
		removed := []string{}
		for _, pod := range p.remove {
			removed = append(removed, pod.Name)
		}
		if got := fmt.Sprintf("create %v remove %v", p.create, removed); got != test.want {
			t.Errorf("%s:\n got %s\nwant %s", test.name, got, test.want)
		}
		if p = decide(observed{set: set, pods: pods, update: "new", now: now}); len(p.create)+len(p.remove) > 0 {
			t.Errorf("%s: something is done on a cache that is behind", test.name)
		}
	}
}

func TestOrdinalOf(t *testing.T) {
	for name, want := range map[string]string{"db-0": "0 true", "db-12": "12 true", "db-01": "1 false", "db-x": "0 false", "db--1": "-1 false", "web-1": "0 false"} {
		if n, ok := ordinalOf("db", name); fmt.Sprint(n, ok) != want {
			t.Errorf("%s: %d %v, want %s", name, n, ok, want)
		}
	}
}

func TestHugeSetIsPlannedInBursts(t *testing.T) {
	set := &appsv1.StatefulSet{Spec: appsv1.StatefulSetSpec{Replicas: new(int32(math.MaxInt32)), PodManagementPolicy: appsv1.ParallelPodManagement}}
	if p := decide(observed{set: set, settled: true}); len(p.create) != podowner.Burst {
		t.Errorf("%d pods are created at once", len(p.create))
	}
}
