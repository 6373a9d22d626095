package validation

import (
	"encoding/json"
	"reflect"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/apimachinery/pkg/util/validation/field"
)

// ConfigMap validates the keys and the size, and that an immutable ConfigMap does not change.
func ConfigMap(c, old *corev1.ConfigMap) (errs field.ErrorList) {
	if old != nil {
		errs = immutableContents(c.Immutable, old.Immutable, contents{"data", c.Data, old.Data}, contents{"binaryData", c.BinaryData, old.BinaryData})
	}
	size := 0
	for key, value := range c.Data {
		path := field.NewPath("data").Key(key)
		errs = append(errs, invalid(path, key, validation.IsConfigMapKey(key))...)
		if _, twice := c.BinaryData[key]; twice {
			errs = append(errs, field.Invalid(path, key, "duplicate of key present in binaryData"))
		}
		size += len(value)
	}
	for key, value := range c.BinaryData {
		errs = append(errs, invalid(field.NewPath("binaryData").Key(key), key, validation.IsConfigMapKey(key))...)
		size += len(value)
	}
	if size > corev1.MaxSecretSize {
		errs = append(errs, field.TooLong(field.NewPath(""), "", corev1.MaxSecretSize))
	}
	return errs
}

// Secret validates the keys and the size, the keys that its type requires, and that an immutable
// Secret does not change.
func Secret(s, old *corev1.Secret) (errs field.ErrorList) {
	if old != nil {
		errs = append(immutable(field.NewPath("type"), s.Type, old.Type), immutableContents(s.Immutable, old.Immutable, contents{"data", s.Data, old.Data})...)
	}
	path, size := field.NewPath("data"), 0
	for key, value := range s.Data {
		errs = append(errs, invalid(path.Key(key), key, validation.IsConfigMapKey(key))...)
		size += len(value)
	}
	if size > corev1.MaxSecretSize {
		errs = append(errs, field.TooLong(path, "", corev1.MaxSecretSize))
	}

	needs := func(key string) {
		if _, ok := s.Data[key]; !ok {
			errs = append(errs, field.Required(path.Key(key), ""))
		}
	}
	needsJSON := func(key string) {
		needs(key)
		if value, ok := s.Data[key]; ok {
			if err := json.Unmarshal(value, &map[string]any{}); err != nil {
				errs = append(errs, field.Invalid(path.Key(key), "<secret contents redacted>", err.Error()))
			}
		}
	}
	switch s.Type {
	case corev1.SecretTypeServiceAccountToken:
		errs = append(errs, required(field.NewPath("metadata", "annotations").Key(corev1.ServiceAccountNameKey), s.Annotations[corev1.ServiceAccountNameKey])...)
	case corev1.SecretTypeDockercfg:
		needsJSON(corev1.DockerConfigKey)
	case corev1.SecretTypeDockerConfigJson:
		needsJSON(corev1.DockerConfigJsonKey)
	case corev1.SecretTypeBasicAuth:
		_, user := s.Data[corev1.BasicAuthUsernameKey]
		_, password := s.Data[corev1.BasicAuthPasswordKey]
		if !user && !password { // One of them is enough.
			needs(corev1.BasicAuthUsernameKey)
			needs(corev1.BasicAuthPasswordKey)
		}
	case corev1.SecretTypeSSHAuth:
		errs = append(errs, required(path.Key(corev1.SSHAuthPrivateKey), string(s.Data[corev1.SSHAuthPrivateKey]))...)
	case corev1.SecretTypeTLS:
		needs(corev1.TLSCertKey)
		needs(corev1.TLSPrivateKeyKey)
	}
	return errs
}

type contents struct {
	name    string
	is, was any
}

// immutableContents validates that neither the contents nor the field "immutable" change once that
// field is true.
func immutableContents(is, was *bool, parts ...contents) (errs field.ErrorList) {
	if was == nil || !*was {
		return nil
	}
	const message = "field is immutable when `immutable` is set"
	if is == nil || !*is {
		errs = append(errs, field.Forbidden(field.NewPath("immutable"), message))
	}
	for _, part := range parts {
		if !reflect.DeepEqual(part.is, part.was) {
			errs = append(errs, field.Forbidden(field.NewPath(part.name), message))
		}
	}
	return errs
}
