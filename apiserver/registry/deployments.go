package registry

import (
	"fmt"
	"slices"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/xebec-io/xebec/api/defaults"
	"github.com/xebec-io/xebec/api/semantic"
	"github.com/xebec-io/xebec/api/validation"
)

func deployments() *Resource {
	return &Resource{
		Group: "apps", Version: "v1", Kind: "Deployment", Name: "deployments", Singular: "deployment",
		ShortNames: []string{"deploy"}, Categories: []string{"all"}, Namespaced: true,
		Prefix:  "deployments",
		New:     func() Object { return &appsv1.Deployment{} },
		NewList: func() runtime.Object { return &appsv1.DeploymentList{} },

		Default: mutator(defaults.Deployment),
		PrepareCreate: mutator(func(d *appsv1.Deployment) {
			d.Status = appsv1.DeploymentStatus{}
			d.Generation = 1
			dropDisabledFields(&d.Spec.Template.Spec)
		}),
		PrepareUpdate: mutatorWithOld(func(d, old *appsv1.Deployment) {
			d.Status = old.Status
			dropDisabledFields(&d.Spec.Template.Spec)
			// Annotation changes also increment the generation, because the controller copies
			// annotations to the ReplicaSets.
			if !semantic.Equal(d.Spec, old.Spec) || !semantic.Equal(d.Annotations, old.Annotations) {
				d.Generation = old.Generation + 1
			}
		}),
		Validate: typedWithOld(validation.Deployment),
		Warnings: typedWithOld(func(w, old *appsv1.Deployment) []string {
			return workloadWarnings(w, old, field.NewPath("spec", "template"), &w.Spec.Template)
		}),
		Status: mutatorWithOld(func(d, old *appsv1.Deployment) {
			d.Spec, d.Labels = old.Spec, old.Labels
		}),
		ValidateStatus: typedWithOld(validation.DeploymentStatus),
		Scale: &Scale{
			Replicas: func(obj Object) (spec, status int32, selector string) {
				d := obj.(*appsv1.Deployment)
				return *d.Spec.Replicas, d.Status.Replicas, selectorString(d.Spec.Selector)
			},
			Set: func(obj Object, replicas int32) { obj.(*appsv1.Deployment).Spec.Replicas = &replicas },
		},

		Columns: slices.Concat([]metav1.TableColumnDefinition{
			nameColumn,
			column("Ready", "Number of the pod with ready state"),
			column("Up-to-date", appsv1.DeploymentStatus{}.SwaggerDoc()["updatedReplicas"]),
			column("Available", appsv1.DeploymentStatus{}.SwaggerDoc()["availableReplicas"]),
			ageColumn,
		}, templateColumns, []metav1.TableColumnDefinition{
			wide(column("Selector", appsv1.DeploymentSpec{}.SwaggerDoc()["selector"])),
		}),
		Cells: cells(func(d *appsv1.Deployment, now time.Time) []any {
			return slices.Concat([]any{
				d.Name, fmt.Sprintf("%d/%d", d.Status.ReadyReplicas, *d.Spec.Replicas), int64(d.Status.UpdatedReplicas),
				int64(d.Status.AvailableReplicas), age(d.CreationTimestamp.Time, now),
			}, templateCells(&d.Spec.Template), []any{selectorString(d.Spec.Selector)})
		}),
	}
}

// selectorString formats a selector in the syntax of the labelSelector query parameter.
func selectorString(s *metav1.LabelSelector) string {
	selector, err := metav1.LabelSelectorAsSelector(s)
	if err != nil {
		return "<invalid>"
	}
	return selector.String()
}
