package registry

import (
	"time"

	corev1 "k8s.io/api/core/v1"
	schedulingv1 "k8s.io/api/scheduling/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/utils/ptr"

	"github.com/xebec-io/xebec/api/defaults"
	"github.com/xebec-io/xebec/api/validation"
)

func priorityClasses() *Resource {
	return &Resource{
		Group: "scheduling.k8s.io", Version: "v1", Kind: "PriorityClass", Name: "priorityclasses", Singular: "priorityclass", ShortNames: []string{"pc"},
		Prefix:  "priorityclasses",
		New:     func() Object { return &schedulingv1.PriorityClass{} },
		NewList: func() runtime.Object { return &schedulingv1.PriorityClassList{} },

		Default:       mutator(defaults.PriorityClass),
		PrepareCreate: mutator(func(c *schedulingv1.PriorityClass) { c.Generation = 1 }),
		Validate:      typedWithOld(validation.PriorityClass),

		Columns: []metav1.TableColumnDefinition{
			nameColumn,
			numberColumn("Value", schedulingv1.PriorityClass{}.SwaggerDoc()["value"]),
			{Name: "Global-Default", Type: "boolean", Description: schedulingv1.PriorityClass{}.SwaggerDoc()["globalDefault"]},
			ageColumn,
			column("PreemptionPolicy", schedulingv1.PriorityClass{}.SwaggerDoc()["preemptionPolicy"]),
		},
		Cells: cells(func(c *schedulingv1.PriorityClass, now time.Time) []any {
			return []any{c.Name, int64(c.Value), c.GlobalDefault, age(c.CreationTimestamp.Time, now), string(ptr.Deref(c.PreemptionPolicy, corev1.PreemptLowerPriority))}
		}),
	}
}
