package defaults

import (
	appsv1 "k8s.io/api/apps/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"
)

// Deployment sets the defaults of a Deployment: one replica, and rolling updates in steps of 25%.
func Deployment(d *appsv1.Deployment) {
	setNew(&d.Spec.Replicas, 1)
	setNew(&d.Spec.RevisionHistoryLimit, 10)
	setNew(&d.Spec.ProgressDeadlineSeconds, 600)
	strategy := &d.Spec.Strategy
	set(&strategy.Type, appsv1.RollingUpdateDeploymentStrategyType)
	if strategy.Type == appsv1.RollingUpdateDeploymentStrategyType {
		setNew(&strategy.RollingUpdate, appsv1.RollingUpdateDeployment{})
		setNew(&strategy.RollingUpdate.MaxUnavailable, intstr.FromString("25%"))
		setNew(&strategy.RollingUpdate.MaxSurge, intstr.FromString("25%"))
	}
	PodTemplate(&d.Spec.Template)
}

// ReplicaSet sets the defaults of a replica set.
func ReplicaSet(r *appsv1.ReplicaSet) {
	setNew(&r.Spec.Replicas, 1)
	PodTemplate(&r.Spec.Template)
}

// DaemonSet sets the defaults of a DaemonSet: rolling updates, one node at a time.
func DaemonSet(d *appsv1.DaemonSet) {
	setNew(&d.Spec.RevisionHistoryLimit, 10)
	strategy := &d.Spec.UpdateStrategy
	set(&strategy.Type, appsv1.RollingUpdateDaemonSetStrategyType)
	if strategy.Type == appsv1.RollingUpdateDaemonSetStrategyType {
		setNew(&strategy.RollingUpdate, appsv1.RollingUpdateDaemonSet{})
		setNew(&strategy.RollingUpdate.MaxUnavailable, intstr.FromInt32(1))
	}
	if u := strategy.RollingUpdate; u != nil {
		setNew(&u.MaxUnavailable, intstr.FromInt32(0))
		setNew(&u.MaxSurge, intstr.FromInt32(0))
	}
	if !metav1.HasAnnotation(d.ObjectMeta, appsv1.DeprecatedTemplateGeneration) {
		// Set it as a default, so that it has an owner in managedFields.
		metav1.SetMetaDataAnnotation(&d.ObjectMeta, appsv1.DeprecatedTemplateGeneration, "0")
	}
	PodTemplate(&d.Spec.Template)
}

// StatefulSet sets the defaults of a StatefulSet: one replica, and rolling updates from the highest
// ordinal down, each after the previous pod is ready.
func StatefulSet(s *appsv1.StatefulSet) {
	setNew(&s.Spec.Replicas, 1)
	setNew(&s.Spec.RevisionHistoryLimit, 10)
	set(&s.Spec.PodManagementPolicy, appsv1.OrderedReadyPodManagement)
	strategy := &s.Spec.UpdateStrategy
	if strategy.Type == "" {
		strategy.Type = appsv1.RollingUpdateStatefulSetStrategyType
		setNew(&strategy.RollingUpdate, appsv1.RollingUpdateStatefulSetStrategy{})
	}
	if strategy.Type == appsv1.RollingUpdateStatefulSetStrategyType && strategy.RollingUpdate != nil {
		setNew(&strategy.RollingUpdate.Partition, 0)
		setNew(&strategy.RollingUpdate.MaxUnavailable, intstr.FromInt32(1))
	}
	setNew(&s.Spec.PersistentVolumeClaimRetentionPolicy, appsv1.StatefulSetPersistentVolumeClaimRetentionPolicy{})
	set(&s.Spec.PersistentVolumeClaimRetentionPolicy.WhenDeleted, appsv1.RetainPersistentVolumeClaimRetentionPolicyType)
	set(&s.Spec.PersistentVolumeClaimRetentionPolicy.WhenScaled, appsv1.RetainPersistentVolumeClaimRetentionPolicyType)
	for i := range s.Spec.VolumeClaimTemplates {
		claim := &s.Spec.VolumeClaimTemplates[i]
		claim.APIVersion, claim.Kind = "v1", "PersistentVolumeClaim"
		PersistentVolumeClaim(claim)
	}
	PodTemplate(&s.Spec.Template)
}
