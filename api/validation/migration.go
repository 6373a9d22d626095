package validation

import (
	storagemigrationv1 "k8s.io/api/storagemigration/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metavalidation "k8s.io/apimachinery/pkg/apis/meta/v1/validation"
	"k8s.io/apimachinery/pkg/util/resourceversion"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/apimachinery/pkg/util/validation/field"
)

// StorageVersionMigration validates a request to rewrite all objects of a resource. Its spec is
// immutable.
func StorageVersionMigration(m, old *storagemigrationv1.StorageVersionMigration) field.ErrorList {
	var f errorList
	path, of := field.NewPath("spec", "resource"), m.Spec.Resource
	if at := path.Child("resource"); !f.requiredIf(of.Resource == "", at, "resource is required to be set") {
		f.add(invalid(at, of.Resource, validation.IsDNS1035Label(of.Resource))...)
	}
	if of.Group != "" {
		f.add(dnsSubdomain(path.Child("group"), of.Group)...)
	}
	if old != nil {
		f.add(immutable(field.NewPath("spec"), m.Spec, old.Spec)...)
	}
	return f.errs
}

// StorageVersionMigrationStatus validates that a migration starts once and finishes once.
func StorageVersionMigrationStatus(m, old *storagemigrationv1.StorageVersionMigration) field.ErrorList {
	path, list := field.NewPath("status", "conditions"), m.Status.Conditions
	f := errorList{metavalidation.ValidateConditions(list, path)}
	at, begin := field.NewPath("status", "resourceVersion"), m.Status.ResourceVersion
	_, err := resourceversion.CompareResourceVersion(begin, "1")
	f.invalidIf(begin != "" && err != nil, at, begin, "%v", err)
	if old.Status.ResourceVersion != "" {
		f.add(immutable(at, begin, old.Status.ResourceVersion)...)
	}
	is := func(end string) bool { return meta.IsStatusConditionTrue(list, end) }
	undone := func(end string) bool { return meta.IsStatusConditionTrue(old.Status.Conditions, end) && !is(end) }
	f.invalidIf(is("Succeeded") && is("Failed"), path, list, "Both success and failed conditions cannot be true at the same time")
	f.invalidIf(undone("Succeeded"), path, list, "Success condition cannot be set to false once it is true")
	f.invalidIf(undone("Failed"), path, list, "Failed condition cannot be set to false once it is true")
	return f.errs
}
