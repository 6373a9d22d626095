package validation

import (
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/apimachinery/pkg/util/validation/field"
)

// environment validates the environment variables of a container and their sources.
func environment(path *field.Path, c *corev1.Container, spec *corev1.PodSpec) (errs field.ErrorList) {
	for i, v := range c.Env {
		at := path.Child("env").Index(i)
		if v.Name == "" {
			errs = append(errs, field.Required(at.Child("name"), ""))
		} else {
			errs = append(errs, invalid(at.Child("name"), v.Name, validation.IsRelaxedEnvVarName(v.Name))...)
		}
		if v.ValueFrom != nil {
			errs = append(errs, valueFrom(at.Child("valueFrom"), &v, spec)...)
		}
	}
	list := path.Child("envFrom")
	for i, v := range c.EnvFrom {
		at := list.Index(i)
		if v.Prefix != "" {
			errs = append(errs, invalid(at.Child("prefix"), v.Prefix, validation.IsRelaxedEnvVarName(v.Prefix))...)
		}
		if v.ConfigMapRef != nil {
			errs = append(errs, objectName(at.Child("configMapRef", "name"), v.ConfigMapRef.Name)...)
		}
		if v.SecretRef != nil {
			errs = append(errs, objectName(at.Child("secretRef", "name"), v.SecretRef.Name)...)
		}
		switch {
		case v.ConfigMapRef == nil && v.SecretRef == nil:
			errs = append(errs, field.Invalid(list, "", "must specify one of: `configMapRef` or `secretRef`"))
		case v.ConfigMapRef != nil && v.SecretRef != nil:
			errs = append(errs, field.Invalid(list, "", "may not have more than one field specified at a time"))
		}
	}
	return errs
}

func objectName(path *field.Path, name string) field.ErrorList {
	if name == "" {
		return field.ErrorList{field.Required(path, "")}
	}
	return dnsSubdomain(path, name)
}

func valueFrom(path *field.Path, v *corev1.EnvVar, spec *corev1.PodSpec) (errs field.ErrorList) {
	from, sources := v.ValueFrom, 0
	if from.FieldRef != nil {
		sources++
		errs = append(errs, fieldRef(path.Child("fieldRef"), from.FieldRef, variableFields)...)
	}
	if from.ResourceFieldRef != nil {
		sources++
		errs = append(errs, resourceFieldRef(path.Child("resourceFieldRef"), from.ResourceFieldRef, false)...)
	}
	if from.ConfigMapKeyRef != nil {
		sources++
		errs = append(errs, keyRef(path.Child("configMapKeyRef"), from.ConfigMapKeyRef.Name, from.ConfigMapKeyRef.Key)...)
	}
	if from.SecretKeyRef != nil {
		sources++
		errs = append(errs, keyRef(path.Child("secretKeyRef"), from.SecretKeyRef.Name, from.SecretKeyRef.Key)...)
	}
	if from.FileKeyRef != nil {
		sources++
		errs = append(errs, fileKeyRef(path.Child("fileKeyRef"), from.FileKeyRef, spec)...)
	}
	switch {
	case sources == 0:
		errs = append(errs, field.Invalid(path, "", "must specify one of: `fieldRef`, `resourceFieldRef`, `configMapKeyRef`, `secretKeyRef` or `fileKeyRef`"))
	case v.Value != "":
		errs = append(errs, field.Invalid(path, "", "may not be specified when `value` is not empty"))
	case sources > 1:
		errs = append(errs, field.Invalid(path, "", "may not have more than one field specified at a time"))
	}
	return errs
}

func keyRef(path *field.Path, name, key string) field.ErrorList {
	errs := dnsSubdomain(path.Child("name"), name)
	if key == "" {
		return append(errs, field.Required(path.Child("key"), ""))
	}
	return append(errs, invalid(path.Child("key"), key, validation.IsConfigMapKey(key))...)
}

func fileKeyRef(path *field.Path, f *corev1.FileKeySelector, spec *corev1.PodSpec) (errs field.ErrorList) {
	if f.Key == "" {
		errs = append(errs, field.Required(path.Child("key"), ""))
	} else {
		errs = append(errs, invalid(path.Child("key"), f.Key, validation.IsRelaxedEnvVarName(f.Key))...)
	}
	if f.VolumeName == "" {
		errs = append(errs, field.Required(path.Child("volumeName"), ""))
	} else {
		errs = append(errs, dnsLabel(path.Child("volumeName"), f.VolumeName)...)
	}
	if f.Path == "" {
		errs = append(errs, field.Required(path.Child("path"), ""))
	} else {
		errs = append(errs, noBacksteps(path.Child("path"), f.Path)...)
	}
	i := slices.IndexFunc(spec.Volumes, func(v corev1.Volume) bool { return v.Name == f.VolumeName })
	if i < 0 {
		return append(errs, field.NotFound(path.Child("volumeName"), f.VolumeName))
	}
	if spec.Volumes[i].EmptyDir == nil {
		errs = append(errs, field.Invalid(path.Child("volumeName"), f.VolumeName, "referenced volume must be of type emptyDir"))
	}
	return errs
}

// The pod fields that the downward API exposes as environment variables and as files.
var (
	variableFields = []string{
		"metadata.name", "metadata.namespace", "metadata.uid", "spec.nodeName", "spec.serviceAccountName",
		"status.hostIP", "status.hostIPs", "status.podIP", "status.podIPs",
	}
	fileFields = []string{"metadata.annotations", "metadata.labels", "metadata.name", "metadata.namespace", "metadata.uid"}

	// anyFields lists all fields that a field reference can name.
	anyFields = []string{
		"metadata.annotations", "metadata.labels", "metadata.name", "metadata.namespace", "metadata.uid", "spec.nodeName", "spec.restartPolicy",
		"spec.serviceAccountName", "spec.schedulerName", "status.phase", "status.hostIP", "status.hostIPs", "status.podIP", "status.podIPs",
	}
)

func fieldRef(path *field.Path, f *corev1.ObjectFieldSelector, supported []string) field.ErrorList {
	switch {
	case f.APIVersion == "":
		return field.ErrorList{field.Required(path.Child("apiVersion"), "")}
	case f.FieldPath == "":
		return field.ErrorList{field.Required(path.Child("fieldPath"), "")}
	case f.APIVersion != "v1":
		return field.ErrorList{field.Invalid(path.Child("fieldPath"), f.FieldPath,
			fmt.Sprintf("error converting fieldPath: unsupported pod version: %s", f.APIVersion))}
	}
	name := f.FieldPath
	if name == "spec.host" { // its name before v1
		name = "spec.nodeName"
	}
	if base, subscript, ok := cutSubscript(name); ok {
		switch base {
		case "metadata.annotations":
			return qualifiedName(path, strings.ToLower(subscript))
		case "metadata.labels":
			return qualifiedName(path, subscript)
		}
		return field.ErrorList{field.Invalid(path.Child("fieldPath"), f.FieldPath, "error converting fieldPath: field label does not support subscript: "+name)}
	}
	if !slices.Contains(anyFields, name) {
		return field.ErrorList{field.Invalid(path.Child("fieldPath"), f.FieldPath, "error converting fieldPath: field label not supported: "+name)}
	}
	return supportedValue(path.Child("fieldPath"), name, supported...)
}

// cutSubscript splits metadata.labels['app'].
func cutSubscript(name string) (base, subscript string, ok bool) {
	inner, ok := strings.CutSuffix(name, "']")
	if !ok {
		return name, "", false
	}
	base, subscript, ok = strings.Cut(inner, "['")
	return base, subscript, ok && base != ""
}

var resourceFields = []string{
	"limits.cpu", "limits.ephemeral-storage", "limits.memory", "requests.cpu", "requests.ephemeral-storage", "requests.memory",
}

func resourceFieldRef(path *field.Path, f *corev1.ResourceFieldSelector, file bool) (errs field.ErrorList) {
	hugePages := strings.HasPrefix(f.Resource, "limits.hugepages-") || strings.HasPrefix(f.Resource, "requests.hugepages-")
	switch {
	case file && f.ContainerName == "": // A volume belongs to the pod, not to one container.
		errs = append(errs, field.Required(path.Child("containerName"), ""))
	case f.Resource == "":
		errs = append(errs, field.Required(path.Child("resource"), ""))
	case !hugePages:
		errs = append(errs, supportedValue(path.Child("resource"), f.Resource, resourceFields...)...)
	}
	return append(errs, divisor(path.Child("divisor"), f.Resource, f.Divisor)...)
}

func divisor(path *field.Path, of string, d resource.Quantity) field.ErrorList {
	if d.IsZero() {
		return nil
	}
	_, name, _ := strings.Cut(of, ".")
	kind := name
	switch {
	case name == "cpu":
		if s := d.String(); s != "1" && s != "1m" {
			return field.ErrorList{field.Invalid(path, of, "only divisor's values 1m and 1 are supported with the cpu resource")}
		}
		return nil
	case name == "ephemeral-storage":
		kind = "local ephemeral storage"
	case strings.HasPrefix(name, "hugepages-"):
		kind = "hugepages"
	case name != "memory":
		return nil
	}
	const units = "1, 1k, 1M, 1G, 1T, 1P, 1E, 1Ki, 1Mi, 1Gi, 1Ti, 1Pi, 1Ei"
	if !slices.Contains(strings.Split(units, ", "), d.String()) {
		return field.ErrorList{field.Invalid(path, of, fmt.Sprintf("only divisor's values %s are supported with the %s resource", units, kind))}
	}
	return nil
}
