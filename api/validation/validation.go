// Package validation validates API objects with the rules and the error messages of Kubernetes
// 1.37, because tools and users rely on the field paths and texts of these errors.
//
// There is one function per kind. It takes an object with its defaults set, and the old object for
// an update or nil for a create. The API server validates ObjectMeta separately, in the same way
// for every kind. No function modifies its arguments.
package validation

import (
	"fmt"

	apivalidation "k8s.io/apimachinery/pkg/api/validation"
	"k8s.io/apimachinery/pkg/util/intstr"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/xebec-io/xebec/api/semantic"
)

// invalid converts the messages from package util/validation into Invalid errors.
func invalid(path *field.Path, value any, messages []string) (errs field.ErrorList) {
	for _, message := range messages {
		errs = append(errs, field.Invalid(path, value, message))
	}
	return errs
}

// oneOf validates a required value that must be one of those supported.
func oneOf[T ~string](path *field.Path, value T, supported ...T) field.ErrorList {
	if value == "" {
		return field.ErrorList{field.Required(path, "")}
	}
	return supportedValue(path, value, supported...)
}

func supportedValue[T ~string](path *field.Path, value T, supported ...T) field.ErrorList {
	for _, s := range supported {
		if value == s {
			return nil
		}
	}
	return field.ErrorList{field.NotSupported(path, value, supported)}
}

func required(path *field.Path, value string) field.ErrorList {
	if value == "" {
		return field.ErrorList{field.Required(path, "")}
	}
	return nil
}

func dnsLabel(path *field.Path, value string) field.ErrorList {
	return invalid(path, value, validation.IsDNS1123Label(value))
}

func dnsSubdomain(path *field.Path, value string) field.ErrorList {
	return invalid(path, value, validation.IsDNS1123Subdomain(value))
}

func qualifiedName(path *field.Path, value string) field.ErrorList {
	return invalid(path, value, validation.IsQualifiedName(value))
}

func nodeName(path *field.Path, value string) field.ErrorList {
	return invalid(path, value, apivalidation.NameIsDNSSubdomain(value, false))
}

func port(path *field.Path, value int32) field.ErrorList {
	return invalid(path, value, validation.IsValidPortNum(int(value)))
}

func portOrName(path *field.Path, value intstr.IntOrString) field.ErrorList {
	if value.Type == intstr.Int {
		return invalid(path, value.IntValue(), validation.IsValidPortNum(value.IntValue()))
	}
	return invalid(path, value.StrVal, validation.IsValidPortName(value.StrVal))
}

func nonNegative[T ~int32 | ~int64](path *field.Path, value T) field.ErrorList {
	return apivalidation.ValidateNonnegativeField(int64(value), path)
}

func immutable(path *field.Path, value, old any) field.ErrorList {
	return apivalidation.ValidateImmutableField(value, old, path)
}

// immutableDeclared is immutable for fields with declarative validation, whose value Kubernetes
// omits from the error.
func immutableDeclared(path *field.Path, value, old any) field.ErrorList {
	if semantic.Equal(value, old) {
		return nil
	}
	return field.ErrorList{field.Invalid(path, nil, apivalidation.FieldImmutableErrorMsg)}
}

func atMost(path *field.Path, value string, limit int) field.ErrorList {
	if len(value) <= limit {
		return nil
	}
	return field.ErrorList{field.Invalid(path, "", fmt.Sprintf("can have at most %v characters", limit))}
}

// ip and cidr validate strictly, as Kubernetes has since 1.36: no leading zeros and no IPv4-mapped
// IPv6 addresses. Values that the object already has (old) remain allowed.
func ip(path *field.Path, value string, old []string) field.ErrorList {
	return validation.IsValidIPForLegacyField(path, value, true, old)
}

func cidr(path *field.Path, value string, old []string) field.ErrorList {
	return validation.IsValidCIDRForLegacyField(path, value, true, old)
}
