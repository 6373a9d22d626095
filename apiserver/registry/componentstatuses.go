package registry

import (
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
)

// ComponentStatuses are never stored: package rest computes them on request.
func componentStatuses() *Resource {
	return &Resource{
		Version: "v1", Kind: "ComponentStatus", Name: "componentstatuses", Singular: "componentstatus", ShortNames: []string{"cs"},
		New:        func() Object { return &corev1.ComponentStatus{} },
		NewList:    func() runtime.Object { return &corev1.ComponentStatusList{} },
		Verbs:      metav1.Verbs{"get", "list"},
		Deprecated: "v1 ComponentStatus is deprecated in v1.19+",

		Columns: []metav1.TableColumnDefinition{
			nameColumn,
			column("Status", "Status of the component conditions"),
			column("Message", "Message of the component conditions"),
			column("Error", "Error of the component conditions"),
		},
		Cells: cells(func(s *corev1.ComponentStatus, _ time.Time) []any {
			if len(s.Conditions) == 0 {
				return []any{s.Name, "Unknown", "", ""}
			}
			c, state := s.Conditions[0], "Unhealthy"
			if c.Status == corev1.ConditionTrue {
				state = "Healthy"
			}
			return []any{s.Name, state, c.Message, c.Error}
		}),
	}
}
