package validation

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metavalidation "k8s.io/apimachinery/pkg/apis/meta/v1/validation"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/apimachinery/pkg/util/validation/field"
	netutils "k8s.io/utils/net"
)

// Node validates a node and its status. The pod CIDRs and the provider ID are immutable once set,
// because other components rely on them.
func Node(node, old *corev1.Node) field.ErrorList {
	errs := taints(field.NewPath("metadata", "taints"), node.Spec.Taints)
	errs = append(errs, amounts(field.NewPath("status", "capacity"), node.Status.Capacity)...)
	errs = append(errs, amounts(field.NewPath("status", "allocatable"), node.Status.Allocatable)...)
	if swap := node.Status.NodeInfo.Swap; swap != nil && swap.Capacity != nil && *swap.Capacity <= 0 {
		errs = append(errs, field.Invalid(field.NewPath("metadata", "nodeSwapStatus", "capacity"), *swap.Capacity, "must be greater than zero"))
	}
	errs = append(errs, declaredFeatures(field.NewPath("status", "declaredFeatures"), node.Status.DeclaredFeatures)...)

	path := field.NewPath("spec", "podCIDRs")
	for i, r := range node.Spec.PodCIDRs {
		errs = append(errs, cidr(path.Index(i), r, nil)...)
	}
	if n := len(node.Spec.PodCIDRs); n > 1 {
		if both, err := netutils.IsDualStackCIDRStrings(node.Spec.PodCIDRs); err != nil || !both || n > 2 {
			errs = append(errs, field.Invalid(path, node.Spec.PodCIDRs, "may specify no more than one CIDR for each IP family"))
		}
	}
	if old == nil {
		return errs
	}

	seen := map[corev1.NodeAddress]bool{}
	for i, a := range node.Status.Addresses {
		if seen[a] {
			errs = append(errs, field.Duplicate(field.NewPath("status", "addresses").Index(i), a))
		}
		seen[a] = true
	}
	if len(old.Spec.PodCIDRs) > 0 && !slices.Equal(old.Spec.PodCIDRs, node.Spec.PodCIDRs) {
		errs = append(errs, field.Forbidden(path, "node updates may not change podCIDR except from \"\" to valid"))
	}
	if old.Spec.ProviderID != "" && old.Spec.ProviderID != node.Spec.ProviderID {
		message := "field cannot be modified once set"
		if node.Spec.ProviderID == "" {
			message = "field cannot be cleared once set"
		}
		errs = append(errs, field.Invalid(field.NewPath("spec", "providerID"), nil, message))
	}
	if node.Spec.DoNotUseExternalID != old.Spec.DoNotUseExternalID {
		errs = append(errs, field.Forbidden(field.NewPath("spec", "externalID"), "may not be updated"))
	}
	return errs
}

func taints(path *field.Path, list []corev1.Taint) (errs field.ErrorList) {
	seen := map[corev1.Taint]bool{}
	for i, t := range list {
		at := path.Index(i)
		errs = append(errs, metavalidation.ValidateLabelName(t.Key, at.Child("key"))...)
		if messages := validation.IsValidLabelValue(t.Value); len(messages) > 0 {
			errs = append(errs, field.Invalid(at.Child("value"), t.Value, strings.Join(messages, ";")))
		}
		errs = append(errs, taintEffect(at.Child("effect"), t.Effect, false)...)
		key := corev1.Taint{Key: t.Key, Effect: t.Effect}
		if seen[key] {
			duplicate := field.Duplicate(at, t)
			duplicate.Detail = "taints must be unique by key and effect pair"
			errs = append(errs, duplicate)
		}
		seen[key] = true
	}
	return errs
}

func taintEffect(path *field.Path, effect corev1.TaintEffect, optional bool) field.ErrorList {
	if effect == "" && !optional {
		return field.ErrorList{field.Required(path, "")}
	}
	if effect == "" {
		return nil
	}
	return supportedValue(path, effect, corev1.TaintEffectNoSchedule, corev1.TaintEffectPreferNoSchedule, corev1.TaintEffectNoExecute)
}

var featureName = regexp.MustCompile(`^[A-Z][a-zA-Z0-9]*(/[a-zA-Z][a-zA-Z0-9]*)*$`)

func declaredFeatures(path *field.Path, names []string) (errs field.ErrorList) {
	for i, name := range names {
		if len(name) > validation.DNS1123SubdomainMaxLength || !featureName.MatchString(name) {
			errs = append(errs, field.Invalid(path.Index(i), name, fmt.Sprintf("invalid feature name %q: must start with an UpperCamelCase segment, "+
				"with subsequent segments separated by '/' (e.g., MyFeature or MyFeature/mySubFeature), and contain only alphanumeric characters and slashes", name)))
		}
		if i == 0 {
			continue
		}
		switch before := names[i-1]; {
		case name == before:
			errs = append(errs, field.Duplicate(path.Index(i), name))
		case name < before:
			errs = append(errs, field.Invalid(path.Index(i), name, "list must be sorted alphabetically"))
		}
	}
	return errs
}
