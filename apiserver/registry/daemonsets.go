package registry

import (
	"slices"
	"strconv"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/xebec-io/xebec/api/defaults"
	"github.com/xebec-io/xebec/api/semantic"
	"github.com/xebec-io/xebec/api/validation"
)

func daemonSets() *Resource {
	return &Resource{
		Group: "apps", Version: "v1", Kind: "DaemonSet", Name: "daemonsets", Singular: "daemonset",
		ShortNames: []string{"ds"}, Categories: []string{"all"}, Namespaced: true,
		Prefix:  "daemonsets",
		New:     func() Object { return &appsv1.DaemonSet{} },
		NewList: func() runtime.Object { return &appsv1.DaemonSetList{} },

		DefaultsMetadata: true,
		Default:          mutator(defaults.DaemonSet),
		PrepareCreate: mutator(func(d *appsv1.DaemonSet) {
			d.Status = appsv1.DaemonSetStatus{}
			d.Generation = 1
			countTemplates(d, nil)
			dropDisabledFields(&d.Spec.Template.Spec)
		}),
		PrepareUpdate: mutatorWithOld(func(d, old *appsv1.DaemonSet) {
			d.Status = old.Status
			dropDisabledFields(&d.Spec.Template.Spec)
			bumpGeneration(d, old, d.Spec, old.Spec)
			countTemplates(d, old)
		}),
		Validate: typedWithOld(validation.DaemonSet),
		Warnings: typedWithOld(func(d, old *appsv1.DaemonSet) []string {
			if old != nil && semantic.Equal(d.Spec.Template, old.Spec.Template) {
				return nil
			}
			return validation.TemplateWarnings(field.NewPath("spec", "template"), &d.Spec.Template)
		}),
		Status: mutatorWithOld(func(d, old *appsv1.DaemonSet) {
			d.Spec = old.Spec
			countTemplates(d, old)
		}),
		ValidateStatus: typedWithOld(validation.DaemonSetStatus),

		Columns: slices.Concat([]metav1.TableColumnDefinition{
			nameColumn,
			numberColumn("Desired", appsv1.DaemonSetStatus{}.SwaggerDoc()["desiredNumberScheduled"]),
			numberColumn("Current", appsv1.DaemonSetStatus{}.SwaggerDoc()["currentNumberScheduled"]),
			numberColumn("Ready", appsv1.DaemonSetStatus{}.SwaggerDoc()["numberReady"]),
			numberColumn("Up-to-date", appsv1.DaemonSetStatus{}.SwaggerDoc()["updatedNumberScheduled"]),
			numberColumn("Available", appsv1.DaemonSetStatus{}.SwaggerDoc()["numberAvailable"]),
			column("Node Selector", corev1.PodSpec{}.SwaggerDoc()["nodeSelector"]),
			ageColumn,
		}, templateColumns, []metav1.TableColumnDefinition{
			wide(column("Selector", appsv1.DaemonSetSpec{}.SwaggerDoc()["selector"])),
		}),
		Cells: cells(func(d *appsv1.DaemonSet, now time.Time) []any {
			s := &d.Status
			return slices.Concat([]any{
				d.Name, int64(s.DesiredNumberScheduled), int64(s.CurrentNumberScheduled), int64(s.NumberReady), int64(s.UpdatedNumberScheduled),
				int64(s.NumberAvailable), labels.FormatLabels(d.Spec.Template.Spec.NodeSelector), age(d.CreationTimestamp.Time, now),
			}, templateCells(&d.Spec.Template), []any{metav1.FormatLabelSelector(d.Spec.Selector)})
		}),
	}
}

// countTemplates maintains the deprecated template generation annotation of a DaemonSet. Nothing
// depends on it, but tools still show it.
func countTemplates(d, old *appsv1.DaemonSet) {
	count := 1
	if old != nil {
		count, _ = strconv.Atoi(old.Annotations[appsv1.DeprecatedTemplateGeneration])
		if !semantic.Equal(d.Spec.Template, old.Spec.Template) {
			count++
		}
	}
	if d.Annotations == nil {
		d.Annotations = map[string]string{}
	}
	d.Annotations[appsv1.DeprecatedTemplateGeneration] = strconv.Itoa(count)
}
