package registry

import (
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/xebec-io/xebec/api/semantic"
	"github.com/xebec-io/xebec/api/validation"
)

// The functions of a Resource take any Object. The adapters below wrap functions that are written
// for the resource's own Go type.

// mutator adapts a function that modifies an object.
func mutator[T Object](f func(T)) func(Object) {
	return func(obj Object) { f(obj.(T)) }
}

// mutatorWithOld adapts a function that modifies an object given its old state. old is nil for a
// create.
func mutatorWithOld[T Object](f func(obj, old T)) func(Object, Object) {
	return func(obj, old Object) {
		before, _ := old.(T)
		f(obj.(T), before)
	}
}

// typed adapts a function that computes a result from an object.
func typed[T Object, R any](f func(T) R) func(Object) R {
	return func(obj Object) R { return f(obj.(T)) }
}

// typedWithOld adapts a function that computes a result from an object and its old state. old is
// nil for a create.
func typedWithOld[T Object, R any](f func(obj, old T) R) func(Object, Object) R {
	return func(obj, old Object) R {
		before, _ := old.(T)
		return f(obj.(T), before)
	}
}

// cells adapts a function that returns the cells of a table row.
func cells[T Object](f func(obj T, now time.Time) []any) func(Object, time.Time) []any {
	return func(obj Object, now time.Time) []any { return f(obj.(T), now) }
}

// bumpGeneration increments an object's generation if its spec has changed.
func bumpGeneration(obj, old Object, now, before any) {
	if !semantic.Equal(now, before) {
		obj.SetGeneration(old.GetGeneration() + 1)
	}
}

// workloadWarnings returns the warnings for a new workload, or for the changed template of an
// existing one. old may be a nil pointer.
func workloadWarnings[T Object](w, old T, path *field.Path, template *corev1.PodTemplateSpec) []string {
	var none T
	switch {
	case any(old) == any(none):
		return validation.WorkloadWarnings(w, path, template)
	case old.GetGeneration() != w.GetGeneration():
		return validation.TemplateWarnings(path, template)
	}
	return nil
}

// anyName accepts every name. Package write still checks that a name is a valid path segment.
func anyName(string, bool) []string { return nil }
