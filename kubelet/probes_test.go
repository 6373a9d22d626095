package kubelet

import (
	"testing"

	"github.com/xebec-io/xebec/kubelet/plan"
)

func TestReadinessOfAdoptedContainer(t *testing.T) {
	for podReady, want := range map[string]bool{"True": true, "False": false} {
		pod := parsePod(t, `
spec: {containers: [{name: a, readinessProbe: {}}]}
status:
  conditions: [{type: Ready, status: "`+podReady+`"}]
  containerStatuses: [{name: a, containerID: "containerd://id", ready: true}]`)
		if got := firstHealth(pod, &pod.Spec.Containers[0], &plan.Container{ID: "id"}); got.Ready != want {
			t.Errorf("with the Ready condition %s: %+v", podReady, got)
		}
	}
}
