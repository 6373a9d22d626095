package registry

import (
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/api/validation"
)

// Bindings are never stored: creating one writes the chosen node into the pod of the same name, as
// pods/binding does.
func bindings() *Resource {
	return &Resource{
		Version: "v1", Kind: "Binding", Name: "bindings", Singular: "binding", Namespaced: true,
		New:      func() Object { return &corev1.Binding{} },
		Validate: typedWithOld(validation.Binding),
		Verbs:    metav1.Verbs{"create"},
	}
}
