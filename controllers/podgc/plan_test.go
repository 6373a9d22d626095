package podgc

import (
	"fmt"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestChoose(t *testing.T) {
	start := time.Date(2026, 1, 1, 12, 0, 0, 0, time.UTC)
	made := func(name, node string, phase corev1.PodPhase, age time.Duration, deleted bool) *corev1.Pod {
		p := &corev1.Pod{
			ObjectMeta: metav1.ObjectMeta{Name: name, CreationTimestamp: metav1.NewTime(start.Add(-age))},
			Spec:       corev1.PodSpec{NodeName: node}, Status: corev1.PodStatus{Phase: phase},
		}
		if deleted {
			p.DeletionTimestamp = &metav1.Time{Time: start}
		}
		return p
	}
	evicted := made("evicted", "here", corev1.PodFailed, time.Minute, false)
	evicted.Status.Reason = "Evicted"
	pods := []*corev1.Pod{
		made("runs", "here", corev1.PodRunning, time.Hour, false),
		made("stranded", "gone", corev1.PodRunning, time.Hour, false),
		made("done-there", "gone", corev1.PodSucceeded, time.Hour, false),
		made("never-placed", "", corev1.PodPending, time.Hour, true),
		made("waits", "", corev1.PodPending, time.Hour, false),
		made("new", "here", corev1.PodSucceeded, time.Minute, false),
		made("old", "here", corev1.PodSucceeded, time.Hour, false),
		made("leaves", "here", corev1.PodSucceeded, time.Hour, true), // its kubelet will remove it
		made("tolerates", "off", corev1.PodRunning, time.Hour, false),
		made("stuck", "off", corev1.PodRunning, time.Hour, true),
		evicted,
	}
	var got []string
	for _, g := range choose(pods, map[string]nodeState{"gone": deleted, "off": outOfService}, 1) {
		got = append(got, fmt.Sprintf("%s %v", g.pod.Name, g.lost))
	}
	want := "[stranded true done-there false never-placed false stuck true evicted false old false]"
	if fmt.Sprint(got) != want {
		t.Errorf("chosen:\n %v\nwant\n %s", got, want)
	}
}
