package registry

import (
	"time"

	policyv1 "k8s.io/api/policy/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/xebec-io/xebec/api/validation"
)

// An eviction checks the budget of its pod (package rest). The disruption controller maintains the
// allowed disruptions in the status.
func podDisruptionBudgets() *Resource {
	return &Resource{
		Group: "policy", Version: "v1", Kind: "PodDisruptionBudget", Name: "poddisruptionbudgets", Singular: "poddisruptionbudget", ShortNames: []string{"pdb"}, Namespaced: true,
		Prefix:         "poddisruptionbudgets",
		New:            func() Object { return &policyv1.PodDisruptionBudget{} },
		NewList:        func() runtime.Object { return &policyv1.PodDisruptionBudgetList{} },
		BareFinalizers: true,
		ValidName:      anyName,
		RequireVersion: true,

		PrepareCreate: mutator(func(b *policyv1.PodDisruptionBudget) {
			b.Status = policyv1.PodDisruptionBudgetStatus{}
			b.Generation = 1
		}),
		PrepareUpdate: mutatorWithOld(func(b, old *policyv1.PodDisruptionBudget) {
			b.Status = old.Status
			bumpGeneration(b, old, b.Spec, old.Spec)
		}),
		Validate:       typedWithOld(validation.PodDisruptionBudget),
		Status:         mutatorWithOld(func(b, old *policyv1.PodDisruptionBudget) { b.Spec = old.Spec }),
		ValidateStatus: typedWithOld(validation.PodDisruptionBudgetStatus),

		Columns: []metav1.TableColumnDefinition{
			nameColumn,
			column("Min Available", "The minimum number of pods that must be available."),
			column("Max Unavailable", "The maximum number of pods that may be unavailable."),
			numberColumn("Allowed Disruptions", "Calculated number of pods that may be disrupted at this time."),
			ageColumn,
		},
		Cells: cells(func(b *policyv1.PodDisruptionBudget, now time.Time) []any {
			text := func(n *intstr.IntOrString) string {
				if n == nil {
					return "N/A"
				}
				return n.String()
			}
			return []any{b.Name, text(b.Spec.MinAvailable), text(b.Spec.MaxUnavailable), int64(b.Status.DisruptionsAllowed), age(b.CreationTimestamp.Time, now)}
		}),
	}
}
