package validation

import (
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/validation/field"
)

// Binding validates that the target of a Binding is a node.
func Binding(b, _ *corev1.Binding) (errs field.ErrorList) {
	kind, name := field.NewPath("target", "kind"), field.NewPath("target", "name")
	if b.Target.Kind != "" && b.Target.Kind != "Node" {
		errs = append(errs, field.NotSupported(kind, b.Target.Kind, []string{"Node", "<empty>"}))
		return append(errs, required(name, b.Target.Name)...)
	}
	if b.Target.Name == "" {
		return append(errs, field.Required(name, ""))
	}
	return append(errs, nodeName(name, b.Target.Name)...)
}
