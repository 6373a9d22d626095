package registry

import (
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/xebec-io/xebec/api/defaults"
	"github.com/xebec-io/xebec/api/validation"
)

func podTemplates() *Resource {
	return &Resource{
		Version: "v1", Kind: "PodTemplate", Name: "podtemplates", Singular: "podtemplate", Namespaced: true,
		Prefix:        "podtemplates",
		New:           func() Object { return &corev1.PodTemplate{} },
		NewList:       func() runtime.Object { return &corev1.PodTemplateList{} },
		ReturnDeleted: true,

		Default: mutator(func(t *corev1.PodTemplate) { defaults.PodTemplate(&t.Template) }),
		PrepareCreate: mutator(func(t *corev1.PodTemplate) {
			t.Generation = 1
			dropDisabledFields(&t.Template.Spec)
		}),
		PrepareUpdate: mutatorWithOld(func(t, old *corev1.PodTemplate) {
			dropDisabledFields(&t.Template.Spec)
			bumpGeneration(t, old, t.Template, old.Template)
		}),
		Validate: typedWithOld(validation.PodTemplate),
		Warnings: typedWithOld(func(t, old *corev1.PodTemplate) []string {
			if old != nil && old.Generation == t.Generation {
				return nil
			}
			return validation.TemplateWarnings(field.NewPath("template"), &t.Template)
		}),

		Columns: []metav1.TableColumnDefinition{
			nameColumn,
			column("Containers", "Names of each container in the template."),
			column("Images", "Images referenced by each container in the template."),
			column("Pod Labels", "The labels for the pod template."),
		},
		Cells: cells(func(t *corev1.PodTemplate, _ time.Time) []any {
			return slices.Concat([]any{t.Name}, templateCells(&t.Template), []any{or(labels.FormatLabels(t.Template.Labels), none)})
		}),
	}
}
