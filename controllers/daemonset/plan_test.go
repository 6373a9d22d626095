package daemonset

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"
	"k8s.io/utils/ptr"
)

var now = time.Date(2026, 1, 1, 12, 0, 0, 0, time.UTC)

func aNode(name string, taints ...corev1.Taint) *corev1.Node {
	return &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: name, Labels: map[string]string{"name": name}}, Spec: corev1.NodeSpec{Taints: taints}}
}

// aPod is written as node/template[/state].
func aPod(text string) *corev1.Pod {
	node, rest, _ := strings.Cut(text, "/")
	hash, state, _ := strings.Cut(rest, "/")
	p := &corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{Name: text, Labels: map[string]string{appsv1.ControllerRevisionHashLabelKey: hash}},
		Status:     corev1.PodStatus{Phase: corev1.PodRunning},
	}
	p.Spec = pinned(&corev1.PodTemplateSpec{}, node, hash).Spec
	switch state {
	case "":
		p.Spec.NodeName = node
		p.Status.Conditions = []corev1.PodCondition{{Type: corev1.PodReady, Status: corev1.ConditionTrue, LastTransitionTime: metav1.NewTime(now.Add(-time.Hour))}}
	case "failed":
		p.Status.Phase = corev1.PodFailed
	case "leaving":
		p.DeletionTimestamp = &metav1.Time{Time: now}
	case "starting": // not bound yet
	}
	return p
}

func TestDecide(t *testing.T) {
	noSchedule := corev1.Taint{Key: "reserved", Effect: corev1.TaintEffectNoSchedule}
	noExecute := corev1.Taint{Key: "broken", Effect: corev1.TaintEffectNoExecute}
	unreachable := corev1.Taint{Key: corev1.TaintNodeUnreachable, Effect: corev1.TaintEffectNoExecute}
	three := []*corev1.Node{aNode("a"), aNode("b"), aNode("c")}
	onlyA := func(d *appsv1.DaemonSet) { d.Spec.Template.Spec.NodeSelector = map[string]string{"name": "a"} }
	surge := func(d *appsv1.DaemonSet) {
		d.Spec.UpdateStrategy.RollingUpdate = &appsv1.RollingUpdateDaemonSet{MaxSurge: ptr.To(intstr.FromInt32(1)), MaxUnavailable: ptr.To(intstr.FromInt32(0))}
	}
	byHand := func(d *appsv1.DaemonSet) {
		d.Spec.UpdateStrategy = appsv1.DaemonSetUpdateStrategy{Type: appsv1.OnDeleteDaemonSetStrategyType}
	}
	for _, test := range []struct {
		name   string
		change func(*appsv1.DaemonSet)
		nodes  []*corev1.Node
		pods   string
		want   string
	}{
		{"every node gets one", nil, three, "", "create [a b c] remove [] ended []"},
		{"only nodes that match", onlyA, three, "b/2", "create [a] remove [b/2] ended []"},
		{"a taint keeps new pods off", nil, []*corev1.Node{aNode("a", noSchedule), aNode("b", noSchedule)}, "a/2", "create [] remove [] ended []"},
		{"a taint drives pods out", nil, []*corev1.Node{aNode("a", noExecute)}, "a/2", "create [] remove [a/2] ended []"},
		{"daemons outlive their node's silence", nil, []*corev1.Node{aNode("a", unreachable), aNode("b", unreachable)}, "a/2", "create [b] remove [] ended []"},
		{"no successor before the pod is gone", nil, three, "a/2 b/2/leaving c/2/starting", "create [] remove [] ended []"},
		{"what ended makes place", nil, three, "a/2 b/2/failed c/2", "create [] remove [] ended [b/2/failed]"},
		{"a node that does not exist", nil, three[:1], "a/2 b/2/starting", "create [] remove [b/2/starting] ended []"},
		{"an update takes one at a time", nil, three, "a/1 b/1 c/1", "create [] remove [a/1] ended []"},
		{"an update waits for the last one", nil, three, "a/2/starting b/1 c/1", "create [] remove [] ended []"},
		{"an update replaces what does not work", nil, three, "a/2 b/1/starting c/1", "create [] remove [b/1/starting] ended []"},
		{"an update goes on", nil, three, "a/2 b/1 c/1", "create [] remove [b/1] ended []"},
		{"an update with surge starts beside", surge, three, "a/1 b/1 c/1", "create [a] remove [] ended []"},
		{"an update with surge waits", surge, three, "a/1 a/2/starting b/1 c/1", "create [] remove [] ended []"},
		{"an update with surge removes the old one last", surge, three, "a/1 a/2 b/1 c/1", "create [b] remove [a/1] ended []"},
		{"updates by hand", byHand, three, "a/1 b/1 c/1", "create [] remove [] ended []"},
	} {
		set := &appsv1.DaemonSet{Spec: appsv1.DaemonSetSpec{UpdateStrategy: appsv1.DaemonSetUpdateStrategy{
			Type:          appsv1.RollingUpdateDaemonSetStrategyType,
			RollingUpdate: &appsv1.RollingUpdateDaemonSet{MaxUnavailable: ptr.To(intstr.FromInt32(1)), MaxSurge: ptr.To(intstr.FromInt32(0))},
		}}}
		if test.change != nil {
			test.change(set)
		}
		var pods []*corev1.Pod
		for _, text := range strings.Fields(test.pods) {
			pods = append(pods, aPod(text))
		}
		p := decide(observed{set: set, nodes: test.nodes, pods: pods, hash: "2", settled: true, now: now})
		if got := fmt.Sprintf("create %v remove %v ended %v", p.create, names(p.remove), names(p.ended)); got != test.want {
			t.Errorf("%s:\n got %s\nwant %s", test.name, got, test.want)
		}
		if p = decide(observed{set: set, nodes: test.nodes, pods: pods, hash: "2", now: now}); len(p.create)+len(p.remove)+len(p.ended) > 0 {
			t.Errorf("%s: something is done on a cache that is behind", test.name)
		}
	}
}

func names(pods []*corev1.Pod) []string {
	names := make([]string, len(pods))
	for i, p := range pods {
		names[i] = p.Name
	}
	slices.Sort(names)
	return names
}

func TestStatus(t *testing.T) {
	set := &appsv1.DaemonSet{ObjectMeta: metav1.ObjectMeta{Generation: 7}}
	nodes := []*corev1.Node{aNode("a"), aNode("b"), aNode("c"), aNode("d"), aNode("e", corev1.Taint{Key: "x", Effect: corev1.TaintEffectNoSchedule})}
	pods := []*corev1.Pod{aPod("a/1"), aPod("b/2"), aPod("c/2/starting"), aPod("e/1")}
	want := appsv1.DaemonSetStatus{
		ObservedGeneration: 7, DesiredNumberScheduled: 4, CurrentNumberScheduled: 3, NumberMisscheduled: 1,
		UpdatedNumberScheduled: 2, NumberReady: 2, NumberAvailable: 2, NumberUnavailable: 2,
	}
	if p := decide(observed{set: set, nodes: nodes, pods: pods, hash: "2", settled: true, now: now}); fmt.Sprint(p.status) != fmt.Sprint(want) {
		t.Errorf("got  %v\nwant %v", p.status, want)
	}
}

func TestConcerns(t *testing.T) {
	spec := &corev1.PodSpec{NodeSelector: map[string]string{"role": "edge"}}
	edge := func(change func(*corev1.Node)) *corev1.Node {
		n := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "n", Labels: map[string]string{"role": "edge"}}}
		change(n)
		return n
	}
	tainted := func(key string, effect corev1.TaintEffect) *corev1.Node {
		return edge(func(n *corev1.Node) { n.Spec.Taints = []corev1.Taint{{Key: key, Effect: effect}} })
	}
	plain := edge(func(*corev1.Node) {})
	for name, test := range map[string]struct {
		old, new *corev1.Node
		want     bool
	}{
		"added":              {nil, plain, true},
		"deleted":            {plain, nil, true},
		"another label":      {plain, edge(func(n *corev1.Node) { n.Labels["rack"] = "7" }), false},
		"the selected label": {plain, edge(func(n *corev1.Node) { n.Labels["role"] = "core" }), true},
		"cordoned":           {plain, tainted(corev1.TaintNodeUnschedulable, corev1.TaintEffectNoSchedule), false},
		"tainted":            {plain, tainted("gpu", corev1.TaintEffectNoSchedule), true},
		"the taint evicts":   {tainted("gpu", corev1.TaintEffectNoSchedule), tainted("gpu", corev1.TaintEffectNoExecute), true},
	} {
		if got := concerns(spec, test.old, test.new); got != test.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}
