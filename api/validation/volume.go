package validation

import (
	"fmt"
	"reflect"
	"strings"

	corev1 "k8s.io/api/core/v1"
	apivalidation "k8s.io/apimachinery/pkg/api/validation"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	metavalidation "k8s.io/apimachinery/pkg/apis/meta/v1/validation"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/apimachinery/pkg/util/validation/field"
)

// volumeSet holds a pod's valid volumes by name. Mounts of other volumes are rejected.
type volumeSet map[string]*corev1.Volume

func volumes(path *field.Path, list []corev1.Volume, meta *metav1.ObjectMeta) (known volumeSet, errs field.ErrorList) {
	known = volumeSet{}
	created := map[string]bool{} // the claims of this pod's ephemeral volumes
	for _, v := range list {
		if v.Ephemeral != nil && meta != nil && meta.Name != "" {
			created[meta.Name+"-"+v.Name] = true
		}
	}
	for i := range list {
		v, at := &list[i], path.Index(i)
		e := volumeSource(at, v, meta)
		if v.Name == "" {
			e = append(e, field.Required(at.Child("name"), ""))
		} else {
			e = append(e, dnsLabel(at.Child("name"), v.Name)...)
		}
		if known[v.Name] != nil {
			e = append(e, field.Duplicate(at.Child("name"), v.Name))
		}
		if len(e) == 0 {
			known[v.Name] = v
		}
		errs = append(errs, e...)
		if claim := v.PersistentVolumeClaim; claim != nil && created[claim.ClaimName] {
			errs = append(errs, field.Invalid(at.Child("persistentVolumeClaim", "claimName"), claim.ClaimName,
				"must not reference a PVC that gets created for an ephemeral volume"))
		}
	}
	return known, errs
}

// volumeSource checks that a volume has one source, and that it is complete.
func volumeSource(path *field.Path, v *corev1.Volume, meta *metav1.ObjectMeta) field.ErrorList {
	chosen, errs := chosenSource(path, v.VolumeSource, sourceOrder)
	if chosen == "" {
		return errs
	}
	return append(errs, oneVolumeSource(path, chosen, v, meta)...)
}

// oneVolumeSource checks the source with this name.
func oneVolumeSource(volume *field.Path, name string, v *corev1.Volume, meta *metav1.ObjectMeta) (errs field.ErrorList) {
	path := volume.Child(name)
	switch name {
	case "hostPath":
		if v.HostPath.Path == "" {
			return field.ErrorList{field.Required(path.Child("path"), "")}
		}
		errs = noBacksteps(path.Child("path"), v.HostPath.Path)
		if kind := v.HostPath.Type; kind != nil {
			errs = append(errs, supportedValue(path.Child("type"), *kind, corev1.HostPathUnset, corev1.HostPathBlockDev, corev1.HostPathCharDev,
				corev1.HostPathDirectory, corev1.HostPathDirectoryOrCreate, corev1.HostPathFile, corev1.HostPathFileOrCreate, corev1.HostPathSocket)...)
		}
	case "emptyDir":
		if limit := v.EmptyDir.SizeLimit; limit != nil && limit.Sign() < 0 {
			errs = append(errs, field.Forbidden(path.Child("sizeLimit"), "SizeLimit field must be a valid resource quantity"))
		}
	case "secret":
		errs = required(path.Child("secretName"), v.Secret.SecretName)
		errs = append(errs, fileMode(path.Child("defaultMode"), v.Secret.DefaultMode)...)
		errs = append(errs, items(path.Child("items"), v.Secret.Items)...)
	case "configMap":
		errs = required(path.Child("name"), v.ConfigMap.Name)
		errs = append(errs, fileMode(path.Child("defaultMode"), v.ConfigMap.DefaultMode)...)
		errs = append(errs, items(path.Child("items"), v.ConfigMap.Items)...)
	case "downwardAPI":
		errs = fileMode(path.Child("defaultMode"), v.DownwardAPI.DefaultMode)
		for _, file := range v.DownwardAPI.Items {
			errs = append(errs, downwardFile(path, &file)...)
		}
	case "projected":
		errs = projected(path, v.Projected)
	case "persistentVolumeClaim":
		errs = required(path.Child("claimName"), v.PersistentVolumeClaim.ClaimName)
	case "ephemeral":
		errs = ephemeralVolume(path, v.Ephemeral)
		if meta != nil && meta.Name != "" && v.Name != "" {
			claim := meta.Name + "-" + v.Name
			for _, message := range apivalidation.NameIsDNSSubdomain(claim, false) {
				errs = append(errs, field.Invalid(volume.Child("name"), v.Name, fmt.Sprintf("PVC name %q: %v", claim, message)))
			}
		}
	case "image":
		errs = required(path.Child("reference"), v.Image.Reference)
		errs = append(errs, pullPolicy(path.Child("pullPolicy"), v.Image.PullPolicy)...)
	case "nfs":
		errs = append(required(path.Child("server"), v.NFS.Server), required(path.Child("path"), v.NFS.Path)...)
		if !strings.HasPrefix(v.NFS.Path, "/") {
			errs = append(errs, field.Invalid(path.Child("path"), v.NFS.Path, "must be an absolute path"))
		}
	case "csi":
		errs = csiDriver(path.Child("driver"), v.CSI.Driver)
		if ref := v.CSI.NodePublishSecretRef; ref != nil && ref.Name == "" {
			errs = append(errs, field.Required(path.Child("nodePublishSecretRef", "name"), ""))
		} else if ref != nil {
			errs = append(errs, dnsSubdomain(path.Child("name"), ref.Name)...)
		}
	case "iscsi":
		s := v.ISCSI
		errs = iscsi{
			portal: s.TargetPortal, name: s.IQN, unit: s.Lun, authenticate: s.DiscoveryCHAPAuth || s.SessionCHAPAuth, secret: s.SecretRef != nil, initiator: s.InitiatorName,
			unknown: "must be valid format starting with iqn, eui, or naa",
		}.check(path)
		if s.InitiatorName != nil && len(v.Name+":"+s.TargetPortal) > longestTarget {
			errs = append(errs, field.Invalid(volume.Child("name"), v.Name, targetTooLong))
		}
	default:
		return inTreeSource(volume, path, &v.VolumeSource)
	}
	return errs
}

func csiDriver(path *field.Path, name string) field.ErrorList {
	if name == "" {
		return field.ErrorList{field.Required(path, "")}
	}
	errs := invalid(path, name, validation.IsDNS1123Subdomain(strings.ToLower(name)))
	if len(name) > 63 {
		errs = append(errs, field.TooLong(path, "", 63))
	}
	return errs
}

func fileMode(path *field.Path, mode *int32) field.ErrorList {
	if mode != nil && (*mode < 0 || *mode > 0o777) {
		return field.ErrorList{field.Invalid(path, *mode, "must be a number between 0 and 0777 (octal), both inclusive")}
	}
	return nil
}

func items(path *field.Path, list []corev1.KeyToPath) (errs field.ErrorList) {
	for i, item := range list {
		at := path.Index(i)
		errs = append(errs, required(at.Child("key"), item.Key)...)
		errs = append(errs, required(at.Child("path"), item.Path)...)
		errs = append(errs, filePath(at.Child("path"), item.Path)...)
		errs = append(errs, fileMode(at.Child("mode"), item.Mode)...)
	}
	return errs
}

// filePath validates the path of a file in a volume. Names that start with ".." are reserved for
// the kubelet, which updates all files atomically through a symlink with such a name.
func filePath(path *field.Path, value string) field.ErrorList {
	errs := localPath(path, value)
	if strings.HasPrefix(value, "..") && !strings.HasPrefix(value, "../") {
		errs = append(errs, field.Invalid(path, value, "must not start with '..'"))
	}
	return errs
}

func downwardFile(path *field.Path, f *corev1.DownwardAPIVolumeFile) field.ErrorList {
	errs := required(path.Child("path"), f.Path)
	errs = append(errs, filePath(path.Child("path"), f.Path)...)
	switch {
	case f.FieldRef != nil:
		errs = append(errs, fieldRef(path.Child("fieldRef"), f.FieldRef, fileFields)...)
		if f.ResourceFieldRef != nil {
			errs = append(errs, field.Invalid(path, "resource", "fieldRef and resourceFieldRef can not be specified simultaneously"))
		}
	case f.ResourceFieldRef != nil:
		errs = append(errs, resourceFieldRef(path.Child("resourceFieldRef"), f.ResourceFieldRef, true)...)
	default:
		errs = append(errs, field.Required(path, "one of fieldRef and resourceFieldRef is required"))
	}
	return append(errs, fileMode(path.Child("mode"), f.Mode)...)
}

func projections(v *corev1.Volume) []corev1.VolumeProjection {
	if v.Projected == nil {
		return nil
	}
	return v.Projected.Sources
}

// projected validates a projected volume, whose sources must not have conflicting paths.
func projected(path *field.Path, p *corev1.ProjectedVolumeSource) field.ErrorList {
	errs := fileMode(path.Child("defaultMode"), p.DefaultMode)
	taken := map[string]bool{}
	take := func(file string, value any) {
		if file != "" && taken[file] {
			errs = append(errs, field.Invalid(path, value, "conflicting duplicate paths"))
		}
		taken[file] = true
	}
	for i, source := range p.Sources {
		at, sources := path.Child("sources").Index(i), 0
		if s := source.Secret; s != nil {
			sources++
			errs = append(errs, required(at.Child("secret", "name"), s.Name)...)
			errs = append(errs, items(at.Child("secret", "items"), s.Items)...)
			for _, item := range s.Items {
				take(item.Path, s.Name)
			}
		}
		if s := source.ConfigMap; s != nil {
			sources++
			errs = append(errs, required(at.Child("configMap", "name"), s.Name)...)
			errs = append(errs, items(at.Child("configMap", "items"), s.Items)...)
			for _, item := range s.Items {
				take(item.Path, s.Name)
			}
		}
		if s := source.DownwardAPI; s != nil {
			sources++
			for _, file := range s.Items {
				errs = append(errs, downwardFile(at.Child("downwardAPI"), &file)...)
				take(file.Path, file.Path)
			}
		}
		if s := source.ServiceAccountToken; s != nil {
			sources++
			errs = append(errs, tokenProjection(path, at.Child("serviceAccountToken"), s)...)
		}
		if s := source.ClusterTrustBundle; s != nil {
			sources++
			errs = append(errs, trustBundle(at.Child("clusterTrustBundle"), s)...)
			take(s.Path, s.Path)
		}
		if s := source.PodCertificate; s != nil {
			sources++
			errs = append(errs, certificateProjection(at.Child("podCertificate"), s)...)
			if s.CredentialBundlePath == "" && s.KeyPath == "" && s.CertificateChainPath == "" {
				errs = append(errs, field.Required(at.Child("podCertificate"), "specify at least one of credentialBundlePath, keyPath, and certificateChainPath"))
			}
			for _, file := range []struct{ name, path string }{
				{"credentialBundlePath", s.CredentialBundlePath}, {"keyPath", s.KeyPath}, {"certificateChainPath", s.CertificateChainPath},
			} {
				errs = append(errs, filePath(at.Child("podCertificate", file.name), file.path)...)
				take(file.path, file.path)
			}
		}
		if sources > 1 {
			errs = append(errs, field.Forbidden(at, "may not specify more than 1 volume type per source"))
		}
	}
	return errs
}

func tokenProjection(volume, path *field.Path, t *corev1.ServiceAccountTokenProjection) (errs field.ErrorList) {
	at := path.Child("expirationSeconds")
	switch seconds := t.ExpirationSeconds; {
	case seconds == nil:
		errs = append(errs, field.Required(at, ""))
	case *seconds < 10*60:
		errs = append(errs, field.Invalid(at, *seconds, "may not specify a duration less than 10 minutes"))
	case *seconds > 1<<32:
		errs = append(errs, field.Invalid(at, *seconds, "may not specify a duration larger than 2^32 seconds"))
	}
	if t.Path == "" {
		return append(errs, field.Required(volume.Child("path"), ""))
	}
	return append(errs, filePath(volume.Child("path"), t.Path)...)
}

func trustBundle(path *field.Path, b *corev1.ClusterTrustBundleProjection) (errs field.ErrorList) {
	switch {
	case b.Name != nil && b.SignerName != nil:
		errs = append(errs, field.Invalid(path, b, "only one of name and signerName may be used"))
	case b.Name != nil:
		if *b.Name == "" {
			errs = append(errs, field.Required(path.Child("name"), "must be a valid object name"))
		}
		signer := strings.ReplaceAll((*b.Name)[:max(0, strings.LastIndex(*b.Name, ":"))], ":", "/")
		for _, flaw := range bundleName(signer, *b.Name, false) {
			errs = append(errs, field.Invalid(path.Child("name"), *b.Name, "not a valid clustertrustbundlename: "+flaw))
		}
		if b.LabelSelector != nil {
			errs = append(errs, field.Invalid(path.Child("labelSelector"), b.LabelSelector, "labelSelector must be unset if name is specified"))
		}
	case b.SignerName != nil:
		if *b.SignerName == "" {
			errs = append(errs, field.Required(path.Child("signerName"), "must be a valid signer name"))
		}
		errs = append(errs, signerName(path.Child("signerName"), *b.SignerName)...)
		errs = append(errs, metavalidation.ValidateLabelSelector(b.LabelSelector, metavalidation.LabelSelectorValidationOptions{}, path.Child("labelSelector"))...)
	default:
		errs = append(errs, field.Required(path, "either name or signerName must be specified"))
	}
	errs = append(errs, required(path.Child("path"), b.Path)...)
	return append(errs, filePath(path.Child("path"), b.Path)...)
}

// ephemeralVolume validates the claim template of a generic ephemeral volume.
func ephemeralVolume(path *field.Path, v *corev1.EphemeralVolumeSource) (errs field.ErrorList) {
	path = path.Child("volumeClaimTemplate")
	if v.VolumeClaimTemplate == nil {
		return field.ErrorList{field.Required(path, "")}
	}
	meta, spec := &v.VolumeClaimTemplate.ObjectMeta, &v.VolumeClaimTemplate.Spec
	errs = apivalidation.ValidateAnnotations(meta.Annotations, path.Child("metadata", "annotations"))
	errs = append(errs, metavalidation.ValidateLabels(meta.Labels, path.Child("metadata", "labels"))...)
	errs = append(errs, onlyLabelsAndAnnotations(path.Child("metadata"), meta)...)
	return append(errs, claimSpec(path.Child("spec"), spec)...)
}

// onlyLabelsAndAnnotations rejects all other metadata in a claim template.
func onlyLabelsAndAnnotations(path *field.Path, meta *metav1.ObjectMeta) (errs field.ErrorList) {
	for f, value := range reflect.ValueOf(*meta).Fields() {
		if f.Name != "Labels" && f.Name != "Annotations" && !value.IsZero() {
			errs = append(errs, field.Forbidden(path.Child(strings.ToLower(f.Name[:1])+f.Name[1:]), "cannot be set"))
		}
	}
	return errs
}

// volumeMounts validates the volume mounts of a container.
func volumeMounts(path *field.Path, c *corev1.Container, known volumeSet) (errs field.ErrorList) {
	devices, devicePaths := map[string]bool{}, map[string]bool{}
	for _, d := range c.VolumeDevices {
		devices[d.Name], devicePaths[d.DevicePath] = true, true
	}
	taken := map[string]bool{}
	for i, m := range c.VolumeMounts {
		at := path.Index(i)
		errs = append(errs, required(at.Child("name"), m.Name)...)
		if known[m.Name] == nil {
			errs = append(errs, field.NotFound(at.Child("name"), m.Name))
		}
		errs = append(errs, required(at.Child("mountPath"), m.MountPath)...)
		if taken[m.MountPath] {
			errs = append(errs, field.Invalid(at.Child("mountPath"), m.MountPath, "must be unique"))
		}
		taken[m.MountPath] = true
		if devices[m.Name] {
			errs = append(errs, field.Invalid(at.Child("name"), m.Name, "must not already exist in volumeDevices"))
		}
		if devicePaths[m.MountPath] {
			errs = append(errs, field.Invalid(at.Child("mountPath"), m.MountPath, "must not already exist as a path in volumeDevices"))
		}
		errs = append(errs, localPath(path.Child("subPath"), m.SubPath)...)
		errs = append(errs, localPath(path.Child("subPathExpr"), m.SubPathExpr)...)
		if m.SubPath != "" && m.SubPathExpr != "" {
			errs = append(errs, field.Invalid(at.Child("subPathExpr"), m.SubPathExpr, "subPathExpr and subPath are mutually exclusive"))
		}
		errs = append(errs, mountModes(path, &m, c)...)
	}
	return errs
}

func mountModes(path *field.Path, m *corev1.VolumeMount, c *corev1.Container) (errs field.ErrorList) {
	if p := m.MountPropagation; p != nil {
		at := path.Child("mountPropagation")
		errs = append(errs, supportedValue(at, *p, corev1.MountPropagationBidirectional, corev1.MountPropagationHostToContainer, corev1.MountPropagationNone)...)
		if *p == corev1.MountPropagationBidirectional && !isTrue(c.SecurityContext, func(s *corev1.SecurityContext) *bool { return s.Privileged }) {
			errs = append(errs, field.Forbidden(at, "Bidirectional mount propagation is available only to privileged containers"))
		}
	}
	if r := m.RecursiveReadOnly; r != nil {
		at := path.Child("recursiveReadOnly")
		errs = append(errs, supportedValue(at, *r, corev1.RecursiveReadOnlyDisabled, corev1.RecursiveReadOnlyEnabled, corev1.RecursiveReadOnlyIfPossible)...)
		if *r == corev1.RecursiveReadOnlyEnabled || *r == corev1.RecursiveReadOnlyIfPossible {
			if !m.ReadOnly {
				errs = append(errs, field.Forbidden(at, "may only be specified when readOnly is true"))
			}
			if p := m.MountPropagation; p != nil && *p != corev1.MountPropagationNone {
				errs = append(errs, field.Forbidden(at, "may only be specified when mountPropagation is None or not specified"))
			}
		}
	}
	return errs
}

// volumeDevices checks volumes that a container gets as raw block devices.
func volumeDevices(path *field.Path, c *corev1.Container, known volumeSet) (errs field.ErrorList) {
	mounts, mountPaths := map[string]bool{}, map[string]bool{}
	for _, m := range c.VolumeMounts {
		mounts[m.Name], mountPaths[m.MountPath] = true, true
	}
	names, paths := map[string]bool{}, map[string]bool{}
	for i, d := range c.VolumeDevices {
		name, at := path.Index(i).Child("name"), path.Index(i).Child("devicePath")
		errs = append(errs, required(name, d.Name)...)
		if names[d.Name] {
			errs = append(errs, field.Invalid(name, d.Name, "must be unique"))
		}
		names[d.Name] = d.Name != ""
		if v := known[d.Name]; v == nil {
			errs = append(errs, field.NotFound(name, d.Name))
		} else if v.PersistentVolumeClaim == nil && v.Ephemeral == nil {
			errs = append(errs, field.Invalid(name, d.Name, "can only use volume source type of PersistentVolumeClaim or Ephemeral for block mode"))
		}
		errs = append(errs, required(at, d.DevicePath)...)
		if paths[d.DevicePath] {
			errs = append(errs, field.Invalid(at, d.DevicePath, "must be unique"))
		}
		if len(noBacksteps(at, d.DevicePath)) > 0 {
			errs = append(errs, field.Invalid(at, d.DevicePath, "can not contain backsteps ('..')"))
		}
		paths[d.DevicePath] = true
		if mounts[d.Name] {
			errs = append(errs, field.Invalid(name, d.Name, "must not already exist in volumeMounts"))
		}
		if mountPaths[d.DevicePath] {
			errs = append(errs, field.Invalid(at, d.DevicePath, "must not already exist as a path in volumeMounts"))
		}
	}
	return errs
}
