package scheduler

import (
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/xebec-io/xebec/scheduler/framework"
)

func allocatable(cpu, memory, pods string) corev1.ResourceList {
	return corev1.ResourceList{
		corev1.ResourceCPU: resource.MustParse(cpu), corev1.ResourceMemory: resource.MustParse(memory), corev1.ResourcePods: resource.MustParse(pods),
	}
}

func aPod(t testing.TB, name, node string) *framework.Pod {
	t.Helper()
	p, err := framework.NewPod(&corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{Name: name, UID: types.UID(name)},
		Spec: corev1.PodSpec{NodeName: node, Containers: []corev1.Container{{Resources: corev1.ResourceRequirements{
			Requests: corev1.ResourceList{corev1.ResourceCPU: resource.MustParse("1")},
		}}}},
	})
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// The CPU that is taken on the only node follows what the API shows and what was assumed, each pod once.
func TestState(t *testing.T) {
	now := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	node := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "n"}, Status: corev1.NodeStatus{Allocatable: allocatable("8", "4Gi", "10")}}
	s := newState(framework.Snapshot{})
	taken := func() int64 {
		if nodes := s.snapshot().Nodes; len(nodes) == 1 {
			return nodes[0].Requested.MilliCPU
		}
		return -1
	}
	for _, step := range []struct {
		what string
		do   func()
		want int64
	}{
		{"a pod is seen before its node", func() { s.setPod(aPod(t, "a", "n")) }, -1},
		{"the node appears", func() { s.setNode(node) }, 1000},
		{"a pod is assumed", func() { s.assume(aPod(t, "b", ""), "n") }, 2000},
		{"the API shows it", func() { s.setPod(aPod(t, "b", "n")) }, 2000},
		{"it is assumed again, by a cycle that began earlier", func() { s.assume(aPod(t, "b", ""), "other") }, 2000},
		{"its binding fails although it is bound (the response was lost)", func() { s.forget("b") }, 2000},
		{"another binding fails", func() { s.assume(aPod(t, "c", ""), "n"); s.forget("c") }, 2000},
		{"a binding is accepted and never shown", func() { s.assume(aPod(t, "d", ""), "n"); s.accepted("d", now); s.expire(now.Add(time.Second)) }, 3000},
		{"the assumed pod expires", func() { s.expire(now.Add(assumedFor + time.Second)) }, 2000},
		{"a pod ends", func() { s.removePod("a") }, 1000},
		{"the node goes", func() { s.removeNode("n") }, -1},
		{"and comes back", func() { s.setNode(node) }, 1000},
		{"the last pod ends", func() { s.removePod("b") }, 0},
	} {
		before := s.snapshot()
		var kept int64
		if len(before.Nodes) > 0 {
			kept = before.Nodes[0].Requested.MilliCPU
		}
		step.do()
		if got := taken(); got != step.want {
			t.Errorf("%s: %d mCPU are taken, want %d (-1: no node)", step.what, got, step.want)
		}
		if len(before.Nodes) > 0 && before.Nodes[0].Requested.MilliCPU != kept {
			t.Errorf("%s: an old snapshot changed", step.what)
		}
	}
}

func TestPreemptorSkipsBackoff(t *testing.T) {
	s, now := &scheduler{state: newState(framework.Snapshot{}), queue: newQueue(time.Hour, time.Hour)}, time.Now()
	pod := func(uid types.UID, node string) *framework.Pod {
		return &framework.Pod{Pod: &corev1.Pod{ObjectMeta: metav1.ObjectMeta{UID: uid}, Spec: corev1.PodSpec{NodeName: node}}}
	}
	s.state.setPod(pod("victim", "n"))
	s.state.setPod(pod("bystander", "n"))
	for _, uid := range []types.UID{"preemptor", "other"} {
		s.queue.set(pod(uid, ""), now)
		e, _ := s.queue.take(now)
		s.queue.markUnschedulable(e, framework.PodGone, now)
	}
	s.nominate("preemptor", nomination{pod: pod("preemptor", ""), node: "n", victims: []types.UID{"victim"}})
	for _, step := range []struct{ ends, active types.UID }{{"bystander", ""}, {"victim", "preemptor"}, {"unknown", ""}} {
		s.podEnded(step.ends)
		var active types.UID
		if e, _ := s.queue.take(time.Now()); e != nil {
			active = e.pod.UID
		}
		if active != step.active {
			t.Errorf("after the end of %s, %q is active, want %q", step.ends, active, step.active)
		}
	}
}
