package podeviction

import (
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"
)

func TestDue(t *testing.T) {
	added := metav1.NewTime(time.Date(2026, 1, 1, 12, 0, 0, 0, time.UTC))
	lost := corev1.Taint{Key: "lost", Effect: corev1.TaintEffectNoExecute, TimeAdded: &added}
	later := corev1.Taint{Key: "later", Effect: corev1.TaintEffectNoExecute, TimeAdded: &metav1.Time{Time: added.Add(time.Minute)}}
	mild := corev1.Taint{Key: "mild", Effect: corev1.TaintEffectNoSchedule}
	unstamped := corev1.Taint{Key: "lost", Effect: corev1.TaintEffectNoExecute}
	tolerate := func(key string, seconds *int64) corev1.Toleration {
		return corev1.Toleration{Key: key, Operator: corev1.TolerationOpExists, Effect: corev1.TaintEffectNoExecute, TolerationSeconds: seconds}
	}
	for _, test := range []struct {
		name        string
		taints      []corev1.Taint
		tolerations []corev1.Toleration
		after       time.Duration // the taint was added; -1: stays; -2: at once
	}{
		{"no taint", nil, nil, -1},
		{"a taint that only keeps new pods away", []corev1.Taint{mild}, nil, -1},
		{"not tolerated", []corev1.Taint{lost}, nil, -2},
		{"tolerated for ever", []corev1.Taint{lost}, []corev1.Toleration{tolerate("lost", nil)}, -1},
		{"tolerated for a time", []corev1.Taint{lost}, []corev1.Toleration{tolerate("lost", ptr.To[int64](300))}, 300 * time.Second},
		{"tolerated for longer than a Duration", []corev1.Taint{lost}, []corev1.Toleration{tolerate("lost", ptr.To[int64](1<<34+1<<32))}, 250 * 365 * 24 * time.Hour},
		{"the shortest counts", []corev1.Taint{lost}, []corev1.Toleration{tolerate("", nil), tolerate("lost", ptr.To[int64](30))}, 30 * time.Second},
		{"the first to end counts", []corev1.Taint{later, lost}, []corev1.Toleration{tolerate("lost", ptr.To[int64](300)), tolerate("later", ptr.To[int64](10))}, 70 * time.Second},
		{"one of two is not tolerated", []corev1.Taint{lost, later}, []corev1.Toleration{tolerate("lost", nil)}, -2},
		{"its time is not written yet", []corev1.Taint{unstamped}, []corev1.Toleration{tolerate("lost", ptr.To[int64](30))}, -1},
	} {
		at, stays := due(test.taints, test.tolerations, time.Time{})
		got := at.Sub(added.Time)
		if stays {
			got = -1
		} else if at.IsZero() {
			got = -2
		}
		if got != test.after {
			t.Errorf("%s: due after %v, want %v", test.name, got, test.after)
		}
	}
}
