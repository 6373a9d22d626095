package registry

import (
	"time"

	nodev1 "k8s.io/api/node/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/xebec-io/xebec/api/validation"
)

func runtimeClasses() *Resource {
	return &Resource{
		Group: "node.k8s.io", Version: "v1", Kind: "RuntimeClass", Name: "runtimeclasses", Singular: "runtimeclass",
		Prefix:         "runtimeclasses",
		New:            func() Object { return &nodev1.RuntimeClass{} },
		NewList:        func() runtime.Object { return &nodev1.RuntimeClassList{} },
		BareFinalizers: true,
		CreateOnUpdate: true,
		RequireVersion: true,
		Validate:       typedWithOld(validation.RuntimeClass),
		Warnings:       typedWithOld(func(o, _ *nodev1.RuntimeClass) []string { return validation.RuntimeClassWarnings(o) }),

		Columns: []metav1.TableColumnDefinition{nameColumn, column("Handler", nodev1.RuntimeClass{}.SwaggerDoc()["handler"]), ageColumn},
		Cells: cells(func(c *nodev1.RuntimeClass, now time.Time) []any {
			return []any{c.Name, c.Handler, age(c.CreationTimestamp.Time, now)}
		}),
	}
}
