package kubelet

import (
	"context"
	"errors"
	"log/slog"
	"math"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/tools/record"
	cri "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/xebec-io/xebec/internal/testing/bubbletest"
	"github.com/xebec-io/xebec/kubelet/plan"
)

// stopRuntime is a runtime whose StopContainer calls a function.
type stopRuntime struct {
	cri.RuntimeServiceClient
	stop func(*cri.StopContainerRequest)
}

func (s stopRuntime) StopContainer(ctx context.Context, r *cri.StopContainerRequest, _ ...grpc.CallOption) (*cri.StopContainerResponse, error) {
	s.stop(r)
	return &cri.StopContainerResponse{}, ctx.Err()
}

func stoppingWorker(stop func(*cri.StopContainerRequest)) *worker {
	return &worker{kubelet: &Kubelet{runtime: &runtime{RuntimeServiceClient: stopRuntime{stop: stop}}}, maxGrace: ownGracePeriod, hooked: map[string]bool{}}
}

func TestHugeGracePeriodDoesNotKillAtOnce(t *testing.T) {
	const century = 100 * 365 * 24 * 60 * 60
	for _, huge := range []int64{9999999999, math.MaxInt64} {
		for name, set := range map[string]func(*corev1.Pod, *plan.Kill){
			"spec":     func(p *corev1.Pod, _ *plan.Kill) { p.Spec.TerminationGracePeriodSeconds = &huge },
			"deletion": func(p *corev1.Pod, _ *plan.Kill) { p.DeletionGracePeriodSeconds = &huge },
			"probe":    func(_ *corev1.Pod, k *plan.Kill) { k.GraceSeconds = &huge },
		} {
			pod, kill, timeout := &corev1.Pod{}, plan.Kill{}, int64(0)
			set(pod, &kill)
			w := stoppingWorker(func(r *cri.StopContainerRequest) { timeout = r.Timeout })
			if err := w.stopContainer(t.Context(), pod, kill, nil); err != nil || timeout < century {
				t.Errorf("%d s in the %s: the container gets %d s (%v)", huge, name, timeout, err)
			}
		}
	}
}

func TestOnlyInterruptedPreStopHookRunsAgain(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		const hook = 10 * time.Second
		pod := &corev1.Pod{Spec: corev1.PodSpec{TerminationGracePeriodSeconds: new(int64(30)), Containers: []corev1.Container{{
			Name: "app", Lifecycle: &corev1.Lifecycle{PreStop: &corev1.LifecycleHandler{Sleep: &corev1.SleepAction{Seconds: 10}}},
		}}}}
		w := stoppingWorker(func(*cri.StopContainerRequest) {})
		for i, attempt := range []struct{ limit, want time.Duration }{{time.Second, time.Second}, {time.Hour, hook}, {time.Hour, 0}} {
			ctx, cancel := context.WithTimeout(t.Context(), attempt.limit)
			start := time.Now()
			err := w.stopContainer(ctx, pod, plan.Kill{ID: "1", Name: "app"}, nil)
			cancel()
			if took := time.Since(start); took != attempt.want {
				t.Errorf("attempt %d took %s (%v), want %s", i+1, took, err, attempt.want)
			}
		}
	})
}

// The shell of a debug container ignores SIGTERM, so it lasts for the whole grace period.
func TestSidecarDoesNotWaitForDebugContainer(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		pod := &corev1.Pod{Spec: corev1.PodSpec{
			TerminationGracePeriodSeconds: new(int64(30)),
			InitContainers:                []corev1.Container{{Name: "sidecar", RestartPolicy: new(corev1.ContainerRestartPolicyAlways)}},
			Containers:                    []corev1.Container{{Name: "app"}},
			EphemeralContainers:           []corev1.EphemeralContainer{{EphemeralContainerCommon: corev1.EphemeralContainerCommon{Name: "debug"}}},
		}}
		start, signalled := time.Now(), time.Duration(0)
		w := stoppingWorker(func(r *cri.StopContainerRequest) {
			switch r.ContainerId {
			case "app":
				time.Sleep(time.Second)
			case "debug":
				time.Sleep(30 * time.Second)
			case "sidecar":
				signalled = time.Since(start)
			}
		})
		err := w.stopContainers(t.Context(), pod, []plan.Kill{{ID: "sidecar", Name: "sidecar"}, {ID: "app", Name: "app"}, {ID: "debug", Name: "debug"}})
		if err != nil || signalled != time.Second {
			t.Errorf("the sidecar got its signal after %s (%v), want when the application exited after 1s", signalled, err)
		}
	})
}

// downRuntime fails the first call of each sync.
type downRuntime struct{ cri.RuntimeServiceClient }

func (downRuntime) ListPodSandbox(context.Context, *cri.ListPodSandboxRequest, ...grpc.CallOption) (*cri.ListPodSandboxResponse, error) {
	return nil, errors.New("the runtime is down")
}

func TestFailedDeletionIsReported(t *testing.T) {
	k, events := testKubelet(t), record.NewFakeRecorder(1)
	k.Logger, k.events, k.runtime = slog.New(slog.DiscardHandler), events, &runtime{RuntimeServiceClient: downRuntime{}}
	pod := parsePod(t, "spec: {}")
	pod.DeletionTimestamp = new(metav1.Now())
	newWorker(k, pod).pass(t.Context())
	close(events.Events)
	if event := <-events.Events; !strings.HasPrefix(event, "Warning FailedKillPod") || !strings.HasSuffix(event, "the runtime is down") {
		t.Errorf("event: %q", event)
	}
}
