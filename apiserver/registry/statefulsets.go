package registry

import (
	"fmt"
	"slices"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	apivalidation "k8s.io/apimachinery/pkg/api/validation"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/xebec-io/xebec/api/defaults"
	"github.com/xebec-io/xebec/api/validation"
)

func statefulSets() *Resource {
	return &Resource{
		Group: "apps", Version: "v1", Kind: "StatefulSet", Name: "statefulsets", Singular: "statefulset",
		ShortNames: []string{"sts"}, Categories: []string{"all"}, Namespaced: true,
		Prefix:  "statefulsets",
		New:     func() Object { return &appsv1.StatefulSet{} },
		NewList: func() runtime.Object { return &appsv1.StatefulSetList{} },

		Default: mutator(defaults.StatefulSet),
		PrepareCreate: mutator(func(s *appsv1.StatefulSet) {
			s.Status = appsv1.StatefulSetStatus{}
			s.Generation = 1
			dropDisabledFields(&s.Spec.Template.Spec)
		}),
		PrepareUpdate: mutatorWithOld(func(s, old *appsv1.StatefulSet) {
			s.Status = old.Status
			dropDisabledFields(&s.Spec.Template.Spec)
			bumpGeneration(s, old, s.Spec, old.Spec)
		}),
		ValidName: apivalidation.NameIsDNSLabel, // the name is part of its pods' host names
		Validate:  typedWithOld(validation.StatefulSet),
		Warnings: typedWithOld(func(s, old *appsv1.StatefulSet) []string {
			var warnings []string
			if old == nil || old.Generation != s.Generation {
				warnings = validation.TemplateWarnings(field.NewPath("spec", "template"), &s.Spec.Template)
			}
			if n := s.Spec.RevisionHistoryLimit; n != nil && *n < 0 {
				warnings = append(warnings, "spec.revisionHistoryLimit: a negative value retains all historical revisions; a value >= 0 is recommended")
			}
			return warnings
		}),
		Status:         mutatorWithOld(func(s, old *appsv1.StatefulSet) { s.Spec = old.Spec }),
		ValidateStatus: typedWithOld(validation.StatefulSetStatus),
		Scale: &Scale{
			Replicas: func(obj Object) (spec, status int32, selector string) {
				s := obj.(*appsv1.StatefulSet)
				return *s.Spec.Replicas, s.Status.Replicas, selectorString(s.Spec.Selector)
			},
			Set: func(obj Object, replicas int32) { obj.(*appsv1.StatefulSet).Spec.Replicas = &replicas },
		},

		Columns: slices.Concat([]metav1.TableColumnDefinition{nameColumn, column("Ready", "Number of the pod with ready state"), ageColumn}, templateColumns),
		Cells: cells(func(s *appsv1.StatefulSet, now time.Time) []any {
			return slices.Concat([]any{
				s.Name, fmt.Sprintf("%d/%d", s.Status.ReadyReplicas, *s.Spec.Replicas), age(s.CreationTimestamp.Time, now),
			}, templateCells(&s.Spec.Template))
		}),
	}
}
