package qos

import (
	"slices"
	"testing"

	"github.com/xebec-io/xebec/kubelet/internal/podtest"
)

func TestOOMScore(t *testing.T) {
	const fixed = "{requests: {cpu: 1, memory: 1Gi}, limits: {cpu: 1, memory: 1Gi}}"
	for spec, want := range map[string]int64{
		`containers: [{name: c}]`:                                          1000,
		`containers: [{name: c, resources: ` + fixed + `}]`:                -997,
		`{resources: ` + fixed + `, containers: [{name: c}]}`:              -997,
		`containers: [{name: c, resources: {requests: {cpu: 1}}}]`:         999,
		`containers: [{name: c, resources: {requests: {memory: 1Gi}}}]`:    900,
		`containers: [{name: c, resources: {requests: {memory: 1000Pi}}}]`: 3,

		`{priority: 2000001000, priorityClassName: system-node-critical, containers: [{name: c}]}`:    -997,
		`{priority: 2000000000, priorityClassName: system-cluster-critical, containers: [{name: c}]}`: 1000,
		// Half of the 4Gi that no container has requested count for each.
		`{resources: {requests: {memory: 5Gi}}, containers: [{name: c, resources: {requests: {memory: 1Gi}}}, {name: d}]}`:    700,
		`{initContainers: [{name: c, restartPolicy: Always}], containers: [{name: d, resources: {requests: {memory: 2Gi}}}]}`: 800,
	} {
		pod := podtest.Pod(t, "p", spec)
		if got := OOMScore(pod, &slices.Concat(pod.Spec.InitContainers, pod.Spec.Containers)[0], 10<<30); got != want {
			t.Errorf("%s: %d, want %d", spec, got, want)
		}
	}
}

func TestAnnotationDoesNotMakeAPodCritical(t *testing.T) {
	pod := podtest.Sized(t, "p", "")
	pod.Annotations = map[string]string{"kubernetes.io/config.source": "file"}
	if Critical(pod) {
		t.Error("a pod from the API server passes as a static pod")
	}
}
