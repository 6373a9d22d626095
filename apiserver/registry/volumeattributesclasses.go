package registry

import (
	"time"

	storagev1 "k8s.io/api/storage/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/xebec-io/xebec/api/validation"
)

func volumeAttributesClasses() *Resource {
	return &Resource{
		Group: "storage.k8s.io", Version: "v1", Kind: "VolumeAttributesClass", Name: "volumeattributesclasses", Singular: "volumeattributesclass", ShortNames: []string{"vac"},
		Prefix:        "volumeattributesclasses",
		New:           func() Object { return &storagev1.VolumeAttributesClass{} },
		NewList:       func() runtime.Object { return &storagev1.VolumeAttributesClassList{} },
		ReturnDeleted: true,

		Validate: typedWithOld(validation.VolumeAttributesClass),

		Columns: []metav1.TableColumnDefinition{nameColumn, column("DriverName", storagev1.VolumeAttributesClass{}.SwaggerDoc()["driverName"]), ageColumn},
		Cells: cells(func(c *storagev1.VolumeAttributesClass, now time.Time) []any {
			return []any{c.Name, c.DriverName, age(c.CreationTimestamp.Time, now)}
		}),
	}
}
