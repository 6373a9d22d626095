package validation

import (
	appsv1 "k8s.io/api/apps/v1"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/xebec-io/xebec/api/stateful"
)

// StatefulSet validates a StatefulSet. The fields that determine its pods' identity are immutable.
func StatefulSet(s, old *appsv1.StatefulSet) (errs field.ErrorList) {
	spec, path := &s.Spec, field.NewPath("spec")
	if spec.Selector == nil {
		errs = append(errs, field.Required(path.Child("selector"), ""))
	}
	// The StatefulSet determines its pods' host name and subdomain, regardless of the template.
	template := *spec.Template.DeepCopy()
	template.Spec.Hostname, template.Spec.Subdomain = "", ""
	template.Spec.Volumes = stateful.Volumes(s, s.Name, template.Spec.Volumes)
	errs = append(errs, selectorAndTemplate(path, "statefulset", "StatefulSet", spec.Selector, &template)...)
	if spec.Replicas != nil {
		errs = append(errs, nonNegative(path.Child("replicas"), *spec.Replicas)...)
	}
	errs = append(errs, nonNegative(path.Child("minReadySeconds"), spec.MinReadySeconds)...)
	if spec.Ordinals != nil {
		errs = append(errs, nonNegative(path.Child("ordinals.start"), spec.Ordinals.Start)...)
	}
	switch spec.PodManagementPolicy {
	case appsv1.OrderedReadyPodManagement, appsv1.ParallelPodManagement:
	default:
		errs = append(errs, field.Invalid(path.Child("podManagementPolicy"), spec.PodManagementPolicy, "must be 'OrderedReady' or 'Parallel'"))
	}
	errs = append(errs, statefulSetStrategy(path.Child("updateStrategy"), &spec.UpdateStrategy)...)
	if at, p := path.Child("persistentVolumeClaimRetentionPolicy"), spec.PersistentVolumeClaimRetentionPolicy; p != nil {
		errs = append(errs, supportedValue(at.Child("whenDeleted"), p.WhenDeleted, "Retain", "Delete")...)
		errs = append(errs, supportedValue(at.Child("whenScaled"), p.WhenScaled, "Retain", "Delete")...)
	}
	if old == nil {
		for at, claim := range each(path.Child("volumeClaimTemplates"), spec.VolumeClaimTemplates) {
			errs = append(errs, claimSpec(at.Child("spec"), &claim.Spec)...)
		}
		if spec.ServiceName != "" {
			errs = append(errs, dnsLabel(path.Child("serviceName"), spec.ServiceName)...)
		}
		return errs
	}
	errs = append(errs, immutable(path.Child("selector"), spec.Selector, old.Spec.Selector)...)
	errs = append(errs, immutable(path.Child("volumeClaimTemplates"), spec.VolumeClaimTemplates, old.Spec.VolumeClaimTemplates)...)
	errs = append(errs, immutable(path.Child("serviceName"), spec.ServiceName, old.Spec.ServiceName)...)
	return append(errs, immutable(path.Child("podManagementPolicy"), spec.PodManagementPolicy, old.Spec.PodManagementPolicy)...)
}

func statefulSetStrategy(path *field.Path, s *appsv1.StatefulSetUpdateStrategy) (errs field.ErrorList) {
	at, update := path.Child("rollingUpdate"), s.RollingUpdate
	switch s.Type {
	case appsv1.OnDeleteStatefulSetStrategyType:
		if update != nil {
			errs = append(errs, field.Invalid(at, update, "only allowed for updateStrategy 'RollingUpdate'"))
		}
		return errs
	case appsv1.RollingUpdateStatefulSetStrategyType:
	default:
		return field.ErrorList{field.Invalid(path, s, "must be 'RollingUpdate' or 'OnDelete'")}
	}
	if update != nil && update.Partition != nil {
		errs = append(errs, nonNegative(at.Child("partition"), *update.Partition)...)
	}
	if update != nil && update.MaxUnavailable != nil {
		at := at.Child("maxUnavailable")
		errs = append(errs, countOrPercent(at, *update.MaxUnavailable)...)
		if amountOf(*update.MaxUnavailable) == 0 {
			errs = append(errs, field.Invalid(at, *update.MaxUnavailable, "cannot be 0"))
		}
		errs = append(errs, notMoreThanAll(at, *update.MaxUnavailable)...)
	}
	return errs
}

// StatefulSetStatus validates that a StatefulSet's replica counts are consistent.
func StatefulSetStatus(s, old *appsv1.StatefulSet) field.ErrorList {
	status, path := &s.Status, field.NewPath("status")
	errs := nonNegative(path.Child("observedGeneration"), status.ObservedGeneration)
	f := errorList{append(errs, nonNegative(path.Child("replicas"), status.Replicas)...)}
	ready, available := count{"readyReplicas", status.ReadyReplicas}, count{"availableReplicas", status.AvailableReplicas}
	for _, c := range []count{ready, available, {"currentReplicas", status.CurrentReplicas}, {"updatedReplicas", status.UpdatedReplicas}} {
		f.add(nonNegative(path.Child(c.name), c.is)...)
		f.invalidIf(c.is > status.Replicas, path.Child(c.name), c.is, "cannot be greater than status.replicas")
	}
	f.invalidIf(available.is > ready.is, path.Child(available.name), available.is, "cannot be greater than status.readyReplicas")
	var before *int32
	if old != nil {
		before = old.Status.CollisionCount
	}
	return append(f.errs, collisions(path.Child("collisionCount"), status.CollisionCount, before)...)
}
