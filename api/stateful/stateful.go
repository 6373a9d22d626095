// Package stateful says which claims the pods of a StatefulSet have. Validation and the controller must agree on it.
package stateful

import (
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
)

// ClaimName is the name of the claim that a pod has by a template.
func ClaimName(template *corev1.PersistentVolumeClaim, pod string) string {
	return template.Name + "-" + pod
}

// Volumes returns those of a pod of the set: one for each claim template, then those of its own that have other names.
func Volumes(set *appsv1.StatefulSet, pod string, own []corev1.Volume) (all []corev1.Volume) {
	claimed := map[string]bool{}
	for _, t := range set.Spec.VolumeClaimTemplates {
		if !claimed[t.Name] {
			source := &corev1.PersistentVolumeClaimVolumeSource{ClaimName: ClaimName(&t, pod)}
			all = append(all, corev1.Volume{Name: t.Name, VolumeSource: corev1.VolumeSource{PersistentVolumeClaim: source}})
		}
		claimed[t.Name] = true
	}
	for _, v := range own {
		if !claimed[v.Name] {
			all = append(all, v)
		}
	}
	return all
}
