// Package storageclass finds the default StorageClass. Admission assigns it to new claims, and the
// binder to claims that were created while there was none.
package storageclass

import (
	"cmp"
	"slices"

	storagev1 "k8s.io/api/storage/v1"
)

// IsDefault reports whether a class is annotated as the default.
func IsDefault(class *storagev1.StorageClass) bool {
	return class.Annotations["storageclass.kubernetes.io/is-default-class"] == "true" ||
		class.Annotations["storageclass.beta.kubernetes.io/is-default-class"] == "true"
}

// Default returns the name of the default class, or "". Of several, the newest wins, and then the
// name that sorts first.
func Default(classes []*storagev1.StorageClass) string {
	defaults := slices.DeleteFunc(slices.Clone(classes), func(c *storagev1.StorageClass) bool { return !IsDefault(c) })
	if len(defaults) == 0 {
		return ""
	}
	return slices.MinFunc(defaults, func(a, b *storagev1.StorageClass) int {
		return cmp.Or(b.CreationTimestamp.Compare(a.CreationTimestamp.Time), cmp.Compare(a.Name, b.Name))
	}).Name
}
