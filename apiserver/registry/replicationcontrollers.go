package registry

import (
	"cmp"
	"slices"
	"strconv"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/validation/field"
	"k8s.io/utils/ptr"

	"github.com/xebec-io/xebec/api/defaults"
	"github.com/xebec-io/xebec/api/validation"
)

// ReplicationController is the predecessor of ReplicaSet, with a simpler selector.
func replicationControllers() *Resource {
	return &Resource{
		Version: "v1", Kind: "ReplicationController", Name: "replicationcontrollers", Singular: "replicationcontroller", ShortNames: []string{"rc"}, Categories: []string{"all"}, Namespaced: true,
		Prefix:           "controllers",
		LeavesDependents: true,
		New:              func() Object { return &corev1.ReplicationController{} },
		NewList:          func() runtime.Object { return &corev1.ReplicationControllerList{} },

		Default: mutator(defaults.ReplicationController), DefaultsMetadata: true,
		PrepareCreate: mutator(func(r *corev1.ReplicationController) {
			r.Status = corev1.ReplicationControllerStatus{}
			r.Generation = 1
			dropDisabledFields(&podsOf(r).Spec)
		}),
		PrepareUpdate: mutatorWithOld(func(r, old *corev1.ReplicationController) {
			r.Status = old.Status
			dropDisabledFields(&podsOf(r).Spec)
			bumpGeneration(r, old, r.Spec, old.Spec)
		}),
		Validate: typedWithOld(validation.ReplicationController),
		Warnings: typedWithOld(func(r, old *corev1.ReplicationController) []string {
			return workloadWarnings(r, old, field.NewPath("spec", "template"), podsOf(r))
		}),
		Status:         mutatorWithOld(func(r, old *corev1.ReplicationController) { r.Spec = old.Spec }),
		ValidateStatus: typedWithOld(validation.ReplicationControllerStatus),
		Scale: &Scale{
			Replicas: func(obj Object) (spec, status int32, selector string) {
				r := obj.(*corev1.ReplicationController)
				return *r.Spec.Replicas, r.Status.Replicas, labels.Set(r.Spec.Selector).AsSelector().String()
			},
			Set: func(obj Object, replicas int32) { obj.(*corev1.ReplicationController).Spec.Replicas = &replicas },
		},

		Fields: typed(func(r *corev1.ReplicationController) fields.Set {
			return fields.Set{"status.replicas": strconv.Itoa(int(r.Status.Replicas))}
		}),
		Columns: slices.Concat([]metav1.TableColumnDefinition{
			nameColumn,
			numberColumn("Desired", corev1.ReplicationControllerSpec{}.SwaggerDoc()["replicas"]),
			numberColumn("Current", corev1.ReplicationControllerStatus{}.SwaggerDoc()["replicas"]),
			numberColumn("Ready", corev1.ReplicationControllerStatus{}.SwaggerDoc()["readyReplicas"]),
			ageColumn,
		}, templateColumns, []metav1.TableColumnDefinition{
			wide(column("Selector", corev1.ReplicationControllerSpec{}.SwaggerDoc()["selector"])),
		}),
		Cells: cells(func(r *corev1.ReplicationController, now time.Time) []any {
			return slices.Concat([]any{
				r.Name, int64(ptr.Deref(r.Spec.Replicas, 1)), int64(r.Status.Replicas), int64(r.Status.ReadyReplicas), age(r.CreationTimestamp.Time, now),
			}, templateCells(podsOf(r)), []any{labels.FormatLabels(r.Spec.Selector)})
		}),
	}
}

// podsOf returns the pod template, or an empty one if it is missing (which validation rejects).
func podsOf(r *corev1.ReplicationController) *corev1.PodTemplateSpec {
	return cmp.Or(r.Spec.Template, &corev1.PodTemplateSpec{})
}
