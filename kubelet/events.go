package kubelet

import (
	"context"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/kubernetes/scheme"
	"k8s.io/client-go/tools/reference"

	"github.com/xebec-io/xebec/internal/kube/eventsink"
)

// startEvents starts the rate-limited recorder that sends pod and node events to the API server.
func (k *Kubelet) startEvents() (stop func()) {
	ctx, stop := context.WithCancel(context.Background())
	broadcaster := eventsink.Start(ctx, k.Client)
	k.events = broadcaster.NewRecorder(scheme.Scheme, corev1.EventSource{Component: "kubelet", Host: k.NodeName})
	return stop
}

// event records an Event for the pod or, if spec is not nil, for that container.
func (w *worker) event(pod *corev1.Pod, spec *corev1.Container, kind, reason, message string) {
	if pod.Name == "" {
		return // The pod is an orphan whose name is unknown.
	}
	ref, err := reference.GetReference(scheme.Scheme, pod)
	if err != nil {
		w.log.Warn("recording a pod event failed", "err", err)
		return
	}
	if spec != nil {
		ref.FieldPath = "spec.containers{" + spec.Name + "}"
		for i := range pod.Spec.InitContainers {
			if pod.Spec.InitContainers[i].Name == spec.Name {
				ref.FieldPath = "spec.initContainers{" + spec.Name + "}"
			}
		}
		for i := range pod.Spec.EphemeralContainers {
			if pod.Spec.EphemeralContainers[i].Name == spec.Name {
				ref.FieldPath = "spec.ephemeralContainers{" + spec.Name + "}"
			}
		}
	}
	w.kubelet.events.Event(ref, kind, reason, message)
}
