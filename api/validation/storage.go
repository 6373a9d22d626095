package validation

import (
	"fmt"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	apivalidation "k8s.io/apimachinery/pkg/api/validation"
	metavalidation "k8s.io/apimachinery/pkg/apis/meta/v1/validation"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/xebec-io/xebec/api/semantic"
)

// StorageClass validates a StorageClass. The fields that describe its volumes are immutable.
func StorageClass(c, old *storagev1.StorageClass) (errs field.ErrorList) {
	if old != nil {
		errs = slices.Concat(
			immutableDeclared(field.NewPath("parameters"), c.Parameters, old.Parameters),
			immutableDeclared(field.NewPath("provisioner"), c.Provisioner, old.Provisioner),
			immutableDeclared(field.NewPath("reclaimPolicy"), c.ReclaimPolicy, old.ReclaimPolicy),
			immutableDeclared(field.NewPath("volumeBindingMode"), c.VolumeBindingMode, old.VolumeBindingMode),
		)
	}
	errs = append(errs, provisioner(field.NewPath("provisioner"), c.Provisioner)...)
	errs = append(errs, parameters(field.NewPath("parameters"), c.Parameters)...)
	if p := c.ReclaimPolicy; p != nil && *p != "" {
		errs = append(errs, supportedValue(field.NewPath("reclaimPolicy"), *p, corev1.PersistentVolumeReclaimDelete, corev1.PersistentVolumeReclaimRetain)...)
	}
	if m := c.VolumeBindingMode; m == nil {
		errs = append(errs, field.Required(field.NewPath("volumeBindingMode"), ""))
	} else {
		errs = append(errs, supportedValue(field.NewPath("volumeBindingMode"), *m, storagev1.VolumeBindingImmediate, storagev1.VolumeBindingWaitForFirstConsumer)...)
	}
	return append(errs, topologies(field.NewPath("allowedTopologies"), c.AllowedTopologies)...)
}

func provisioner(path *field.Path, name string) field.ErrorList {
	if name == "" {
		return field.ErrorList{field.Required(path, name)}
	}
	return qualifiedName(path, strings.ToLower(name))
}

// parameters validates the size of a provisioner's opaque parameters.
func parameters(path *field.Path, list map[string]string) (errs field.ErrorList) {
	const most, largest = 512, 256 << 10
	if len(list) > most {
		return field.ErrorList{field.TooLong(path, "", most)}
	}
	size := 0
	for name, value := range list {
		if name == "" {
			errs = append(errs, field.Invalid(path, name, "field can not be empty."))
		}
		size += len(name) + len(value)
	}
	if size > largest {
		errs = append(errs, field.TooLong(path, "", largest))
	}
	return errs
}

func topologies(path *field.Path, terms []corev1.TopologySelectorTerm) (errs field.ErrorList) {
	// Kubernetes reports an empty term as a duplicate.
	seen := map[string]bool{new(corev1.TopologySelectorTerm).String(): true}
	for i, term := range terms {
		keys := map[string]bool{}
		for j, e := range term.MatchLabelExpressions {
			at := path.Index(i).Child("matchLabelExpressions").Index(j)
			if len(e.Values) == 0 {
				errs = append(errs, field.Required(at.Child("values"), ""))
			}
			errs = append(errs, duplicates(at.Child("values"), e.Values, itself)...)
			errs = append(errs, invalid(at.Child("key"), e.Key, validation.IsQualifiedName(e.Key))...)
			if keys[e.Key] {
				errs = append(errs, field.Duplicate(at.Child("key"), e.Key))
			}
			keys[e.Key] = true
		}
		if seen[term.String()] {
			errs = append(errs, field.Duplicate(path.Index(i).Child("matchLabelExpressions"), ""))
		}
		seen[term.String()] = true
	}
	return errs
}

// CSIDriver validates the capabilities that a CSIDriver declares.
func CSIDriver(d, old *storagev1.CSIDriver) (errs field.ErrorList) {
	spec, path := &d.Spec, field.NewPath("spec")
	for _, f := range []struct {
		name  string
		value *bool
	}{{"attachedRequired", spec.AttachRequired}, {"podInfoOnMount", spec.PodInfoOnMount}, {"storageCapacity", spec.StorageCapacity}} {
		if f.value == nil {
			errs = append(errs, field.Required(path.Child(f.name), ""))
		}
	}
	if p := spec.FSGroupPolicy; p != nil {
		errs = append(errs, supportedValue(path.Child("fsGroupPolicy"), *p, storagev1.FileFSGroupPolicy, storagev1.NoneFSGroupPolicy, storagev1.ReadWriteOnceWithFSTypeFSGroupPolicy)...)
	}
	audiences := map[string]bool{}
	for i, t := range spec.TokenRequests {
		at := path.Child("tokenRequests").Index(i)
		if audiences[t.Audience] {
			errs = append(errs, field.Duplicate(at.Child("audience"), t.Audience))
			continue
		}
		audiences[t.Audience] = true
		at = at.Child("expirationSeconds")
		switch n := t.ExpirationSeconds; {
		case n == nil:
		case *n < int64((10 * time.Minute).Seconds()):
			errs = append(errs, field.Invalid(at, *n, "may not specify a duration less than 10 minutes"))
		case *n > 1<<32:
			errs = append(errs, field.Invalid(at, *n, "may not specify a duration larger than 2^32 seconds"))
		}
	}
	for _, mode := range spec.VolumeLifecycleModes {
		errs = append(errs, supportedValue(path.Child("volumeLifecycleModes"), mode, storagev1.VolumeLifecyclePersistent, storagev1.VolumeLifecycleEphemeral)...)
	}
	if n := spec.NodeAllocatableUpdatePeriodSeconds; n != nil && *n < 10 {
		errs = append(errs, field.Invalid(path.Child("nodeAllocatableUpdatePeriodSeconds"), *n, "must be greater than or equal to 10 seconds"))
	}
	if spec.ServiceAccountTokenInSecrets != nil && len(spec.TokenRequests) == 0 {
		errs = append(errs, field.Invalid(path.Child("serviceAccountTokenInSecrets"), spec.ServiceAccountTokenInSecrets, "serviceAccountTokenInSecrets is set but no tokenRequests are specified"))
	}
	if old != nil {
		errs = append(errs, immutable(path.Child("attachedRequired"), spec.AttachRequired, old.Spec.AttachRequired)...)
		errs = append(errs, immutable(path.Child("volumeLifecycleModes"), spec.VolumeLifecycleModes, old.Spec.VolumeLifecycleModes)...)
	}
	return errs
}

// CSINode validates the drivers of a node. An existing entry is immutable.
func CSINode(n, old *storagev1.CSINode) (errs field.ErrorList) {
	names := map[string]bool{}
	for i, d := range n.Spec.Drivers {
		at := field.NewPath("spec", "drivers").Index(i)
		errs = append(errs, csiDriver(at.Child("name"), d.Name)...)
		const longest = 256
		if d.NodeID == "" {
			errs = append(errs, field.Required(at.Child("nodeID"), d.NodeID))
		} else if len(d.NodeID) > longest {
			errs = append(errs, field.Invalid(at.Child("nodeID"), d.NodeID, fmt.Sprintf("must be %d characters or less", longest)))
		}
		if a := d.Allocatable; a != nil && a.Count != nil {
			errs = append(errs, nonNegative(at.Child("allocatable", "count"), *a.Count)...)
		}
		if names[d.Name] {
			errs = append(errs, field.Duplicate(at.Child("name"), d.Name))
		}
		names[d.Name] = true
		for j, key := range d.TopologyKeys {
			if key == "" {
				errs = append(errs, field.Required(at, key))
			}
			if slices.Contains(d.TopologyKeys[:j], key) {
				errs = append(errs, field.Duplicate(at, key))
			}
			errs = append(errs, qualifiedName(at, key)...)
		}
		if old == nil {
			continue
		}
		for _, before := range old.Spec.Drivers {
			// Allocatable is mutable: the kubelet updates it when volumes do not fit.
			before.Allocatable = d.Allocatable
			if before.Name == d.Name && !semantic.Equal(before, d) {
				errs = append(errs, field.Invalid(field.NewPath("spec", "drivers"), d, "field is immutable"))
			}
		}
	}
	return errs
}

// VolumeAttachment validates a VolumeAttachment. Its spec is immutable.
func VolumeAttachment(a, old *storagev1.VolumeAttachment) field.ErrorList {
	spec, path := &a.Spec, field.NewPath("spec")
	errs := csiDriver(path.Child("attacher"), spec.Attacher)
	switch source, at := spec.Source, path.Child("source"); {
	case source.InlineVolumeSpec == nil && source.PersistentVolumeName == nil:
		errs = append(errs, field.Required(at, "must specify exactly one of inlineVolumeSpec and persistentVolumeName"))
	case source.InlineVolumeSpec != nil && source.PersistentVolumeName != nil:
		errs = append(errs, field.Forbidden(at, "must specify exactly one of inlineVolumeSpec and persistentVolumeName"))
	case source.PersistentVolumeName == nil:
		errs = append(errs, persistentVolumeSpec(at.Child("inlineVolumeSpec"), "", source.InlineVolumeSpec, true)...)
	case *source.PersistentVolumeName == "":
		errs = append(errs, field.Required(at.Child("persistentVolumeName"), "must specify non empty persistentVolumeName"))
		fallthrough
	default:
		errs = append(errs, dnsSubdomain(at.Child("persistentVolumeName"), *source.PersistentVolumeName)...)
	}
	errs = append(errs, nodeName(path.Child("nodeName"), spec.NodeName)...)
	path = field.NewPath("status")
	errs = append(errs, parameters(path.Child("attachmentMetadata"), a.Status.AttachmentMetadata)...)
	for name, e := range map[string]*storagev1.VolumeError{"attachError": a.Status.AttachError, "detachError": a.Status.DetachError} {
		if e != nil {
			errs = append(errs, atMost(path.Child(name, "message"), e.Message, 1024)...)
		}
	}
	if old != nil {
		errs = append(errs, immutableDeclared(field.NewPath("spec"), a.Spec, old.Spec)...)
	}
	return errs
}

// CSIStorageCapacity validates the capacity that a storage class has left in a topology segment.
// The class and the topology are immutable.
func CSIStorageCapacity(c, old *storagev1.CSIStorageCapacity) (errs field.ErrorList) {
	if old != nil {
		if !semantic.Equal(c.NodeTopology, old.NodeTopology) {
			errs = append(errs, field.Invalid(field.NewPath("nodeTopology"), c.NodeTopology, "field is immutable"))
		}
		if c.StorageClassName != old.StorageClassName {
			errs = append(errs, field.Invalid(field.NewPath("storageClassName"), c.StorageClassName, "field is immutable"))
		}
	} else {
		errs = metavalidation.ValidateLabelSelector(c.NodeTopology, metavalidation.LabelSelectorValidationOptions{}, field.NewPath("nodeTopology"))
	}
	errs = append(errs, dnsSubdomain(field.NewPath("storageClassName"), c.StorageClassName)...)
	if c.Capacity != nil && c.Capacity.Sign() < 0 {
		errs = append(errs, field.Invalid(field.NewPath("capacity"), c.Capacity.String(), apivalidation.IsNegativeErrorMsg))
	}
	return errs
}

// VolumeAttributesClass validates a VolumeAttributesClass. Its driver and parameters are immutable.
func VolumeAttributesClass(c, old *storagev1.VolumeAttributesClass) (errs field.ErrorList) {
	if old != nil {
		if c.DriverName != old.DriverName {
			errs = append(errs, field.Forbidden(field.NewPath("driverName"), "updates to driverName are forbidden."))
		}
		if !semantic.Equal(c.Parameters, old.Parameters) {
			errs = append(errs, field.Forbidden(field.NewPath("parameters"), "updates to parameters are forbidden."))
		}
	}
	errs = append(errs, provisioner(field.NewPath("driverName"), c.DriverName)...)
	errs = append(errs, parameters(field.NewPath("parameters"), c.Parameters)...)
	if len(c.Parameters) == 0 {
		errs = append(errs, field.Required(field.NewPath("parameters"), "must contain at least one key/value pair"))
	}
	return errs
}
