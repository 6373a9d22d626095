package nodelifecycle

import (
	"fmt"
	"testing"
	"time"

	"golang.org/x/time/rate"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

var now = time.Date(2026, 1, 1, 12, 0, 0, 0, time.UTC)

func ready(status corev1.ConditionStatus) []corev1.NodeCondition {
	return []corev1.NodeCondition{{Type: corev1.NodeReady, Status: status}}
}

func TestCheckHeartbeat(t *testing.T) {
	node := &corev1.Node{Status: corev1.NodeStatus{Conditions: ready(corev1.ConditionTrue)}}
	conditions, again := checkHeartbeat(node, now.Add(-10*time.Second), now, 40*time.Second)
	if readiness(conditions) != corev1.ConditionTrue || again != 30*time.Second {
		t.Errorf("heard of 10 s ago: ready is %s, again in %v", readiness(conditions), again)
	}
	conditions, again = checkHeartbeat(node, now.Add(-40*time.Second), now, 40*time.Second)
	if readiness(conditions) != corev1.ConditionUnknown || again != 0 || len(conditions) != 4 {
		t.Errorf("silent for 40 s: %+v, again in %v", conditions, again)
	}
	if readiness(node.Status.Conditions) != corev1.ConditionTrue {
		t.Error("the cached node was changed")
	}
}

func TestTaints(t *testing.T) {
	since := metav1.NewTime(now.Add(-time.Hour))
	users := corev1.Taint{Key: "team", Value: "a", Effect: corev1.TaintEffectNoSchedule}
	drain := corev1.Taint{Key: "drain", Effect: corev1.TaintEffectNoExecute}
	lost := corev1.Taint{Key: corev1.TaintNodeUnreachable, Effect: corev1.TaintEffectNoExecute, TimeAdded: &since}
	for _, test := range []struct {
		name       string
		spec       corev1.NodeSpec
		conditions []corev1.NodeCondition
		mayEvict   bool
		want       string
		refused    bool
	}{
		{"in order", corev1.NodeSpec{Taints: []corev1.Taint{users}}, ready(corev1.ConditionTrue), true, "[team:NoSchedule]", false},
		{"new", corev1.NodeSpec{}, nil, true, "[not-ready:NoSchedule@0s]", false},
		{"silent", corev1.NodeSpec{}, ready(corev1.ConditionUnknown), true, "[unreachable:NoSchedule@0s unreachable:NoExecute@0s]", false},
		{"silent, but too many are", corev1.NodeSpec{}, ready(corev1.ConditionUnknown), false, "[unreachable:NoSchedule@0s]", true},
		{"silent for long", corev1.NodeSpec{Taints: []corev1.Taint{lost}}, ready(corev1.ConditionUnknown), false, "[unreachable:NoExecute@1h0m0s unreachable:NoSchedule@0s]", false},
		{"reachable again, but not ready", corev1.NodeSpec{Taints: []corev1.Taint{lost}}, ready(corev1.ConditionFalse), false, "[not-ready:NoExecute@1h0m0s not-ready:NoSchedule@0s]", false},
		{"recovered", corev1.NodeSpec{Taints: []corev1.Taint{lost, users}}, ready(corev1.ConditionTrue), true, "[team:NoSchedule]", false},
		{"cordoned", corev1.NodeSpec{Unschedulable: true}, ready(corev1.ConditionTrue), true, "[unschedulable:NoSchedule@0s]", false},
		{"a user's taint gets its time", corev1.NodeSpec{Taints: []corev1.Taint{drain}}, ready(corev1.ConditionTrue), true, "[drain:NoExecute@0s]", false},
	} {
		wanted, refused := taints(&corev1.Node{Spec: test.spec}, test.conditions, now, false, func() bool { return test.mayEvict })
		var got []string
		for _, taint := range wanted {
			key := taint.Key
			if len(key) > len("node.kubernetes.io/") && key[:len("node.kubernetes.io/")] == "node.kubernetes.io/" {
				key = key[len("node.kubernetes.io/"):]
			}
			line := fmt.Sprintf("%s:%s", key, taint.Effect)
			if taint.TimeAdded != nil {
				line += "@" + now.Sub(taint.TimeAdded.Time).String()
			}
			got = append(got, line)
		}
		if fmt.Sprint(got) != test.want || refused != test.refused {
			t.Errorf("%s: %v, refused %v; want %s, %v", test.name, got, refused, test.want, test.refused)
		}
	}
}

func TestEvictionRate(t *testing.T) {
	for nodes, want := range map[census]rate.Limit{
		{1, 1}: normalRate, {0, 5}: normalRate, {2, 3}: 0, {40, 60}: slowRate, {60, 40}: normalRate,
	} {
		if got := evictionRate(nodes); got != want {
			t.Errorf("%+v: %v nodes per second, want %v", nodes, got, want)
		}
	}
}

// Zones of the same name in two regions have separate rate limits.
func TestZoneIncludesRegion(t *testing.T) {
	z := newZones()
	in := func(region string) *corev1.Node {
		return &corev1.Node{ObjectMeta: metav1.ObjectMeta{Labels: map[string]string{corev1.LabelTopologyRegion: region, corev1.LabelTopologyZone: "a"}}}
	}
	if !z.allow(in("east"), now, 0) || !z.allow(in("west"), now, 0) || z.allow(in("east"), now, 0) {
		t.Error("want one taint at a time in each region")
	}
}
