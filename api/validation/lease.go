package validation

import (
	coordinationv1 "k8s.io/api/coordination/v1"
	"k8s.io/apimachinery/pkg/util/validation/field"
)

// Lease validates the duration and the transition count of a Lease.
func Lease(l, _ *coordinationv1.Lease) (errs field.ErrorList) {
	spec, path := &l.Spec, field.NewPath("spec")
	if d := spec.LeaseDurationSeconds; d != nil && *d <= 0 {
		errs = append(errs, field.Invalid(path.Child("leaseDurationSeconds"), *d, "must be greater than 0"))
	}
	if n := spec.LeaseTransitions; n != nil {
		errs = append(errs, nonNegative(path.Child("leaseTransitions"), *n)...)
	}
	return errs
}
