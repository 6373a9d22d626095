package validation

import (
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/xebec-io/xebec/api/semantic"
)

// ResourceQuota validates the limits and scopes of a quota. The scopes are immutable.
func ResourceQuota(q, old *corev1.ResourceQuota) field.ErrorList {
	path := field.NewPath("spec")
	errs := quotaAmounts(path.Child("hard"), q.Spec.Hard)
	at := path.Child("scopes")
	for _, scope := range q.Spec.Scopes {
		if !knownScope(scope) {
			errs = append(errs, field.Invalid(at, q.Spec.Scopes, "unsupported scope"))
		}
		errs = append(errs, scopedResources(at, scope, q.Spec.Scopes, q.Spec.Hard)...)
	}
	errs = append(errs, conflictingScopes(at, q.Spec.Scopes, q.Spec.Scopes)...)
	if s := q.Spec.ScopeSelector; s != nil {
		errs = append(errs, scopeSelector(path.Child("scopeSelector", "matchExpressions"), s, q.Spec.Hard)...)
	}
	if old != nil && !semantic.Equal(sorted(q.Spec.Scopes), sorted(old.Spec.Scopes)) {
		errs = append(errs, field.Invalid(at, q.Spec.Scopes, "field is immutable"))
	}
	return errs
}

// ResourceQuotaStatus checks the counts of a quota.
func ResourceQuotaStatus(q, _ *corev1.ResourceQuota) field.ErrorList {
	return append(quotaAmounts(field.NewPath("status", "hard"), q.Status.Hard), quotaAmounts(field.NewPath("status", "used"), q.Status.Used)...)
}

func sorted(scopes []corev1.ResourceQuotaScope) []corev1.ResourceQuotaScope {
	return slices.Compact(slices.Sorted(slices.Values(scopes)))
}

func quotaAmounts(path *field.Path, list corev1.ResourceList) (errs field.ErrorList) {
	for name, quantity := range list {
		at := path.Key(string(name))
		errs = append(errs, qualifiedName(at, string(name))...)
		if !strings.Contains(string(name), "/") && !quotaResource(name) {
			errs = append(errs, field.Invalid(at, name, "must be a standard resource for quota"))
		}
		errs = append(errs, amount(at, name, quantity)...)
	}
	return errs
}

// computeQuota reports whether a name is a compute resource, which only pods use.
func computeQuota(name corev1.ResourceName) bool {
	switch name {
	case corev1.ResourceCPU, corev1.ResourceMemory, corev1.ResourceLimitsCPU, corev1.ResourceLimitsMemory, corev1.ResourceRequestsCPU, corev1.ResourceRequestsMemory:
		return true
	}
	return false
}

func quotaResource(name corev1.ResourceName) bool {
	switch name {
	case corev1.ResourceEphemeralStorage, corev1.ResourceRequestsEphemeralStorage, corev1.ResourceLimitsEphemeralStorage, corev1.ResourceRequestsStorage:
		return true
	}
	return computeQuota(name) || countable(name) || isHugePages(name) || strings.HasPrefix(string(name), corev1.ResourceRequestsHugePagesPrefix)
}

func knownScope(s corev1.ResourceQuotaScope) bool {
	switch s {
	case corev1.ResourceQuotaScopeTerminating, corev1.ResourceQuotaScopeNotTerminating, corev1.ResourceQuotaScopeBestEffort, corev1.ResourceQuotaScopeNotBestEffort,
		corev1.ResourceQuotaScopePriorityClass, corev1.ResourceQuotaScopeCrossNamespacePodAffinity, corev1.ResourceQuotaScopeVolumeAttributesClass:
		return true
	}
	return false
}

// scopedResources validates that a scope applies to the resources that a quota limits.
func scopedResources(path *field.Path, scope corev1.ResourceQuotaScope, shown any, hard corev1.ResourceList) (errs field.ErrorList) {
	for name := range hard {
		if !knownScope(scope) || strings.Contains(string(name), "/") || !quotaResource(name) {
			continue
		}
		valid := false
		switch scope {
		case corev1.ResourceQuotaScopeBestEffort:
			valid = name == corev1.ResourcePods
		case corev1.ResourceQuotaScopeVolumeAttributesClass:
			valid = name == corev1.ResourcePersistentVolumeClaims || name == corev1.ResourceRequestsStorage
		default:
			valid = name == corev1.ResourcePods || computeQuota(name)
		}
		if !valid {
			errs = append(errs, field.Invalid(path, shown, "unsupported scope applied to resource"))
		}
	}
	return errs
}

func conflictingScopes(path *field.Path, scopes []corev1.ResourceQuotaScope, shown any) (errs field.ErrorList) {
	for _, pair := range [][2]corev1.ResourceQuotaScope{
		{corev1.ResourceQuotaScopeBestEffort, corev1.ResourceQuotaScopeNotBestEffort}, {corev1.ResourceQuotaScopeTerminating, corev1.ResourceQuotaScopeNotTerminating},
	} {
		if slices.Contains(scopes, pair[0]) && slices.Contains(scopes, pair[1]) {
			errs = append(errs, field.Invalid(path, shown, "conflicting scopes"))
		}
	}
	return errs
}

func scopeSelector(path *field.Path, s *corev1.ScopeSelector, hard corev1.ResourceList) (errs field.ErrorList) {
	var scopes []corev1.ResourceQuotaScope
	for _, r := range s.MatchExpressions {
		scopes = append(scopes, r.ScopeName)
		if !knownScope(r.ScopeName) {
			errs = append(errs, field.Invalid(path.Child("scopeName"), r.ScopeName, "unsupported scope"))
		}
		errs = append(errs, scopedResources(path, r.ScopeName, s, hard)...)
		if classes := r.ScopeName == corev1.ResourceQuotaScopePriorityClass || r.ScopeName == corev1.ResourceQuotaScopeVolumeAttributesClass; !classes && knownScope(r.ScopeName) && r.Operator != corev1.ScopeSelectorOpExists {
			errs = append(errs, field.Invalid(path.Child("operator"), r.Operator,
				"must be 'Exists' when scope is any of ResourceQuotaScopeTerminating, ResourceQuotaScopeNotTerminating, ResourceQuotaScopeBestEffort, "+
					"ResourceQuotaScopeNotBestEffort or ResourceQuotaScopeCrossNamespacePodAffinity"))
		}
		switch r.Operator {
		case corev1.ScopeSelectorOpIn, corev1.ScopeSelectorOpNotIn:
			if len(r.Values) == 0 {
				errs = append(errs, field.Required(path.Child("values"), "must be at least one value when `operator` is 'In' or 'NotIn' for scope selector"))
			}
		case corev1.ScopeSelectorOpExists, corev1.ScopeSelectorOpDoesNotExist:
			if len(r.Values) != 0 {
				errs = append(errs, field.Invalid(path.Child("values"), r.Values, "must be no value when `operator` is 'Exist' or 'DoesNotExist' for scope selector"))
			}
		default:
			errs = append(errs, field.Invalid(path.Child("operator"), r.Operator, "not a valid selector operator"))
		}
	}
	return append(errs, conflictingScopes(path, scopes, s)...)
}

// LimitRange validates that the limits of each type are consistent.
func LimitRange(r, _ *corev1.LimitRange) (errs field.ErrorList) {
	types := map[corev1.LimitType]bool{}
	for i := range r.Spec.Limits {
		limit, path := &r.Spec.Limits[i], field.NewPath("spec", "limits").Index(i)
		errs = append(errs, limitType(path.Child("type"), string(limit.Type))...)
		if types[limit.Type] {
			errs = append(errs, field.Duplicate(path.Child("type"), limit.Type))
		}
		types[limit.Type] = true
		errs = append(errs, limitItem(path, limit)...)
	}
	return errs
}

func limitType(path *field.Path, name string) field.ErrorList {
	errs := qualifiedName(path, name)
	if len(errs) == 0 && !strings.Contains(name, "/") && name != "Pod" && name != "Container" && name != "PersistentVolumeClaim" {
		errs = append(errs, field.Invalid(path, name, "must be a standard limit type or fully qualified"))
	}
	return errs
}

func limitItem(path *field.Path, l *corev1.LimitRangeItem) (errs field.ErrorList) {
	lists := []struct {
		name string
		list corev1.ResourceList
	}{{"max", l.Max}, {"min", l.Min}, {"default", l.Default}, {"defaultRequest", l.DefaultRequest}, {"maxLimitRequestRatio", l.MaxLimitRequestRatio}}
	names := map[corev1.ResourceName]bool{}
	for _, kind := range lists {
		if l.Type == corev1.LimitTypePod && strings.HasPrefix(kind.name, "default") {
			if len(kind.list) > 0 {
				errs = append(errs, field.Forbidden(path.Child(kind.name), "may not be specified when `type` is 'Pod'"))
			}
			continue
		}
		for name := range kind.list {
			names[name] = true
			at := path.Child(kind.name).Key(string(name))
			if l.Type == corev1.LimitTypePod || l.Type == corev1.LimitTypeContainer {
				errs = append(errs, containerResource(at, name)...)
			} else {
				errs = append(errs, resourceName(at, name)...)
			}
		}
	}
	if l.Type == corev1.LimitTypePersistentVolumeClaim {
		_, min := l.Min[corev1.ResourceStorage]
		if _, max := l.Max[corev1.ResourceStorage]; !min && !max {
			errs = append(errs, field.Required(path.Child("limits"), "either minimum or maximum storage value is required, but neither was provided"))
		}
	}
	for name := range names {
		errs = append(errs, limitOrder(path, l, name)...)
	}
	return errs
}

// limitOrder validates min <= defaultRequest <= default <= max, for the values that are set.
func limitOrder(path *field.Path, l *corev1.LimitRangeItem, name corev1.ResourceName) (errs field.ErrorList) {
	min, hasMin := l.Min[name]
	max, hasMax := l.Max[name]
	limit, hasLimit := l.Default[name]
	request, hasRequest := l.DefaultRequest[name]
	ratio, hasRatio := l.MaxLimitRequestRatio[name]
	check := func(both bool, less, more resource.Quantity, list string, value resource.Quantity, format string, args ...any) {
		if both && less.Cmp(more) > 0 {
			errs = append(errs, field.Invalid(path.Child(list).Key(string(name)), value.String(), fmt.Sprintf(format, args...)))
		}
	}
	check(hasMin && hasMax, min, max, "min", min, "min value %s is greater than max value %s", min.String(), max.String())
	check(hasRequest && hasMin, min, request, "defaultRequest", request, "min value %s is greater than default request value %s", min.String(), request.String())
	check(hasRequest && hasMax, request, max, "defaultRequest", request, "default request value %s is greater than max value %s", request.String(), max.String())
	check(hasRequest && hasLimit, request, limit, "defaultRequest", request, "default request value %s is greater than default limit value %s", request.String(), limit.String())
	check(hasLimit && hasMin, min, limit, "default", min, "min value %s is greater than default value %s", min.String(), limit.String())
	check(hasLimit && hasMax, limit, max, "default", max, "default value %s is greater than max value %s", limit.String(), max.String())
	at := path.Child("maxLimitRequestRatio").Key(string(name))
	if hasRatio && ratio.Cmp(resource.MustParse("1")) < 0 {
		errs = append(errs, field.Invalid(at, ratio.String(), fmt.Sprintf("ratio %s is less than 1", ratio.String())))
	}
	if hasRatio && hasMin && hasMax && !min.IsZero() {
		if most := max.AsApproximateFloat64() / min.AsApproximateFloat64(); ratio.AsApproximateFloat64() > most {
			errs = append(errs, field.Invalid(at, ratio.String(), fmt.Sprintf("ratio %s is greater than max/min = %f", ratio.String(), most)))
		}
	}
	if !overcommittable(name) && hasLimit && hasRequest && limit.Cmp(request) != 0 {
		errs = append(errs, field.Invalid(path.Child("defaultRequest").Key(string(name)), request.String(),
			fmt.Sprintf("default value %s must equal to defaultRequest value %s in %s", limit.String(), request.String(), name)))
	}
	return errs
}
