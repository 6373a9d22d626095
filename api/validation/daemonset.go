package validation

import (
	"encoding/json"

	appsv1 "k8s.io/api/apps/v1"
	"k8s.io/apimachinery/pkg/util/validation/field"
)

// DaemonSet validates a DaemonSet. Its selector is immutable.
func DaemonSet(d, old *appsv1.DaemonSet) field.ErrorList {
	spec, path := &d.Spec, field.NewPath("spec")
	errs := selectorAndTemplate(path, "daemonset", "DaemonSet", spec.Selector, &spec.Template)
	errs = append(errs, nonNegative(path.Child("minReadySeconds"), spec.MinReadySeconds)...)
	errs = append(errs, daemonSetStrategy(path.Child("updateStrategy"), &spec.UpdateStrategy)...)
	if n := spec.RevisionHistoryLimit; n != nil {
		errs = append(errs, nonNegative(path.Child("revisionHistoryLimit"), *n)...)
	}
	if old != nil {
		errs = append(errs, immutable(path.Child("selector"), spec.Selector, old.Spec.Selector)...)
	}
	return errs
}

func daemonSetStrategy(path *field.Path, s *appsv1.DaemonSetUpdateStrategy) field.ErrorList {
	switch s.Type {
	case appsv1.OnDeleteDaemonSetStrategyType:
		return nil
	case appsv1.RollingUpdateDaemonSetStrategyType:
	default:
		return field.ErrorList{field.NotSupported(path, s, []appsv1.DaemonSetUpdateStrategyType{
			appsv1.RollingUpdateDaemonSetStrategyType, appsv1.OnDeleteDaemonSetStrategyType,
		})}
	}
	at := path.Child("rollingUpdate")
	if s.RollingUpdate == nil || s.RollingUpdate.MaxUnavailable == nil || s.RollingUpdate.MaxSurge == nil {
		return field.ErrorList{field.Required(at, "")}
	}
	unavailable, surge := *s.RollingUpdate.MaxUnavailable, *s.RollingUpdate.MaxSurge
	errs := countOrPercent(at.Child("maxUnavailable"), unavailable)
	errs = append(errs, countOrPercent(at.Child("maxSurge"), surge)...)
	errs = append(errs, notMoreThanAll(at.Child("maxUnavailable"), unavailable)...)
	errs = append(errs, notMoreThanAll(at.Child("maxSurge"), surge)...)
	switch lost, extra := amountOf(unavailable) != 0, amountOf(surge) != 0; {
	case lost && extra:
		errs = append(errs, field.Invalid(at.Child("maxSurge"), surge, "may not be set when maxUnavailable is non-zero"))
	case !lost && !extra:
		errs = append(errs, field.Required(at.Child("maxUnavailable"), "cannot be 0 when maxSurge is 0"))
	}
	return errs
}

// DaemonSetStatus validates the counts in a DaemonSet's status.
func DaemonSetStatus(d, old *appsv1.DaemonSet) field.ErrorList {
	s, path := &d.Status, field.NewPath("status")
	errs := nonNegative(path.Child("observedGeneration"), s.ObservedGeneration)
	for _, c := range []count{
		{"currentNumberScheduled", s.CurrentNumberScheduled}, {"numberMisscheduled", s.NumberMisscheduled}, {"desiredNumberScheduled", s.DesiredNumberScheduled},
		{"numberReady", s.NumberReady}, {"updatedNumberScheduled", s.UpdatedNumberScheduled}, {"numberAvailable", s.NumberAvailable}, {"numberUnavailable", s.NumberUnavailable},
	} {
		errs = append(errs, nonNegative(path.Child(c.name), c.is)...)
	}
	var before *int32
	if old != nil {
		before = old.Status.CollisionCount
	}
	return append(errs, collisions(path.Child("collisionCount"), s.CollisionCount, before)...)
}

// ControllerRevision validates a ControllerRevision. Its data is a patch, and is immutable.
func ControllerRevision(r, old *appsv1.ControllerRevision) field.ErrorList {
	errs, path := nonNegative(field.NewPath("revision"), r.Revision), field.NewPath("data")
	if old != nil {
		return append(errs, immutable(path, r.Data, old.Data)...)
	}
	var data any
	if r.Data.Raw == nil {
		return append(errs, field.Required(path, "data is mandatory"))
	}
	if err := json.Unmarshal(r.Data.Raw, &data); err != nil {
		return append(errs, field.Invalid(path, "<value omitted>", "error parsing data: "+err.Error()))
	}
	if data == nil {
		return append(errs, field.Required(path, "data is mandatory"))
	}
	if _, ok := data.(map[string]any); !ok {
		errs = append(errs, field.Required(path, "data must be a valid JSON object"))
	}
	return errs
}
