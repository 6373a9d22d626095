package kubelet

import (
	"context"
	"math"
	"testing"

	"google.golang.org/grpc"
	corev1 "k8s.io/api/core/v1"
	cri "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/xebec-io/xebec/kubelet/plan"
)

// stopRecorder is a runtime that records the timeout of StopContainer.
type stopRecorder struct {
	cri.RuntimeServiceClient
	timeout int64
}

func (s *stopRecorder) StopContainer(_ context.Context, r *cri.StopContainerRequest, _ ...grpc.CallOption) (*cri.StopContainerResponse, error) {
	s.timeout = r.Timeout
	return &cri.StopContainerResponse{}, nil
}

func TestHugeGracePeriodDoesNotKillAtOnce(t *testing.T) {
	const century = 100 * 365 * 24 * 60 * 60
	for _, huge := range []int64{9999999999, math.MaxInt64} {
		for name, set := range map[string]func(*corev1.Pod, *plan.Kill){
			"spec":     func(p *corev1.Pod, _ *plan.Kill) { p.Spec.TerminationGracePeriodSeconds = &huge },
			"deletion": func(p *corev1.Pod, _ *plan.Kill) { p.DeletionGracePeriodSeconds = &huge },
			"probe":    func(_ *corev1.Pod, k *plan.Kill) { k.GraceSeconds = &huge },
		} {
			pod, kill, recorder := &corev1.Pod{}, plan.Kill{}, &stopRecorder{}
			set(pod, &kill)
			w := &worker{kubelet: &Kubelet{runtime: &runtime{RuntimeServiceClient: recorder}}, maxGrace: ownGracePeriod}
			if err := w.stopContainer(t.Context(), pod, kill, nil); err != nil || recorder.timeout < century {
				t.Errorf("%d s in the %s: the container gets %d s (%v)", huge, name, recorder.timeout, err)
			}
		}
	}
}
