package kubelet

import (
	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/kubernetes/scheme"
	typedcorev1 "k8s.io/client-go/kubernetes/typed/core/v1"
	"k8s.io/client-go/tools/record"
	"k8s.io/client-go/tools/reference"
)

// startEvents lets pods' and the node's events go to the API, in bounded number.
func (k *Kubelet) startEvents() (stop func()) {
	broadcaster := record.NewBroadcaster()
	broadcaster.StartRecordingToSink(&typedcorev1.EventSinkImpl{Interface: k.Client.CoreV1().Events("")})
	k.events = broadcaster.NewRecorder(scheme.Scheme, corev1.EventSource{Component: "kubelet", Host: k.NodeName})
	return broadcaster.Shutdown
}

// event tells users what happens to a pod or, with a spec, to one of its containers.
func (w *worker) event(pod *corev1.Pod, spec *corev1.Container, kind, reason, message string) {
	if pod.Name == "" {
		return // an orphan whose name nobody knows any more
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
