package registry

import (
	"time"

	storagemigrationv1 "k8s.io/api/storagemigration/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/xebec-io/xebec/api/validation"
)

func storageVersionMigrations() *Resource {
	return &Resource{
		Group: storagemigrationv1.GroupName, Version: "v1", Kind: "StorageVersionMigration",
		Name: "storageversionmigrations", Singular: "storageversionmigration",
		Prefix:         "storageversionmigrations",
		New:            func() Object { return &storagemigrationv1.StorageVersionMigration{} },
		NewList:        func() runtime.Object { return &storagemigrationv1.StorageVersionMigrationList{} },
		RequireVersion: true,

		PrepareCreate: mutator(func(m *storagemigrationv1.StorageVersionMigration) {
			m.Status = storagemigrationv1.StorageVersionMigrationStatus{}
		}),
		PrepareUpdate: mutatorWithOld(func(m, old *storagemigrationv1.StorageVersionMigration) { m.Status = old.Status }),
		Validate:      typedWithOld(validation.StorageVersionMigration),
		Status: mutatorWithOld(func(o, old *storagemigrationv1.StorageVersionMigration) {
			metav1.ResetObjectMetaForStatus(o, old)
			o.Spec = old.Spec
		}),
		ValidateStatus: typedWithOld(validation.StorageVersionMigrationStatus),

		Columns: []metav1.TableColumnDefinition{
			column("Name", nameColumn.Description), column("Resource", "GroupResource to migrate"), column("Status", "Status of the migration"),
		},
		Cells: cells(func(m *storagemigrationv1.StorageVersionMigration, _ time.Time) []any {
			state := "Unknown"
			for _, stage := range []string{"Running", "Failed", "Succeeded"} {
				if meta.IsStatusConditionTrue(m.Status.Conditions, stage) {
					state = stage
				}
			}
			return []any{m.Name, m.Spec.Resource.String(), state}
		}),
	}
}
