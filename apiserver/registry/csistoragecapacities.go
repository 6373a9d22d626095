package registry

import (
	"time"

	storagev1 "k8s.io/api/storage/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/xebec-io/xebec/api/validation"
)

func csiStorageCapacities() *Resource {
	return &Resource{
		Group: "storage.k8s.io", Version: "v1", Kind: "CSIStorageCapacity", Name: "csistoragecapacities", Singular: "csistoragecapacity", Namespaced: true,
		Prefix:         "csistoragecapacities",
		New:            func() Object { return &storagev1.CSIStorageCapacity{} },
		NewList:        func() runtime.Object { return &storagev1.CSIStorageCapacityList{} },
		RequireVersion: true,

		Validate: typedWithOld(validation.CSIStorageCapacity),
		Warnings: typedWithOld(func(o, _ *storagev1.CSIStorageCapacity) []string { return validation.CSIStorageCapacityWarnings(o) }),

		Columns: []metav1.TableColumnDefinition{
			nameColumn,
			column("StorageClassName", storagev1.CSIStorageCapacity{}.SwaggerDoc()["storageClassName"]),
			column("Capacity", storagev1.CSIStorageCapacity{}.SwaggerDoc()["capacity"]),
		},
		Cells: cells(func(c *storagev1.CSIStorageCapacity, _ time.Time) []any {
			size := unset
			if c.Capacity != nil {
				size = c.Capacity.String()
			}
			return []any{c.Name, c.StorageClassName, size}
		}),
	}
}
