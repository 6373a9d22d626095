package registry

import (
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/xebec-io/xebec/api/semantic"
	"github.com/xebec-io/xebec/api/validation"
)

// The functions of a row take any Object. These wrap one that is written for the kind's own type.

// change wraps a function that changes an object.
func change[T Object](f func(T)) func(Object) {
	return func(obj Object) { f(obj.(T)) }
}

// changeFrom wraps a function that changes an object by what it was before; old is nil where the object is new.
func changeFrom[T Object](f func(obj, old T)) func(Object, Object) {
	return func(obj, old Object) {
		before, _ := old.(T)
		f(obj.(T), before)
	}
}

// answer wraps a function that tells something about an object.
func answer[T Object, R any](f func(T) R) func(Object) R {
	return func(obj Object) R { return f(obj.(T)) }
}

// answerFrom wraps a function that tells something about a change; old is nil where the object is new.
func answerFrom[T Object, R any](f func(obj, old T) R) func(Object, Object) R {
	return func(obj, old Object) R {
		before, _ := old.(T)
		return f(obj.(T), before)
	}
}

// cells wraps a function that makes a table row.
func cells[T Object](f func(obj T, now time.Time) []any) func(Object, time.Time) []any {
	return func(obj Object, now time.Time) []any { return f(obj.(T), now) }
}

// countChange raises an object's generation if what was wished for it has changed.
func countChange(obj, old Object, now, before any) {
	if !semantic.Equal(now, before) {
		obj.SetGeneration(old.GetGeneration() + 1)
	}
}

// workloadWarnings is about a new workload, or the new template of an old one. old may be a nil pointer.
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

// anyName is for kinds whose names only have to fit into a path, which the machinery checks for all.
func anyName(string, bool) []string { return nil }
