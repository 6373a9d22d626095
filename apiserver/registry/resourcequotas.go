package registry

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/xebec-io/xebec/api/defaults"
	"github.com/xebec-io/xebec/api/validation"
)

// A quota's usage is kept in its status, and updated in the same transaction as the objects that it
// counts (packages quota and write).
func resourceQuotas() *Resource {
	return &Resource{
		Version: "v1", Kind: "ResourceQuota", Name: "resourcequotas", Singular: "resourcequota", ShortNames: []string{"quota"}, Namespaced: true,
		Prefix:        "resourcequotas",
		New:           func() Object { return &corev1.ResourceQuota{} },
		NewList:       func() runtime.Object { return &corev1.ResourceQuotaList{} },
		ReturnDeleted: true,

		Default:       mutator(defaults.ResourceQuota),
		PrepareCreate: mutator(func(q *corev1.ResourceQuota) { q.Status = corev1.ResourceQuotaStatus{} }),
		PrepareUpdate: mutatorWithOld(func(q, old *corev1.ResourceQuota) { q.Status = old.Status }),
		Validate:      typedWithOld(validation.ResourceQuota),
		Warnings: typedWithOld(func(q, old *corev1.ResourceQuota) []string {
			if old != nil {
				return nil
			}
			return validation.ResourceQuotaWarnings(q)
		}),
		Status:         mutatorWithOld(func(q, old *corev1.ResourceQuota) { q.Spec = old.Spec }),
		ValidateStatus: typedWithOld(validation.ResourceQuotaStatus),

		Columns: []metav1.TableColumnDefinition{
			nameColumn,
			column("Request", "Request represents a minimum amount of cpu/memory that a container may consume."),
			column("Limit", "Limits control the maximum amount of cpu/memory that a container may use independent of contention on the node."),
			ageColumn,
		},
		Cells: cells(func(q *corev1.ResourceQuota, now time.Time) []any {
			var requests, limits []string
			for _, name := range slices.Sorted(maps.Keys(q.Status.Hard)) {
				used, hard := q.Status.Used[name], q.Status.Hard[name]
				text := fmt.Sprintf("%s: %s/%s", name, used.String(), hard.String())
				if strings.HasPrefix(string(name), "limits") {
					limits = append(limits, text)
				} else {
					requests = append(requests, text)
				}
			}
			return []any{q.Name, strings.Join(requests, ", "), strings.Join(limits, ", "), age(q.CreationTimestamp.Time, now)}
		}),
	}
}
