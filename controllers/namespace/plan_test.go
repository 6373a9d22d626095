package namespace

import (
	"errors"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
)

func TestDescribe(t *testing.T) {
	pods, maps := schema.GroupVersionResource{Version: "v1", Resource: "pods"}, schema.GroupVersionResource{Version: "v1", Resource: "configmaps"}
	now := time.Date(2026, 1, 1, 12, 0, 0, 0, time.UTC)
	found := []content{
		{resource: pods, left: 2, finalizers: map[string]int{"example.com/a": 1}},
		{resource: maps, err: errors.New("delete configmaps: refused")},
	}
	conditions := describe(nil, found, nil, now)
	want := map[corev1.NamespaceConditionType]string{
		corev1.NamespaceDeletionDiscoveryFailure: "All resources successfully discovered",
		corev1.NamespaceDeletionContentFailure:   "Failed to delete all resource types, 1 remaining: delete configmaps: refused",
		corev1.NamespaceContentRemaining:         "Some resources are remaining: pods has 2 resource instances",
		corev1.NamespaceFinalizersRemaining:      "Some content in the namespace has finalizers remaining: example.com/a in 1 resource instances",
	}
	for _, c := range conditions {
		if c.Message != want[c.Type] {
			t.Errorf("%s says %q, want %q", c.Type, c.Message, want[c.Type])
		}
	}
	if len(conditions) != len(want) || empty(found, nil) {
		t.Errorf("%d conditions, want %d; empty is %v", len(conditions), len(want), empty(found, nil))
	}

	// A condition whose status is unchanged keeps its last transition time.
	later := describe(conditions, found[:1], errors.New("no answer"), now.Add(time.Hour))
	for _, c := range later {
		moved := c.Type == corev1.NamespaceDeletionDiscoveryFailure || c.Type == corev1.NamespaceDeletionContentFailure
		if c.LastTransitionTime.Time.Equal(now) == moved {
			t.Errorf("%s: last transition at %v", c.Type, c.LastTransitionTime)
		}
	}
}

func TestStuckNamespaceBacksOff(t *testing.T) {
	for terminating, want := range map[time.Duration]time.Duration{
		-time.Hour: time.Second, 30 * time.Second: time.Second, 5 * time.Minute: 10 * time.Second, 24 * time.Hour: 30 * time.Second,
	} {
		if got := pollInterval(terminating); got != want {
			t.Errorf("after %s: got %s, want %s", terminating, got, want)
		}
	}
}
