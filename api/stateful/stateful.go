// Package stateful derives the PersistentVolumeClaims and volumes of a StatefulSet's pods.
// Validation and the controller must agree on them.
package stateful

import (
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
)

// ClaimName returns the name of a pod's claim for a volume claim template.
func ClaimName(template *corev1.PersistentVolumeClaim, pod string) string {
	return template.Name + "-" + pod
}

// Volumes returns the volumes of a pod of the set: one for each claim template, followed by those
// in own that have other names.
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
