package validation

import (
	"net"
	"reflect"
	"regexp"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	apivalidation "k8s.io/apimachinery/pkg/api/validation"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/apimachinery/pkg/util/validation/field"
)

// sourceOrder is the order in which Kubernetes looks for the source of a volume. If several are
// set, the first is used and the others are rejected.
var sourceOrder = []string{
	"emptyDir", "hostPath", "gitRepo", "gcePersistentDisk", "awsElasticBlockStore", "secret", "nfs", "iscsi", "glusterfs", "flocker", "persistentVolumeClaim", "rbd", "cinder",
	"cephfs", "quobyte", "downwardAPI", "fc", "flexVolume", "configMap", "azureFile", "vsphereVolume", "photonPersistentDisk", "portworxVolume", "azureDisk", "storageos", "projected",
	"scaleIO", "csi", "ephemeral", "image",
}

// persistentSourceOrder is sourceOrder for persistent volumes.
var persistentSourceOrder = []string{
	"hostPath", "gcePersistentDisk", "awsElasticBlockStore", "glusterfs", "flocker", "nfs", "rbd", "quobyte", "cephfs", "iscsi", "cinder", "fc", "flexVolume", "azureFile",
	"vsphereVolume", "photonPersistentDisk", "portworxVolume", "azureDisk", "scaleIO", "local", "storageos", "csi",
}

// misspelled holds the field names that Kubernetes spells differently in its error for a second
// source.
var misspelled = map[string]string{"cephfs": "cephFS", "downwardAPI": "downwarAPI"}

// chosenSource returns the name of a volume's source, and rejects further ones. sources is a struct
// of pointers.
func chosenSource(path *field.Path, sources any, order []string) (chosen string, errs field.ErrorList) {
	var set []string
	for f, value := range reflect.ValueOf(sources).Fields() {
		if !value.IsNil() {
			name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
			set = append(set, name)
		}
	}
	if len(set) == 0 {
		return "", field.ErrorList{field.Required(path, "must specify a volume type")}
	}
	slices.SortFunc(set, func(a, b string) int { return slices.Index(order, a) - slices.Index(order, b) })
	for _, name := range set[1:] {
		if other, ok := misspelled[name]; ok {
			name = other
		}
		errs = append(errs, field.Forbidden(path.Child(name), "may not specify more than 1 volume type"))
	}
	return set[0], errs
}

// inTreeSource validates the required fields of a storage vendor's in-tree volume source.
func inTreeSource(volume, path *field.Path, v *corev1.VolumeSource) (errs field.ErrorList) {
	needs := func(name, value string) { errs = append(errs, required(path.Child(name), value)...) }
	needsSome := func(name string, count int) {
		if count == 0 {
			errs = append(errs, field.Required(path.Child(name), ""))
		}
	}
	needsName := func(secret *corev1.LocalObjectReference) {
		if secret != nil {
			errs = append(errs, required(path.Child("secretRef", "name"), secret.Name)...)
		}
	}
	switch {
	case v.GitRepo != nil:
		needs("repository", v.GitRepo.Repository)
		errs = append(errs, localPath(path.Child("directory"), v.GitRepo.Directory)...)
	case v.GCEPersistentDisk != nil:
		path = volume.Child("persistentDisk")
		needs("pdName", v.GCEPersistentDisk.PDName)
		errs = append(errs, partition(path.Child("partition"), v.GCEPersistentDisk.Partition)...)
	case v.AWSElasticBlockStore != nil:
		needs("volumeID", v.AWSElasticBlockStore.VolumeID)
		errs = append(errs, partition(path.Child("partition"), v.AWSElasticBlockStore.Partition)...)
	case v.Glusterfs != nil:
		needs("endpoints", v.Glusterfs.EndpointsName)
		needs("path", v.Glusterfs.Path)
	case v.Flocker != nil:
		errs = flockerSource(path, v.Flocker)
	case v.RBD != nil:
		needsSome("monitors", len(v.RBD.CephMonitors))
		needs("image", v.RBD.RBDImage)
	case v.CephFS != nil:
		needsSome("monitors", len(v.CephFS.Monitors))
	case v.Cinder != nil:
		needs("volumeID", v.Cinder.VolumeID)
		needsName(v.Cinder.SecretRef)
	case v.Quobyte != nil:
		errs = quobyteSource(path, v.Quobyte)
	case v.FC != nil:
		errs = fibreChannelSource(path, v.FC)
	case v.FlexVolume != nil:
		needs("driver", v.FlexVolume.Driver)
		for option := range v.FlexVolume.Options {
			domain, _, _ := strings.Cut(option, "/")
			if domain = "." + strings.ToLower(domain); strings.HasSuffix(domain, ".kubernetes.io") || strings.HasSuffix(domain, ".k8s.io") {
				errs = append(errs, field.Invalid(path.Child("options").Key(option), option, "kubernetes.io and k8s.io namespaces are reserved"))
			}
		}
	case v.AzureFile != nil:
		needs("secretName", v.AzureFile.SecretName)
		needs("shareName", v.AzureFile.ShareName)
	case v.AzureDisk != nil:
		errs = azureDiskSource(path, v.AzureDisk)
	case v.VsphereVolume != nil:
		needs("volumePath", v.VsphereVolume.VolumePath)
	case v.PhotonPersistentDisk != nil:
		needs("pdID", v.PhotonPersistentDisk.PdID)
	case v.PortworxVolume != nil:
		needs("volumeID", v.PortworxVolume.VolumeID)
	case v.ScaleIO != nil:
		needs("gateway", v.ScaleIO.Gateway)
		needs("system", v.ScaleIO.System)
		needs("volumeName", v.ScaleIO.VolumeName)
	case v.StorageOS != nil:
		if v.StorageOS.VolumeName == "" {
			needs("volumeName", "")
		} else {
			errs = append(errs, dnsLabel(path.Child("volumeName"), v.StorageOS.VolumeName)...)
		}
		if v.StorageOS.VolumeNamespace != "" {
			errs = append(errs, dnsLabel(path.Child("volumeNamespace"), v.StorageOS.VolumeNamespace)...)
		}
		needsName(v.StorageOS.SecretRef)
	}
	return errs
}

// persistentInTreeSource validates an in-tree source of a PersistentVolume. It reuses the rules for
// pod volumes, which have most of the same fields, and also checks references to other namespaces.
func persistentInTreeSource(volume, path *field.Path, s *corev1.PersistentVolumeSource) (errs field.ErrorList) {
	same := corev1.VolumeSource{
		GCEPersistentDisk: s.GCEPersistentDisk, AWSElasticBlockStore: s.AWSElasticBlockStore, Flocker: s.Flocker, Quobyte: s.Quobyte, FC: s.FC,
		VsphereVolume: s.VsphereVolume, PhotonPersistentDisk: s.PhotonPersistentDisk, PortworxVolume: s.PortworxVolume, AzureDisk: s.AzureDisk,
	}
	secret := func(name, namespace string) *corev1.LocalObjectReference {
		if namespace == "" {
			errs = append(errs, field.Required(path.Child("secretRef", "namespace"), ""))
		}
		return &corev1.LocalObjectReference{Name: name}
	}
	switch {
	case s.Glusterfs != nil:
		same.Glusterfs = &corev1.GlusterfsVolumeSource{EndpointsName: s.Glusterfs.EndpointsName, Path: s.Glusterfs.Path}
		if namespace, at := s.Glusterfs.EndpointsNamespace, path.Child("endpointsNamespace"); namespace != nil && *namespace == "" {
			errs = append(errs, field.Invalid(at, *namespace, "if the endpointnamespace is set, it must be a valid namespace name"))
		} else if namespace != nil {
			errs = append(errs, invalid(at, *namespace, apivalidation.ValidateNamespaceName(*namespace, false))...)
		}
	case s.RBD != nil:
		same.RBD = &corev1.RBDVolumeSource{CephMonitors: s.RBD.CephMonitors, RBDImage: s.RBD.RBDImage}
	case s.CephFS != nil:
		same.CephFS = &corev1.CephFSVolumeSource{Monitors: s.CephFS.Monitors}
	case s.Cinder != nil:
		same.Cinder = &corev1.CinderVolumeSource{VolumeID: s.Cinder.VolumeID}
		if ref := s.Cinder.SecretRef; ref != nil {
			same.Cinder.SecretRef = secret(ref.Name, ref.Namespace)
		}
	case s.FlexVolume != nil:
		same.FlexVolume = &corev1.FlexVolumeSource{Driver: s.FlexVolume.Driver, Options: s.FlexVolume.Options}
	case s.AzureFile != nil:
		same.AzureFile = &corev1.AzureFileVolumeSource{SecretName: s.AzureFile.SecretName, ShareName: s.AzureFile.ShareName}
		if namespace := s.AzureFile.SecretNamespace; namespace != nil {
			errs = append(errs, required(path.Child("secretNamespace"), *namespace)...)
		}
	case s.ScaleIO != nil:
		same.ScaleIO = &corev1.ScaleIOVolumeSource{Gateway: s.ScaleIO.Gateway, System: s.ScaleIO.System, VolumeName: s.ScaleIO.VolumeName}
	case s.StorageOS != nil:
		same.StorageOS = &corev1.StorageOSVolumeSource{VolumeName: s.StorageOS.VolumeName, VolumeNamespace: s.StorageOS.VolumeNamespace}
		if ref := s.StorageOS.SecretRef; ref != nil {
			same.StorageOS.SecretRef = secret(ref.Name, ref.Namespace)
		}
	}
	return append(errs, inTreeSource(volume, path, &same)...)
}

func partition(path *field.Path, n int32) field.ErrorList {
	if n < 0 || n > 255 {
		return field.ErrorList{field.Invalid(path, n, validation.InclusiveRangeError(1, 255))}
	}
	return nil
}

func unitNumber(path *field.Path, n int32) field.ErrorList {
	if n < 0 || n > 255 {
		return field.ErrorList{field.Invalid(path, n, validation.InclusiveRangeError(0, 255))}
	}
	return nil
}

func flockerSource(path *field.Path, f *corev1.FlockerVolumeSource) (errs field.ErrorList) {
	switch {
	case f.DatasetName == "" && f.DatasetUUID == "":
		errs = append(errs, field.Required(path, "one of datasetName and datasetUUID is required"))
	case f.DatasetName != "" && f.DatasetUUID != "":
		errs = append(errs, field.Invalid(path, "resource", "datasetName and datasetUUID can not be specified simultaneously"))
	}
	if strings.Contains(f.DatasetName, "/") {
		errs = append(errs, field.Invalid(path.Child("datasetName"), f.DatasetName, "must not contain '/'"))
	}
	return errs
}

func quobyteSource(path *field.Path, q *corev1.QuobyteVolumeSource) (errs field.ErrorList) {
	const message, longestTenant = "must be a host:port pair or multiple pairs separated by commas", 64
	switch {
	case q.Registry == "":
		errs = append(errs, field.Required(path.Child("registry"), message))
	case len(q.Tenant) > longestTenant:
		errs = append(errs, field.Required(path.Child("tenant"), "must be a UUID and may not exceed a length of 64 characters"))
	default:
		for address := range strings.SplitSeq(q.Registry, ",") {
			if _, _, err := net.SplitHostPort(address); err != nil {
				errs = append(errs, field.Invalid(path.Child("registry"), q.Registry, message))
			}
		}
	}
	return append(errs, required(path.Child("volume"), q.Volume)...)
}

func fibreChannelSource(path *field.Path, f *corev1.FCVolumeSource) (errs field.ErrorList) {
	switch at := path.Child("targetWWNs"); {
	case len(f.TargetWWNs) == 0 && len(f.WWIDs) == 0:
		errs = append(errs, field.Required(at, "must specify either targetWWNs or wwids, but not both"))
	case len(f.TargetWWNs) != 0 && len(f.WWIDs) != 0:
		errs = append(errs, field.Invalid(at, f.TargetWWNs, "targetWWNs and wwids can not be specified simultaneously"))
	}
	switch {
	case len(f.TargetWWNs) == 0:
	case f.Lun == nil:
		errs = append(errs, field.Required(path.Child("lun"), "lun is required if targetWWNs is specified"))
	default:
		errs = append(errs, unitNumber(path.Child("lun"), *f.Lun)...)
	}
	return errs
}

func azureDiskSource(path *field.Path, d *corev1.AzureDiskVolumeSource) field.ErrorList {
	errs := append(required(path.Child("diskName"), d.DiskName), required(path.Child("diskURI"), d.DataDiskURI)...)
	if d.CachingMode != nil {
		errs = append(errs, supportedValue(path.Child("cachingMode"), *d.CachingMode, corev1.AzureDataDiskCachingNone, corev1.AzureDataDiskCachingReadOnly, corev1.AzureDataDiskCachingReadWrite)...)
	}
	if d.Kind == nil {
		return errs
	}
	errs = append(errs, supportedValue(path.Child("kind"), *d.Kind, corev1.AzureDedicatedBlobDisk, corev1.AzureManagedDisk, corev1.AzureSharedBlobDisk)...)
	begin, form := "https://", "https://{account-name}.blob.core.windows.net/{container-name}/{disk-name}.vhd"
	if *d.Kind == corev1.AzureManagedDisk {
		begin, form = "/subscriptions/", "/subscriptions/{sub-id}/resourcegroups/{group-name}/providers/microsoft.compute/disks/{disk-id}"
	}
	if !strings.HasPrefix(d.DataDiskURI, begin) {
		errs = append(errs, field.NotSupported(path.Child("diskURI"), d.DataDiskURI, []string{form}))
	}
	return errs
}

// iscsi holds the fields that the iSCSI sources of pods and of persistent volumes have in common.
type iscsi struct {
	portal, name string
	unit         int32
	authenticate bool
	secret       bool
	initiator    *string
	unknown      string // the message for a name of unknown format
}

// nameForms maps the prefix of an iSCSI name to its format.
var nameForms = map[string]*regexp.Regexp{
	"iqn": regexp.MustCompile(`iqn\.\d{4}-\d{2}\.([[:alnum:]-.]+)(:[^,;*&$|\s]+)$`),
	"eui": regexp.MustCompile(`^eui.[[:alnum:]]{16}$`),
	"naa": regexp.MustCompile(`^naa.[[:alnum:]]{32}$`),
}

func (s iscsi) check(path *field.Path) field.ErrorList {
	named := func(at *field.Path, name string) field.ErrorList {
		switch form := nameForms[name[:min(len(name), 3)]]; {
		case form == nil:
			return field.ErrorList{field.Invalid(at, name, s.unknown)}
		case !form.MatchString(name):
			return field.ErrorList{field.Invalid(at, name, "must be valid format")}
		}
		return nil
	}
	errs := required(path.Child("targetPortal"), s.portal)
	if s.name == "" {
		errs = append(errs, field.Required(path.Child("iqn"), ""))
	} else {
		errs = append(errs, named(path.Child("iqn"), s.name)...)
	}
	errs = append(errs, unitNumber(path.Child("lun"), s.unit)...)
	if s.authenticate && !s.secret {
		errs = append(errs, field.Required(path.Child("secretRef"), ""))
	}
	if s.initiator != nil {
		errs = append(errs, named(path.Child("initiatorname"), *s.initiator)...)
	}
	return errs
}

// With an initiator name, the volume name and target portal become part of a path of limited
// length.
const (
	longestTarget = 64
	targetTooLong = "Total length of <volume name>:<iscsi.targetPortal> must be under 64 characters if iscsi.initiatorName is specified."
)
