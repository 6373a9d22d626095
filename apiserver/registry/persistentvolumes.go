package registry

import (
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/utils/ptr"

	"github.com/xebec-io/xebec/api/defaults"
	"github.com/xebec-io/xebec/api/validation"
)

func persistentVolumes() *Resource {
	doc := corev1.PersistentVolumeSpec{}.SwaggerDoc()
	return &Resource{
		Version: "v1", Kind: "PersistentVolume", Name: "persistentvolumes", Singular: "persistentvolume", ShortNames: []string{"pv"},
		Prefix:        "persistentvolumes",
		New:           func() Object { return &corev1.PersistentVolume{} },
		NewList:       func() runtime.Object { return &corev1.PersistentVolumeList{} },
		ReturnDeleted: true,

		Default: mutator(defaults.PersistentVolume),
		PrepareCreate: mutator(func(v *corev1.PersistentVolume) {
			v.Status = corev1.PersistentVolumeStatus{Phase: corev1.VolumePending, LastPhaseTransitionTime: new(metav1.Now())}
		}),
		PrepareUpdate: mutatorWithOld(func(v, old *corev1.PersistentVolume) { v.Status = old.Status }),
		Validate:      typedWithOld(validation.PersistentVolume),
		Warnings:      typedWithOld(func(o, _ *corev1.PersistentVolume) []string { return validation.PersistentVolumeWarnings(o) }),
		Status: mutatorWithOld(func(v, old *corev1.PersistentVolume) {
			v.Spec = old.Spec
			switch given := v.Status.LastPhaseTransitionTime; {
			case v.Status.Phase == old.Status.Phase:
				v.Status.LastPhaseTransitionTime = old.Status.LastPhaseTransitionTime
			case given == nil || given.Equal(old.Status.LastPhaseTransitionTime):
				v.Status.LastPhaseTransitionTime = new(metav1.Now())
			}
		}),

		Columns: []metav1.TableColumnDefinition{
			nameColumn,
			column("Capacity", doc["capacity"]),
			column("Access Modes", doc["accessModes"]),
			column("Reclaim Policy", doc["persistentVolumeReclaimPolicy"]),
			column("Status", corev1.PersistentVolumeStatus{}.SwaggerDoc()["phase"]),
			column("Claim", doc["claimRef"]),
			column("StorageClass", "StorageClass of the pv"),
			column("VolumeAttributesClass", "VolumeAttributesClass of the pv"),
			column("Reason", corev1.PersistentVolumeStatus{}.SwaggerDoc()["reason"]),
			ageColumn,
			wide(column("VolumeMode", doc["volumeMode"])),
		},
		Cells: cells(func(v *corev1.PersistentVolume, now time.Time) []any {
			claim, phase, size := "", string(v.Status.Phase), v.Spec.Capacity[corev1.ResourceStorage]
			if ref := v.Spec.ClaimRef; ref != nil {
				claim = ref.Namespace + "/" + ref.Name
			}
			if v.DeletionTimestamp != nil {
				phase = "Terminating"
			}
			return []any{
				v.Name, size.String(), modes(v.Spec.AccessModes), string(v.Spec.PersistentVolumeReclaimPolicy), phase, claim, v.Spec.StorageClassName,
				ptr.Deref(v.Spec.VolumeAttributesClassName, unset), v.Status.Reason, age(v.CreationTimestamp.Time, now), string(ptr.Deref(v.Spec.VolumeMode, unset)),
			}
		}),
	}
}

func persistentVolumeClaims() *Resource {
	doc := corev1.PersistentVolumeClaimSpec{}.SwaggerDoc()
	return &Resource{
		Version: "v1", Kind: "PersistentVolumeClaim", Name: "persistentvolumeclaims", Singular: "persistentvolumeclaim", ShortNames: []string{"pvc"}, Namespaced: true,
		Prefix:        "persistentvolumeclaims",
		New:           func() Object { return &corev1.PersistentVolumeClaim{} },
		NewList:       func() runtime.Object { return &corev1.PersistentVolumeClaimList{} },
		ReturnDeleted: true,

		Default: mutator(defaults.PersistentVolumeClaim),
		PrepareCreate: mutator(func(c *corev1.PersistentVolumeClaim) {
			c.Status = corev1.PersistentVolumeClaimStatus{Phase: corev1.ClaimPending}
			if ref := c.Spec.DataSourceRef; ref != nil && ptr.Deref(ref.Namespace, "") != "" {
				c.Spec.DataSourceRef = nil // behind a disabled feature gate
			}
			matchDataSources(&c.Spec, false)
		}),
		PrepareUpdate: mutatorWithOld(func(c, old *corev1.PersistentVolumeClaim) {
			c.Status = old.Status
			matchDataSources(&c.Spec, old.Spec.DataSource != nil)
		}),
		Validate: typedWithOld(validation.PersistentVolumeClaim),
		Warnings: typedWithOld(func(o, _ *corev1.PersistentVolumeClaim) []string { return validation.PersistentVolumeClaimWarnings(o) }),
		Status: mutatorWithOld(func(c, old *corev1.PersistentVolumeClaim) {
			c.Spec = old.Spec
			c.Status.HealthStatus = nil // behind a disabled feature gate
		}),
		ValidateStatus: typedWithOld(validation.PersistentVolumeClaimStatus),

		Columns: []metav1.TableColumnDefinition{
			nameColumn,
			column("Status", corev1.PersistentVolumeClaimStatus{}.SwaggerDoc()["phase"]),
			column("Volume", doc["volumeName"]),
			column("Capacity", corev1.PersistentVolumeClaimStatus{}.SwaggerDoc()["capacity"]),
			column("Access Modes", corev1.PersistentVolumeClaimStatus{}.SwaggerDoc()["accessModes"]),
			column("StorageClass", "StorageClass of the pvc"),
			column("VolumeAttributesClass", "VolumeAttributesClass of the pvc"),
			ageColumn,
			wide(column("VolumeMode", doc["volumeMode"])),
		},
		Cells: cells(func(c *corev1.PersistentVolumeClaim, now time.Time) []any {
			phase, size, access := string(c.Status.Phase), "", ""
			if c.DeletionTimestamp != nil {
				phase = "Terminating"
			}
			if c.Spec.VolumeName != "" {
				capacity := c.Status.Capacity[corev1.ResourceStorage]
				size, access = capacity.String(), modes(c.Status.AccessModes)
			}
			return []any{
				c.Name, phase, c.Spec.VolumeName, size, access, ptr.Deref(c.Spec.StorageClassName, ""), ptr.Deref(c.Spec.VolumeAttributesClassName, unset),
				age(c.CreationTimestamp.Time, now), string(ptr.Deref(c.Spec.VolumeMode, unset)),
			}
		}),
	}
}

// matchDataSources fills in whichever of dataSource and dataSourceRef is missing. dataSource is the
// older field: on its own it supports only claims and snapshots, and other kinds are dropped unless
// the claim already had a source.
func matchDataSources(spec *corev1.PersistentVolumeClaimSpec, had bool) {
	switch s, ref := spec.DataSource, spec.DataSourceRef; {
	case s == nil && ref != nil && ptr.Deref(ref.Namespace, "") == "":
		spec.DataSource = &corev1.TypedLocalObjectReference{APIGroup: ref.APIGroup, Kind: ref.Kind, Name: ref.Name}
	case s != nil && ref == nil:
		if kind := ptr.Deref(s.APIGroup, "") + "/" + s.Kind; had || kind == "/PersistentVolumeClaim" || kind == "snapshot.storage.k8s.io/VolumeSnapshot" {
			spec.DataSourceRef = &corev1.TypedObjectReference{APIGroup: s.APIGroup, Kind: s.Kind, Name: s.Name}
		} else {
			spec.DataSource = nil
		}
	}
}

// unset is the cell text for an optional value that is not set.
const unset = "<unset>"

// modes formats access modes in their short form, such as RWO, without duplicates.
func modes(list []corev1.PersistentVolumeAccessMode) string {
	var short []string
	for _, m := range []struct {
		mode  corev1.PersistentVolumeAccessMode
		short string
	}{{corev1.ReadWriteOnce, "RWO"}, {corev1.ReadOnlyMany, "ROX"}, {corev1.ReadWriteMany, "RWX"}, {corev1.ReadWriteOncePod, "RWOP"}} {
		for _, has := range list {
			if has == m.mode {
				short = append(short, m.short)
				break
			}
		}
	}
	return strings.Join(short, ",")
}
