package volumes

import (
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/xebec-io/xebec/scheduler/framework"
)

// The inventory has no caches here, so a plugin that reads one panics.
func TestPodWithoutClaimsCostsNothing(t *testing.T) {
	pod := &framework.Pod{Pod: &corev1.Pod{Spec: corev1.PodSpec{Volumes: []corev1.Volume{
		{Name: "token", VolumeSource: corev1.VolumeSource{Projected: &corev1.ProjectedVolumeSource{}}},
	}}}}
	for _, p := range new(Inventory).Plugins(Args{}, nil) {
		allocations := testing.AllocsPerRun(10, func() {
			if p.PreFilter != nil {
				if nodes, err := p.PreFilter(pod, nil); nodes != nil || err != nil {
					t.Errorf("%s: PreFilter returned %v, %v", p.Name, nodes, err)
				}
			}
			if p.Filter(pod, nil) != nil || p.Score != nil && p.Score(pod, nil, nil) != nil {
				t.Errorf("%s looks at the nodes", p.Name)
			}
			if p.Reserve != nil {
				if r, err := p.Reserve(pod, nil); r != nil || err != nil {
					t.Errorf("%s: Reserve returned %v, %v", p.Name, r, err)
				}
			}
		})
		if allocations > 0 {
			t.Errorf("%s allocates %v times", p.Name, allocations)
		}
	}
}
