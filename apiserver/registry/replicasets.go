package registry

import (
	"slices"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/xebec-io/xebec/api/defaults"
	"github.com/xebec-io/xebec/api/validation"
)

func replicaSets() *Resource {
	return &Resource{
		Group: "apps", Version: "v1", Kind: "ReplicaSet", Name: "replicasets", Singular: "replicaset",
		ShortNames: []string{"rs"}, Categories: []string{"all"}, Namespaced: true,
		Prefix:  "replicasets",
		New:     func() Object { return &appsv1.ReplicaSet{} },
		NewList: func() runtime.Object { return &appsv1.ReplicaSetList{} },

		Default: mutator(defaults.ReplicaSet),
		PrepareCreate: mutator(func(r *appsv1.ReplicaSet) {
			r.Status = appsv1.ReplicaSetStatus{}
			r.Generation = 1
			dropDisabledFields(&r.Spec.Template.Spec)
		}),
		PrepareUpdate: mutatorWithOld(func(r, old *appsv1.ReplicaSet) {
			r.Status = old.Status
			dropDisabledFields(&r.Spec.Template.Spec)
			bumpGeneration(r, old, r.Spec, old.Spec)
		}),
		Validate: typedWithOld(validation.ReplicaSet),
		Warnings: typedWithOld(func(w, old *appsv1.ReplicaSet) []string {
			return workloadWarnings(w, old, field.NewPath("spec", "template"), &w.Spec.Template)
		}),
		Status:         mutatorWithOld(func(r, old *appsv1.ReplicaSet) { r.Spec = old.Spec }),
		ValidateStatus: typedWithOld(validation.ReplicaSetStatus),
		Scale: &Scale{
			Replicas: func(obj Object) (spec, status int32, selector string) {
				r := obj.(*appsv1.ReplicaSet)
				return *r.Spec.Replicas, r.Status.Replicas, selectorString(r.Spec.Selector)
			},
			Set: func(obj Object, replicas int32) { obj.(*appsv1.ReplicaSet).Spec.Replicas = &replicas },
		},

		Columns: slices.Concat([]metav1.TableColumnDefinition{
			nameColumn,
			numberColumn("Desired", appsv1.ReplicaSetSpec{}.SwaggerDoc()["replicas"]),
			numberColumn("Current", appsv1.ReplicaSetStatus{}.SwaggerDoc()["replicas"]),
			numberColumn("Ready", appsv1.ReplicaSetStatus{}.SwaggerDoc()["readyReplicas"]),
			ageColumn,
		}, templateColumns, []metav1.TableColumnDefinition{
			wide(column("Selector", appsv1.ReplicaSetSpec{}.SwaggerDoc()["selector"])),
		}),
		Cells: cells(func(r *appsv1.ReplicaSet, now time.Time) []any {
			return slices.Concat([]any{
				r.Name, int64(*r.Spec.Replicas), int64(r.Status.Replicas), int64(r.Status.ReadyReplicas), age(r.CreationTimestamp.Time, now),
			}, templateCells(&r.Spec.Template), []any{metav1.FormatLabelSelector(r.Spec.Selector)})
		}),
	}
}
