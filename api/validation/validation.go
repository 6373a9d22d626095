// Package validation tells what is wrong with an object, by the rules of Kubernetes 1.37 and in its words: tools and people know
// the fields and texts of these errors.
//
// There is a function for each kind. It gets an object with its defaults set, and what it was before an update, or nil when it is being
// created. ObjectMeta is checked by the machinery, the same for every kind. Nothing here changes its arguments.
package validation

import (
	"fmt"

	apivalidation "k8s.io/apimachinery/pkg/api/validation"
	"k8s.io/apimachinery/pkg/util/intstr"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/xebec-io/xebec/api/semantic"
)

// invalid makes an error of each message that the checks of package util/validation return.
func invalid(path *field.Path, value any, messages []string) (errs field.ErrorList) {
	for _, message := range messages {
		errs = append(errs, field.Invalid(path, value, message))
	}
	return errs
}

// oneOf checks a value that has no default: it is required, and one of those supported.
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

// frozen is immutable for the fields whose type declares it: Kubernetes does not quote their value.
func frozen(path *field.Path, value, old any) field.ErrorList {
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

// ip and cidr are as strict as Kubernetes is since 1.36: no leading zeros, no IPv4 in IPv6. Values that an object has already
// (old) stay allowed.
func ip(path *field.Path, value string, old []string) field.ErrorList {
	return validation.IsValidIPForLegacyField(path, value, true, old)
}

func cidr(path *field.Path, value string, old []string) field.ErrorList {
	return validation.IsValidCIDRForLegacyField(path, value, true, old)
}
