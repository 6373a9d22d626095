package hollow

import (
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// needs returns the objects that a pod's volumes and variables name, and whether it has a token.
func needs(p *corev1.Pod) (sources []source, token bool) {
	add := func(resource, name string) { sources = append(sources, source{resource, p.Namespace, name}) }
	for _, v := range p.Spec.Volumes {
		switch {
		case v.ConfigMap != nil:
			add("configmaps", v.ConfigMap.Name)
		case v.Secret != nil:
			add("secrets", v.Secret.SecretName)
		case v.Projected != nil:
			for _, s := range v.Projected.Sources {
				if token = token || s.ServiceAccountToken != nil; s.ConfigMap != nil {
					add("configmaps", s.ConfigMap.Name)
				} else if s.Secret != nil {
					add("secrets", s.Secret.Name)
				}
			}
		}
	}
	for _, c := range slices.Concat(p.Spec.InitContainers, p.Spec.Containers) {
		for _, from := range c.EnvFrom {
			if from.ConfigMapRef != nil {
				add("configmaps", from.ConfigMapRef.Name)
			} else if from.SecretRef != nil {
				add("secrets", from.SecretRef.Name)
			}
		}
		for _, variable := range c.Env {
			if from := variable.ValueFrom; from != nil && from.ConfigMapKeyRef != nil {
				add("configmaps", from.ConfigMapKeyRef.Name)
			} else if from != nil && from.SecretKeyRef != nil {
				add("secrets", from.SecretKeyRef.Name)
			}
		}
	}
	return sources, token
}

// status returns the status of a pod whose containers are being created, run, or have ended.
func status(p *corev1.Pod, phase corev1.PodPhase, address string) corev1.PodStatus {
	now, ready := metav1.Now(), phase == corev1.PodRunning
	s := corev1.PodStatus{Phase: phase, ObservedGeneration: p.Generation, StartTime: p.Status.StartTime}
	if s.StartTime == nil {
		s.StartTime = &now
	}
	if address != "" {
		s.PodIP, s.PodIPs = address, []corev1.PodIP{{IP: address}}
	}
	for _, kind := range []corev1.PodConditionType{corev1.PodReadyToStartContainers, corev1.PodInitialized, corev1.PodReady, corev1.ContainersReady} {
		c := corev1.PodCondition{Type: kind, Status: corev1.ConditionFalse, LastTransitionTime: now}
		if ready || kind == corev1.PodInitialized {
			c.Status = corev1.ConditionTrue
		}
		s.Conditions = append(s.Conditions, c)
	}
	for _, c := range p.Spec.Containers {
		one := corev1.ContainerStatus{Name: c.Name, Image: c.Image, Ready: ready, Started: &ready, ContainerID: "hollow://" + string(p.UID) + "/" + c.Name}
		switch phase {
		case corev1.PodPending:
			one.ContainerID, one.State.Waiting = "", &corev1.ContainerStateWaiting{Reason: "ContainerCreating"}
		case corev1.PodRunning:
			one.State.Running = &corev1.ContainerStateRunning{StartedAt: now}
		default:
			one.State.Terminated = &corev1.ContainerStateTerminated{Reason: "Completed", StartedAt: *s.StartTime, FinishedAt: now}
		}
		s.ContainerStatuses = append(s.ContainerStatuses, one)
	}
	return s
}
