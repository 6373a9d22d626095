package validation

import (
	"fmt"
	"reflect"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/validation/field"
	"k8s.io/utils/ptr"
)

// volume warns about sources whose driver was removed, and about overlapping file paths.
func (w *warner) volume(path *field.Path, v *corev1.Volume) {
	w.oldSources(path, v.VolumeSource)
	if v.Ephemeral != nil && v.Ephemeral.VolumeClaimTemplate != nil {
		w.claim(path.Child("ephemeral", "volumeClaimTemplate", "spec"), &v.Ephemeral.VolumeClaimTemplate.Spec)
	}
	var files files
	kind := ""
	switch {
	case v.ConfigMap != nil:
		kind = fmt.Sprintf("ConfigMap %q", v.ConfigMap.Name)
		files.keys(v.ConfigMap.Items, "")
	case v.Secret != nil:
		kind = fmt.Sprintf("Secret %q", v.Secret.SecretName)
		files.keys(v.Secret.Items, "")
	case v.DownwardAPI != nil:
		kind = "DownwardAPI"
		files.fields(v.DownwardAPI.Items, "")
	case v.Projected != nil:
		kind = "Projected"
		for i := range v.Projected.Sources {
			if source := &v.Projected.Sources[i]; *source == (corev1.VolumeProjection{}) {
				*w = append(*w, fmt.Sprintf("volume %q (Projected) has no sources provided", v.Name))
			} else {
				files.projection(source)
			}
		}
	}
	for _, overlap := range files.overlaps {
		*w = append(*w, fmt.Sprintf("volume %q (%s): overlapping paths: %s", v.Name, kind, overlap))
	}
}

// withoutDriver holds the deprecation messages for the sources whose drivers Kubernetes has
// removed, by field name.
var withoutDriver = map[string]string{
	"photonPersistentDisk": "deprecated in v1.11, non-functional in v1.16+",
	"gitRepo":              "deprecated in v1.11, and disabled by default in v1.33+",
	"scaleIO":              "deprecated in v1.16, non-functional in v1.22+",
	"flocker":              "deprecated in v1.22, non-functional in v1.25+",
	"storageos":            "deprecated in v1.22, non-functional in v1.25+",
	"quobyte":              "deprecated in v1.22, non-functional in v1.25+",
	"glusterfs":            "deprecated in v1.25, non-functional in v1.26+",
	"cephfs":               "deprecated in v1.28, non-functional in v1.31+",
	"rbd":                  "deprecated in v1.28, non-functional in v1.31+",
}

// oldSources warns about the deprecated sources in a struct of pointers to sources.
func (w *warner) oldSources(path *field.Path, sources any) {
	for f, value := range reflect.ValueOf(sources).Fields() {
		name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		message := withoutDriver[name]
		if message == "" || value.IsNil() {
			continue
		}
		if name == "storageos" {
			name = "storageOS" // Kubernetes' spelling in this warning
		}
		w.warn(path.Child(name), "%s", message)
	}
}

// files holds the file paths of a volume, each with the source that projects it.
type files struct {
	all      []file
	overlaps []string
}

type file struct{ path, by string }

func (f file) String() string {
	if f.by == "" {
		return fmt.Sprintf("%q", f.path)
	}
	return fmt.Sprintf("%q (%s)", f.path, f.by)
}

// add adds a file, and records the files whose paths overlap with it.
func (f *files) add(path, by string) {
	if len(f.all) >= maxCompared {
		return
	}
	fresh := file{strings.TrimRight(path, "/"), by}
	for _, known := range f.all {
		if len(f.overlaps) < maxCompared && fresh.path != "" && known.path != "" && (strings.HasPrefix(known.path+"/", fresh.path+"/") || strings.HasPrefix(fresh.path+"/", known.path+"/")) {
			f.overlaps = append(f.overlaps, fmt.Sprintf("%s with %s", fresh, known))
		}
	}
	f.all = append(f.all, fresh)
}

func (f *files) keys(items []corev1.KeyToPath, by string) {
	for _, item := range items {
		f.add(item.Path, by)
	}
}

func (f *files) fields(items []corev1.DownwardAPIVolumeFile, by string) {
	for _, item := range items {
		f.add(item.Path, by)
	}
}

func (f *files) projection(p *corev1.VolumeProjection) {
	switch {
	case p.ConfigMap != nil:
		f.keys(p.ConfigMap.Items, fmt.Sprintf("ConfigMap %q", p.ConfigMap.Name))
	case p.Secret != nil:
		f.keys(p.Secret.Items, fmt.Sprintf("Secret %q", p.Secret.Name))
	case p.DownwardAPI != nil:
		f.fields(p.DownwardAPI.Items, "DownwardAPI")
	case p.ServiceAccountToken != nil:
		f.add(p.ServiceAccountToken.Path, "ServiceAccountToken")
	case p.ClusterTrustBundle != nil:
		f.add(p.ClusterTrustBundle.Path, fmt.Sprintf("ClusterTrustBundle %q", ptr.Deref(p.ClusterTrustBundle.Name, ptr.Deref(p.ClusterTrustBundle.SignerName, ""))))
	case p.PodCertificate != nil:
		for _, part := range []file{{p.PodCertificate.CertificateChainPath, "chain"}, {p.PodCertificate.KeyPath, "key"}, {p.PodCertificate.CredentialBundlePath, "credential bundle"}} {
			if part.path != "" {
				f.add(part.path, "PodCertificate "+part.by)
			}
		}
	}
}

// PersistentVolumeWarnings returns the warnings for a PersistentVolume.
func PersistentVolumeWarnings(v *corev1.PersistentVolume) []string {
	var w warner
	w.oldAnnotation(v.Annotations, corev1.BetaStorageClassAnnotation, `deprecated since v1.8; use "storageClassName" attribute instead`)
	w.oldAnnotation(v.Annotations, "volume.beta.kubernetes.io/mount-options", `deprecated since v1.31; use "mountOptions" attribute instead`)
	path := field.NewPath("spec")
	if v.Spec.PersistentVolumeReclaimPolicy == corev1.PersistentVolumeReclaimRecycle {
		w.warn(path.Child("persistentVolumeReclaimPolicy"), "The Recycle reclaim policy is deprecated. Instead, the recommended approach is to use dynamic provisioning.")
	}
	if a := v.Spec.NodeAffinity; a != nil && a.Required != nil {
		w.nodeTerms(path.Child("nodeAffinity", "required", "nodeSelectorTerms"), a.Required.NodeSelectorTerms)
	}
	sources := v.Spec.PersistentVolumeSource
	sources.Flocker, sources.Quobyte = nil, nil // Kubernetes warns about these only in pods
	w.oldSources(path, sources)
	return w
}

// PersistentVolumeClaimWarnings returns the warnings for a PersistentVolumeClaim.
func PersistentVolumeClaimWarnings(c *corev1.PersistentVolumeClaim) []string {
	var w warner
	w.oldAnnotation(c.Annotations, corev1.BetaStorageClassAnnotation, `deprecated since v1.8; use "storageClassName" attribute instead`)
	w.claim(field.NewPath("spec"), &c.Spec)
	return w
}

func (w *warner) oldAnnotation(annotations map[string]string, key, message string) {
	if _, ok := annotations[key]; ok {
		w.warn(field.NewPath("metadata", "annotations").Key(key), "%s", message)
	}
}

func (w *warner) claim(path *field.Path, spec *corev1.PersistentVolumeClaimSpec) {
	w.wholeBytes(path.Child("resources", "requests"), spec.Resources.Requests, corev1.ResourceStorage)
	w.wholeBytes(path.Child("resources", "limits"), spec.Resources.Limits, corev1.ResourceStorage)
}
