package validation

import (
	"path"
	"slices"

	corev1 "k8s.io/api/core/v1"
	apivalidation "k8s.io/apimachinery/pkg/api/validation"
	metavalidation "k8s.io/apimachinery/pkg/apis/meta/v1/validation"
	"k8s.io/apimachinery/pkg/util/validation/field"
	"k8s.io/utils/ptr"

	"github.com/xebec-io/xebec/api/semantic"
)

// PersistentVolume validates a PersistentVolume. Its source is immutable.
func PersistentVolume(v, old *corev1.PersistentVolume) field.ErrorList {
	spec, at := &v.Spec, field.NewPath("spec")
	errs := persistentVolumeSpec(at, v.Name, spec, false)
	if old == nil {
		return errs
	}
	source := old.Spec.PersistentVolumeSource.DeepCopy()
	if source.CSI != nil && source.CSI.ControllerExpandSecretRef == nil && spec.CSI != nil {
		source.CSI.ControllerExpandSecretRef = spec.CSI.ControllerExpandSecretRef // it may be added
	}
	if !semantic.Equal(spec.PersistentVolumeSource, *source) {
		errs = append(errs, field.Forbidden(at.Child("persistentvolumesource"), "spec.persistentvolumesource is immutable after creation"))
	}
	errs = append(errs, immutable(field.NewPath("volumeMode"), spec.VolumeMode, old.Spec.VolumeMode)...)
	if is, was := spec.NodeAffinity, old.Spec.NodeAffinity; was != nil && !semantic.Equal(is, withStableLabels(was, is)) {
		errs = append(errs, field.Invalid(field.NewPath("nodeAffinity"), is, "field is immutable, except for updating from beta label to GA"))
	}
	if old.Spec.VolumeAttributesClassName != nil && spec.VolumeAttributesClassName == nil {
		errs = append(errs, field.Forbidden(at.Child("volumeAttributesClassName"), "update from non-nil value to nil is forbidden"))
	}
	return errs
}

// stableLabels maps the beta node labels to their GA successors.
var stableLabels = map[string]string{
	corev1.LabelFailureDomainBetaZone:   corev1.LabelTopologyZone,
	corev1.LabelFailureDomainBetaRegion: corev1.LabelTopologyRegion,
	corev1.LabelInstanceType:            corev1.LabelInstanceTypeStable,
	"beta.kubernetes.io/os":             corev1.LabelOSStable,
	"beta.kubernetes.io/arch":           corev1.LabelArchStable,
}

// withStableLabels returns was with each beta label replaced by its successor, wherever the new
// affinity uses the successor.
func withStableLabels(was, is *corev1.VolumeNodeAffinity) *corev1.VolumeNodeAffinity {
	if is == nil || is.Required == nil || was.Required == nil {
		return was
	}
	was = was.DeepCopy()
	for i := range min(len(was.Required.NodeSelectorTerms), len(is.Required.NodeSelectorTerms)) {
		before, now := was.Required.NodeSelectorTerms[i].MatchExpressions, is.Required.NodeSelectorTerms[i].MatchExpressions
		for j := range min(len(before), len(now)) {
			if stable, ok := stableLabels[before[j].Key]; ok && stable == now[j].Key {
				before[j].Key = stable
			}
		}
	}
	return was
}

// persistentVolumeSpec validates the spec of the named volume or, if inline is set, the inline
// volume spec of a VolumeAttachment.
func persistentVolumeSpec(at *field.Path, name string, spec *corev1.PersistentVolumeSpec, inline bool) field.ErrorList {
	errs := accessModes(at.Child("accessModes"), spec.AccessModes, "")
	if inline {
		errs = append(errs, inlineVolume(at, spec)...)
	} else {
		errs = append(errs, wholeVolume(at, spec)...)
	}
	errs = append(errs, persistentSource(at, name, spec)...)
	if spec.HostPath != nil && path.Clean(spec.HostPath.Path) == "/" && spec.PersistentVolumeReclaimPolicy == corev1.PersistentVolumeReclaimRecycle {
		errs = append(errs, field.Forbidden(at.Child("persistentVolumeReclaimPolicy"), "may not be 'recycle' for a hostPath mount of '/'"))
	}
	if class := spec.VolumeAttributesClassName; class != nil {
		if *class == "" {
			errs = append(errs, field.Required(at.Child("volumeAttributesClassName"), "an empty string is disallowed"))
		} else {
			errs = append(errs, dnsSubdomain(at.Child("volumeAttributesClassName"), *class)...)
		}
		if spec.CSI == nil {
			errs = append(errs, field.Required(at.Child("csi"), "has to be specified when using volumeAttributesClassName"))
		}
	}
	return errs
}

// wholeVolume validates the fields of a PersistentVolume other than its source.
func wholeVolume(at *field.Path, spec *corev1.PersistentVolumeSpec) (errs field.ErrorList) {
	if len(spec.Capacity) == 0 {
		errs = append(errs, field.Required(at.Child("capacity"), ""))
	}
	if _, ok := spec.Capacity[corev1.ResourceStorage]; !ok || len(spec.Capacity) > 1 {
		errs = append(errs, field.NotSupported(at.Child("capacity"), spec.Capacity, []corev1.ResourceName{corev1.ResourceStorage}))
	}
	for name, size := range spec.Capacity {
		at := at.Child("capacity").Key(string(name))
		if size.Sign() < 0 {
			errs = append(errs, field.Invalid(at, size.Value(), "must be a valid resource quantity"))
		}
		if size.Sign() <= 0 {
			errs = append(errs, field.Invalid(at, size.String(), "must be greater than zero"))
		}
	}
	if p := spec.PersistentVolumeReclaimPolicy; p != "" {
		errs = append(errs, supportedValue(at.Child("persistentVolumeReclaimPolicy"), p,
			corev1.PersistentVolumeReclaimDelete, corev1.PersistentVolumeReclaimRecycle, corev1.PersistentVolumeReclaimRetain)...)
	}
	if a := spec.NodeAffinity; a != nil {
		errs = append(errs, volumeAffinity(at.Child("nodeAffinity"), a)...)
	}
	if spec.StorageClassName != "" {
		errs = append(errs, dnsSubdomain(at.Child("storageClassName"), spec.StorageClassName)...)
	}
	if spec.VolumeMode != nil {
		errs = append(errs, supportedValue(at.Child("volumeMode"), *spec.VolumeMode, corev1.PersistentVolumeBlock, corev1.PersistentVolumeFilesystem)...)
	}
	return errs
}

// inlineVolume rejects the fields that only a PersistentVolume object may have.
func inlineVolume(at *field.Path, spec *corev1.PersistentVolumeSpec) (errs field.ErrorList) {
	const context = " in the context of inline volumes"
	for _, f := range []struct {
		name string
		set  bool
	}{
		{"claimRef", spec.ClaimRef != nil}, {"capacity", len(spec.Capacity) != 0}, {"nodeAffinity", spec.NodeAffinity != nil}, {"storageClassName", spec.StorageClassName != ""},
	} {
		if f.set {
			errs = append(errs, field.Forbidden(at.Child(f.name), "may not be specified"+context))
		}
	}
	if spec.CSI == nil {
		errs = append(errs, field.Required(at.Child("csi"), "has to be specified"+context))
	}
	if p := spec.PersistentVolumeReclaimPolicy; p != "" && p != corev1.PersistentVolumeReclaimRetain {
		errs = append(errs, field.Forbidden(at.Child("persistentVolumeReclaimPolicy"), "may only be Retain"+context))
	}
	if m := spec.VolumeMode; m != nil && *m != corev1.PersistentVolumeFilesystem {
		errs = append(errs, field.Forbidden(at.Child("volumeMode"), "may not specify volumeMode other than Filesystem"+context))
	}
	return errs
}

func accessModes(at *field.Path, modes []corev1.PersistentVolumeAccessMode, missing string) (errs field.ErrorList) {
	if len(modes) == 0 {
		return field.ErrorList{field.Required(at, missing)}
	}
	all := []corev1.PersistentVolumeAccessMode{corev1.ReadOnlyMany, corev1.ReadWriteMany, corev1.ReadWriteOnce, corev1.ReadWriteOncePod}
	for _, mode := range modes {
		errs = append(errs, supportedValue(at, mode, all...)...)
	}
	others := slices.ContainsFunc(modes, func(m corev1.PersistentVolumeAccessMode) bool {
		return m != corev1.ReadWriteOncePod && slices.Contains(all, m)
	})
	if others && slices.Contains(modes, corev1.ReadWriteOncePod) {
		errs = append(errs, field.Forbidden(at, "may not use ReadWriteOncePod with other access modes"))
	}
	return errs
}

func volumeAffinity(at *field.Path, a *corev1.VolumeNodeAffinity) field.ErrorList {
	if a.Required == nil {
		return field.ErrorList{field.Required(at.Child("required"), "must specify required node constraints")}
	}
	return nodeSelector(at.Child("required"), a.Required)
}

// persistentSource checks that a volume has one source, and that it is complete.
func persistentSource(at *field.Path, name string, spec *corev1.PersistentVolumeSpec) field.ErrorList {
	chosen, errs := chosenSource(at, spec.PersistentVolumeSource, persistentSourceOrder)
	path := at.Child(chosen)
	switch chosen {
	case "":
	case "hostPath", "nfs":
		errs = append(errs, oneVolumeSource(at, chosen, &corev1.Volume{VolumeSource: corev1.VolumeSource{HostPath: spec.HostPath, NFS: spec.NFS}}, nil)...)
	case "local":
		if spec.Local.Path == "" {
			errs = append(errs, field.Required(path.Child("path"), ""))
		} else {
			errs = append(errs, noBacksteps(path.Child("path"), spec.Local.Path)...)
		}
		if spec.NodeAffinity == nil || spec.NodeAffinity.Required == nil {
			errs = append(errs, field.Required(at.Child("nodeAffinity"), "Local volume requires node affinity"))
		}
	case "csi":
		errs = append(errs, csiDriver(path.Child("driver"), spec.CSI.Driver)...)
		errs = append(errs, required(path.Child("volumeHandle"), spec.CSI.VolumeHandle)...)
		for name, ref := range map[string]*corev1.SecretReference{
			"controllerPublishSecretRef": spec.CSI.ControllerPublishSecretRef, "controllerExpandSecretRef": spec.CSI.ControllerExpandSecretRef,
			"nodePublishSecretRef": spec.CSI.NodePublishSecretRef, "nodeExpandSecretRef": spec.CSI.NodeExpandSecretRef,
		} {
			if ref != nil {
				errs = append(errs, secretReference(path.Child(name), ref)...)
			}
		}
	case "iscsi":
		s := spec.ISCSI
		errs = append(errs, iscsi{
			portal: s.TargetPortal, name: s.IQN, unit: s.Lun, authenticate: s.DiscoveryCHAPAuth || s.SessionCHAPAuth, secret: s.SecretRef != nil, initiator: s.InitiatorName,
			unknown: "must be valid format",
		}.check(path)...)
		if s.InitiatorName != nil && len(name+":"+s.TargetPortal) > longestTarget {
			errs = append(errs, field.Invalid(path.Child("targetportal"), s.TargetPortal, targetTooLong))
		}
		if s.SecretRef != nil {
			errs = append(errs, required(path.Child("secretRef", "name"), s.SecretRef.Name)...)
		}
	default:
		errs = append(errs, persistentInTreeSource(at, path, &spec.PersistentVolumeSource)...)
	}
	return errs
}

func secretReference(path *field.Path, ref *corev1.SecretReference) (errs field.ErrorList) {
	if ref.Name == "" {
		errs = append(errs, field.Required(path.Child("name"), ""))
	} else {
		errs = append(errs, dnsSubdomain(path.Child("name"), ref.Name)...)
	}
	if ref.Namespace == "" {
		return append(errs, field.Required(path.Child("namespace"), ""))
	}
	return append(errs, dnsLabel(path.Child("namespace"), ref.Namespace)...)
}

// PersistentVolumeClaim validates a claim. Its spec is mostly immutable, but a bound claim can be
// resized.
func PersistentVolumeClaim(c, old *corev1.PersistentVolumeClaim) field.ErrorList {
	at := field.NewPath("spec")
	errs := claimSpec(at, &c.Spec)
	if old == nil {
		return errs
	}
	now, before := c.Spec.DeepCopy(), old.Spec.DeepCopy()
	if before.VolumeName == "" {
		before.VolumeName = now.VolumeName // set when the claim is bound
	}
	// A default class may be assigned retroactively, and the class may move from the deprecated
	// annotation into the spec.
	annotation, annotated := old.Annotations[corev1.BetaStorageClassAnnotation]
	assigned := before.StorageClassName == nil && now.StorageClassName != nil && (!annotated || *now.StorageClassName == annotation)
	if assigned {
		before.StorageClassName = now.StorageClassName
	}
	if is, kept := c.Annotations[corev1.BetaStorageClassAnnotation]; kept || !assigned {
		errs = append(errs, immutable(field.NewPath("metadata", "annotations", corev1.BetaStorageClassAnnotation), is, annotation)...)
	}
	was, is := before.Resources.Requests[corev1.ResourceStorage], now.Resources.Requests[corev1.ResourceStorage]
	if c.Status.Phase == corev1.ClaimBound {
		if now.Resources.Requests != nil {
			now.Resources.Requests[corev1.ResourceStorage] = was
		}
		now.VolumeAttributesClassName = before.VolumeAttributesClassName
	}
	if !semantic.Equal(now, before) {
		errs = append(errs, field.Forbidden(at, "spec is immutable after creation except resources.requests and volumeAttributesClassName for bound claims"))
	}
	if given := old.Status.Capacity[corev1.ResourceStorage]; is.Cmp(was) < 0 && is.Cmp(given) <= 0 {
		errs = append(errs, field.Forbidden(at.Child("resources", "requests", "storage"), "field can not be less than status.capacity"))
	}
	errs = append(errs, immutable(field.NewPath("volumeMode"), c.Spec.VolumeMode, old.Spec.VolumeMode)...)
	has := c.Spec.VolumeAttributesClassName
	if old.Status.CurrentVolumeAttributesClassName != nil && !ptr.Equal(has, old.Spec.VolumeAttributesClassName) {
		const applied = " is forbidden when status.currentVolumeAttributesClassName is not nil"
		if at := at.Child("volumeAttributesClassName"); has == nil {
			errs = append(errs, field.Forbidden(at, "update to nil"+applied))
		} else if *has == "" {
			errs = append(errs, field.Forbidden(at, "update to empty string"+applied))
		}
	}
	return errs
}

// PersistentVolumeClaimStatus validates a claim's capacity and the state of its resize.
func PersistentVolumeClaimStatus(c, _ *corev1.PersistentVolumeClaim) field.ErrorList {
	var f errorList
	status := field.NewPath("status")
	key := func(at *field.Path, name corev1.ResourceName) {
		wrong := qualifiedName(at, string(name))
		if f.add(wrong...); wrong == nil && native(name) {
			f.add(supportedValue(at, name, corev1.ResourceStorage)...)
		}
	}
	sizes := func(at *field.Path, list corev1.ResourceList) {
		for name, size := range list {
			f.invalidIf(size.Sign() < 0, at.Key(string(name)), size.Value(), "must be a valid resource quantity")
		}
	}
	sizes(status.Child("capacity"), c.Status.Capacity)
	sizes(status.Child("allocatedResources"), c.Status.AllocatedResources)
	for name := range c.Status.AllocatedResources {
		key(status.Child("allocatedResources"), name)
	}
	stages := []string{"ControllerResizeInProgress", "ControllerResizeInfeasible", "NodeResizeInProgress", "NodeResizeInfeasible", "NodeResizePending"}
	for name, stage := range c.Status.AllocatedResourceStatuses {
		at := status.Child("allocatedResourceStatuses")
		if key(at, name); !slices.Contains(stages, string(stage)) {
			f.add(field.NotSupported(at, name, stages))
		}
	}
	return f.errs
}

// claimSpec validates the spec of a PersistentVolumeClaim.
func claimSpec(at *field.Path, spec *corev1.PersistentVolumeClaimSpec) field.ErrorList {
	errs := accessModes(at.Child("accessModes"), spec.AccessModes, "at least 1 access mode is required")
	if spec.Selector != nil {
		errs = append(errs, metavalidation.ValidateLabelSelector(spec.Selector, metavalidation.LabelSelectorValidationOptions{}, at.Child("selector"))...)
	}
	storage := at.Child("resources").Key(string(corev1.ResourceStorage))
	switch size, ok := spec.Resources.Requests[corev1.ResourceStorage]; {
	case !ok:
		errs = append(errs, field.Required(storage, ""))
	case size.Sign() <= 0:
		errs = append(errs, field.Invalid(storage, size.String(), "must be greater than zero"))
	}
	for name, class := range map[string]*string{"storageClassName": spec.StorageClassName, "volumeAttributesClassName": spec.VolumeAttributesClassName} {
		if class != nil && *class != "" {
			errs = append(errs, dnsSubdomain(at.Child(name), *class)...)
		}
	}
	if spec.VolumeMode != nil {
		errs = append(errs, supportedValue(at.Child("volumeMode"), *spec.VolumeMode, corev1.PersistentVolumeBlock, corev1.PersistentVolumeFilesystem)...)
	}
	if s := spec.DataSource; s != nil {
		errs = append(errs, dataSource(at.Child("dataSource"), s.APIGroup, s.Kind, s.Name)...)
	}
	ref := spec.DataSourceRef
	if ref == nil {
		return errs
	}
	errs = append(errs, dataSource(at.Child("dataSourceRef"), ref.APIGroup, ref.Kind, ref.Name)...)
	elsewhere := ref.Namespace != nil && *ref.Namespace != ""
	if elsewhere {
		errs = append(errs, invalid(at.Child("dataSourceRef", "namespace"), *ref.Namespace, apivalidation.ValidateNamespaceName(*ref.Namespace, false))...)
	}
	switch s := spec.DataSource; {
	case s == nil:
	case elsewhere:
		errs = append(errs, field.Invalid(at, s, "may not be specified when dataSourceRef.namespace is specified"))
	case !semantic.Equal(s.APIGroup, ref.APIGroup) || s.Kind != ref.Kind || s.Name != ref.Name:
		errs = append(errs, field.Invalid(at, s, "must match dataSourceRef"))
	}
	return errs
}

func dataSource(at *field.Path, group *string, kind, name string) field.ErrorList {
	errs := append(required(at.Child("name"), name), required(at.Child("kind"), kind)...)
	if group == nil || *group == "" {
		if kind != "PersistentVolumeClaim" {
			errs = append(errs, field.Invalid(at, kind, "must be 'PersistentVolumeClaim' when referencing the default apiGroup"))
		}
		return errs
	}
	return append(errs, dnsSubdomain(at.Child("apiGroup"), *group)...)
}
