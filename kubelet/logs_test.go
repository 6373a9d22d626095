package kubelet

import (
	"strings"
	"testing"
)

func TestLogInstance(t *testing.T) {
	const last = `lastState: {terminated: {containerID: "containerd://last"}}`
	for _, tc := range []struct{ status, current, previous string }{
		{`containerID: "containerd://new", state: {running: {}}, ` + last, "new", "last"},
		{`containerID: "containerd://last", state: {waiting: {reason: CrashLoopBackOff}}, ` + last, "last", "last"},
		{`containerID: "containerd://new", state: {terminated: {}}`, "new", "not found"},
		{`state: {waiting: {reason: ImagePullBackOff}}`, "waiting to start: trying and failing to pull image", "not found"},
		{`state: {waiting: {reason: ContainerCreating}}`, "waiting to start: ContainerCreating", "not found"},
		{`state: {terminated: {}}`, "is terminated", "not found"},
	} {
		pod := parsePod(t, "status: {containerStatuses: [{name: a, "+tc.status+"}]}")
		for previous, want := range map[bool]string{false: tc.current, true: tc.previous} {
			got, err := logInstance(pod, "a", previous)
			if err != nil {
				got = err.Error()
			}
			if !strings.HasSuffix(got, want) {
				t.Errorf("%s, previous %t: got %q, want %q", tc.status, previous, got, want)
			}
		}
	}
}
