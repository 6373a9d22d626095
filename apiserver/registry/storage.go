package registry

import (
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/utils/ptr"

	"github.com/xebec-io/xebec/api/defaults"
	"github.com/xebec-io/xebec/api/semantic"
	"github.com/xebec-io/xebec/api/validation"
	"github.com/xebec-io/xebec/internal/kube/storageclass"
)

func storageClasses() *Resource {
	return &Resource{
		Group: "storage.k8s.io", Version: "v1", Kind: "StorageClass", Name: "storageclasses", Singular: "storageclass", ShortNames: []string{"sc"},
		Prefix:        "storageclasses",
		New:           func() Object { return &storagev1.StorageClass{} },
		NewList:       func() runtime.Object { return &storagev1.StorageClassList{} },
		ReturnDeleted: true,

		Default:  mutator(defaults.StorageClass),
		Validate: typedWithOld(validation.StorageClass),
		Warnings: typedWithOld(func(o, _ *storagev1.StorageClass) []string { return validation.StorageClassWarnings(o) }),

		Columns: []metav1.TableColumnDefinition{
			nameColumn,
			column("Provisioner", storagev1.StorageClass{}.SwaggerDoc()["provisioner"]),
			column("ReclaimPolicy", storagev1.StorageClass{}.SwaggerDoc()["reclaimPolicy"]),
			column("VolumeBindingMode", storagev1.StorageClass{}.SwaggerDoc()["volumeBindingMode"]),
			column("AllowVolumeExpansion", storagev1.StorageClass{}.SwaggerDoc()["allowVolumeExpansion"]),
			ageColumn,
		},
		Cells: cells(func(c *storagev1.StorageClass, now time.Time) []any {
			name := c.Name
			if IsDefaultStorageClass(c) {
				name += " (default)"
			}
			return []any{
				name, c.Provisioner, string(ptr.Deref(c.ReclaimPolicy, corev1.PersistentVolumeReclaimDelete)), string(ptr.Deref(c.VolumeBindingMode, storagev1.VolumeBindingImmediate)),
				ptr.Deref(c.AllowVolumeExpansion, false), age(c.CreationTimestamp.Time, now),
			}
		}),
	}
}

// IsDefaultStorageClass reports whether a StorageClass is annotated as the default.
func IsDefaultStorageClass(c *storagev1.StorageClass) bool { return storageclass.IsDefault(c) }

func csiDrivers() *Resource {
	return &Resource{
		Group: "storage.k8s.io", Version: "v1", Kind: "CSIDriver", Name: "csidrivers", Singular: "csidriver",
		Prefix:         "csidrivers",
		New:            func() Object { return &storagev1.CSIDriver{} },
		NewList:        func() runtime.Object { return &storagev1.CSIDriverList{} },
		ReturnDeleted:  true,
		RequireVersion: true,

		Default: mutator(defaults.CSIDriver),
		PrepareUpdate: mutatorWithOld(func(d, old *storagev1.CSIDriver) {
			bumpGeneration(d, old, d.Spec, old.Spec)
		}),
		Validate: typedWithOld(validation.CSIDriver),
		Warnings: typedWithOld(func(d, old *storagev1.CSIDriver) []string {
			if old != nil && semantic.Equal(d.Spec.TokenRequests, old.Spec.TokenRequests) {
				return nil
			}
			return validation.CSIDriverWarnings(d)
		}),

		Columns: []metav1.TableColumnDefinition{
			nameColumn,
			{Name: "AttachRequired", Type: "boolean", Description: storagev1.CSIDriverSpec{}.SwaggerDoc()["attachRequired"]},
			{Name: "PodInfoOnMount", Type: "boolean", Description: storagev1.CSIDriverSpec{}.SwaggerDoc()["podInfoOnMount"]},
			{Name: "StorageCapacity", Type: "boolean", Description: storagev1.CSIDriverSpec{}.SwaggerDoc()["storageCapacity"]},
			column("TokenRequests", storagev1.CSIDriverSpec{}.SwaggerDoc()["tokenRequests"]),
			{Name: "RequiresRepublish", Type: "boolean", Description: storagev1.CSIDriverSpec{}.SwaggerDoc()["requiresRepublish"]},
			column("Modes", storagev1.CSIDriverSpec{}.SwaggerDoc()["volumeLifecycleModes"]),
			ageColumn,
		},
		Cells: cells(func(d *storagev1.CSIDriver, now time.Time) []any {
			var modes, audiences []string
			for _, mode := range d.Spec.VolumeLifecycleModes {
				modes = append(modes, string(mode))
			}
			for _, t := range d.Spec.TokenRequests {
				audiences = append(audiences, t.Audience)
			}
			return []any{
				d.Name, ptr.Deref(d.Spec.AttachRequired, true), ptr.Deref(d.Spec.PodInfoOnMount, false), ptr.Deref(d.Spec.StorageCapacity, false),
				or(strings.Join(audiences, ","), "<unset>"), ptr.Deref(d.Spec.RequiresRepublish, false), or(strings.Join(modes, ","), none), age(d.CreationTimestamp.Time, now),
			}
		}),
	}
}

func csiNodes() *Resource {
	return &Resource{
		Group: "storage.k8s.io", Version: "v1", Kind: "CSINode", Name: "csinodes", Singular: "csinode",
		Prefix:         "csinodes",
		New:            func() Object { return &storagev1.CSINode{} },
		NewList:        func() runtime.Object { return &storagev1.CSINodeList{} },
		ReturnDeleted:  true,
		RequireVersion: true,

		// All status fields are behind a disabled feature gate.
		PrepareCreate: mutator(func(n *storagev1.CSINode) { n.Status = storagev1.CSINodeStatus{} }),
		PrepareUpdate: mutatorWithOld(func(n, old *storagev1.CSINode) { n.Status = old.Status }),
		Validate:      typedWithOld(validation.CSINode),
		Status: mutatorWithOld(func(n, old *storagev1.CSINode) {
			metav1.ResetObjectMetaForStatus(n, old)
			n.Spec, n.Status = old.Spec, old.Status
		}),

		Columns: []metav1.TableColumnDefinition{nameColumn, numberColumn("Drivers", "Drivers indicates the number of CSI drivers registered on the node"), ageColumn},
		Cells: cells(func(n *storagev1.CSINode, now time.Time) []any {
			return []any{n.Name, int64(len(n.Spec.Drivers)), age(n.CreationTimestamp.Time, now)}
		}),
	}
}

func volumeAttachments() *Resource {
	return &Resource{
		Group: "storage.k8s.io", Version: "v1", Kind: "VolumeAttachment", Name: "volumeattachments", Singular: "volumeattachment",
		Prefix:         "volumeattachments",
		New:            func() Object { return &storagev1.VolumeAttachment{} },
		NewList:        func() runtime.Object { return &storagev1.VolumeAttachmentList{} },
		ReturnDeleted:  true,
		RequireVersion: true,

		PrepareCreate: mutator(func(a *storagev1.VolumeAttachment) { a.Status = storagev1.VolumeAttachmentStatus{} }),
		PrepareUpdate: mutatorWithOld(func(a, old *storagev1.VolumeAttachment) { a.Status = old.Status }),
		Validate:      typedWithOld(validation.VolumeAttachment),
		Status: mutatorWithOld(func(a, old *storagev1.VolumeAttachment) {
			metav1.ResetObjectMetaForStatus(a, old)
			a.Spec = old.Spec
		}),
		ValidateStatus: typedWithOld(validation.VolumeAttachment),

		Columns: []metav1.TableColumnDefinition{
			nameColumn,
			{Name: "Attacher", Type: "string", Format: "name", Description: storagev1.VolumeAttachmentSpec{}.SwaggerDoc()["attacher"]},
			column("PV", storagev1.VolumeAttachmentSource{}.SwaggerDoc()["persistentVolumeName"]),
			column("Node", storagev1.VolumeAttachmentSpec{}.SwaggerDoc()["nodeName"]),
			{Name: "Attached", Type: "boolean", Description: storagev1.VolumeAttachmentStatus{}.SwaggerDoc()["attached"]},
			ageColumn,
		},
		Cells: cells(func(a *storagev1.VolumeAttachment, now time.Time) []any {
			return []any{a.Name, a.Spec.Attacher, ptr.Deref(a.Spec.Source.PersistentVolumeName, ""), a.Spec.NodeName, a.Status.Attached, age(a.CreationTimestamp.Time, now)}
		}),
	}
}
