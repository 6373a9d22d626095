package validation

import (
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	apivalidation "k8s.io/apimachinery/pkg/api/validation"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/apimachinery/pkg/util/validation/field"
	resourcehelper "k8s.io/component-helpers/resource"
)

// amounts checks the quantities of a resource list.
func amounts(path *field.Path, list corev1.ResourceList) (errs field.ErrorList) {
	for name, quantity := range list {
		errs = append(errs, amount(path.Child(string(name)), name, quantity)...)
	}
	return errs
}

func amount(path *field.Path, name corev1.ResourceName, quantity resource.Quantity) (errs field.ErrorList) {
	if quantity.Sign() < 0 {
		errs = append(errs, field.Invalid(path, quantity.String(), apivalidation.IsNegativeErrorMsg))
	}
	if countable(name) && quantity.MilliValue()%1000 != 0 {
		errs = append(errs, field.Invalid(path, quantity, "must be an integer"))
	}
	return errs
}

// countable reports whether a resource must be an integer: object counts and extended resources.
func countable(name corev1.ResourceName) bool {
	switch name {
	case corev1.ResourcePods, corev1.ResourceQuotas, corev1.ResourceServices, corev1.ResourceReplicationControllers, corev1.ResourceSecrets,
		corev1.ResourceConfigMaps, corev1.ResourcePersistentVolumeClaims, corev1.ResourceServicesNodePorts, corev1.ResourceServicesLoadBalancers:
		return true
	}
	return extended(name)
}

// native reports whether a resource is defined by Kubernetes. Extended resources are defined by
// others, and have their domain as a prefix.
func native(name corev1.ResourceName) bool {
	return !strings.Contains(string(name), "/") || strings.Contains(string(name), corev1.ResourceDefaultNamespacePrefix)
}

func extended(name corev1.ResourceName) bool {
	return !native(name) && !strings.HasPrefix(string(name), corev1.DefaultResourceRequestsPrefix) &&
		len(validation.IsQualifiedName(corev1.DefaultResourceRequestsPrefix+string(name))) == 0
}

// resources validates requests and limits. valid validates the resource names, because containers
// support more resources than the pod level does.
func resources(path *field.Path, r *corev1.ResourceRequirements, valid func(*field.Path, corev1.ResourceName) field.ErrorList, claims []corev1.PodResourceClaim) (errs field.ErrorList) {
	limits, requests := path.Child("limits"), path.Child("requests")
	hugePages, others := false, false
	check := func(at *field.Path, name corev1.ResourceName, quantity resource.Quantity) {
		errs = append(errs, valid(at, name)...)
		errs = append(errs, amount(at, name, quantity)...)
		if size, ok := strings.CutPrefix(string(name), corev1.ResourceHugePagesPrefix); ok {
			hugePages = true
			if page, err := resource.ParseQuantity(size); err != nil || page.Value() <= 0 || quantity.Value()%page.Value() != 0 {
				errs = append(errs, field.Invalid(at, quantity.String(), fmt.Sprintf("%s is not positive integer multiple of %s", quantity.String(), name)))
			}
		}
		others = others || name == corev1.ResourceCPU || name == corev1.ResourceMemory
	}
	for name, limit := range r.Limits {
		check(limits.Key(string(name)), name, limit)
	}
	for name, request := range r.Requests {
		check(requests.Key(string(name)), name, request)
		switch limit, ok := r.Limits[name]; {
		case !ok && !overcommittable(name):
			errs = append(errs, field.Required(limits, "Limit must be set for non overcommitable resources"))
		case ok && !overcommittable(name) && request.Cmp(limit) != 0:
			errs = append(errs, field.Invalid(requests, request.String(), fmt.Sprintf("must be equal to %s limit of %s", name, limit.String())))
		case ok && request.Cmp(limit) > 0:
			errs = append(errs, field.Invalid(requests, request.String(), fmt.Sprintf("must be less than or equal to %s limit of %s", name, limit.String())))
		}
	}
	if hugePages && !others {
		errs = append(errs, field.Forbidden(path, "HugePages require cpu or memory"))
	}
	return append(errs, claimedResources(path.Child("claims"), r.Claims, claims)...)
}

// overcommittable reports whether a resource's request may be below its limit, because a container
// can temporarily run with less.
func overcommittable(name corev1.ResourceName) bool { return native(name) && !isHugePages(name) }

func isHugePages(name corev1.ResourceName) bool {
	return strings.HasPrefix(string(name), corev1.ResourceHugePagesPrefix)
}

func containerResource(path *field.Path, name corev1.ResourceName) field.ErrorList {
	errs := resourceName(path, name)
	switch {
	case !strings.Contains(string(name), "/"):
		if name != corev1.ResourceCPU && name != corev1.ResourceMemory && name != corev1.ResourceEphemeralStorage && !isHugePages(name) {
			errs = append(errs, field.Invalid(path, name, "must be a standard resource for containers"))
		}
	case !native(name) && !extended(name):
		errs = append(errs, field.Invalid(path, name, "doesn't follow extended resource name standard"))
	}
	return errs
}

func podResource(path *field.Path, name corev1.ResourceName) field.ErrorList {
	if errs := resourceName(path, name); len(errs) > 0 {
		return errs
	}
	if !resourcehelper.IsSupportedPodLevelResource(name) {
		return field.ErrorList{field.NotSupported(path, name, []corev1.ResourceName{corev1.ResourceCPU, corev1.ResourceHugePagesPrefix, corev1.ResourceMemory})}
	}
	return nil
}

func resourceName(path *field.Path, name corev1.ResourceName) field.ErrorList {
	if errs := invalid(path, name, validation.IsQualifiedName(string(name))); len(errs) > 0 {
		return errs
	}
	if strings.Contains(string(name), "/") || isHugePages(name) || strings.HasPrefix(string(name), corev1.ResourceRequestsHugePagesPrefix) {
		return nil
	}
	switch name {
	case corev1.ResourceCPU, corev1.ResourceMemory, corev1.ResourceEphemeralStorage, corev1.ResourceStorage, corev1.ResourceRequestsStorage,
		corev1.ResourceRequestsCPU, corev1.ResourceRequestsMemory, corev1.ResourceRequestsEphemeralStorage,
		corev1.ResourceLimitsCPU, corev1.ResourceLimitsMemory, corev1.ResourceLimitsEphemeralStorage:
		return nil
	}
	if countable(name) {
		return nil
	}
	return field.ErrorList{field.Invalid(path, name, "must be a standard resource type or fully qualified")}
}

// claimedResources validates that a container uses only its pod's resource claims, and each only
// once.
func claimedResources(path *field.Path, uses []corev1.ResourceClaim, claims []corev1.PodResourceClaim) (errs field.ErrorList) {
	var known []string
	for _, c := range claims {
		known = append(known, c.Name)
	}
	slices.Sort(known)
	whole, parts := map[string]bool{}, map[string]map[string]bool{}
	for i, use := range uses {
		at := path.Index(i)
		if use.Name == "" {
			errs = append(errs, field.Required(at, ""))
			continue
		}
		switch {
		case whole[use.Name] || use.Request == "" && len(parts[use.Name]) > 0:
			errs = append(errs, field.Duplicate(at, use.Name))
		case parts[use.Name][use.Request]:
			errs = append(errs, field.Duplicate(at, use.Name+"/"+use.Request))
		case use.Request == "":
			whole[use.Name] = true
		default:
			errs = append(errs, dnsLabel(at.Child("request"), use.Request)...)
			if parts[use.Name] == nil {
				parts[use.Name] = map[string]bool{}
			}
			parts[use.Name][use.Request] = true
		}
		if !slices.Contains(known, use.Name) {
			missing := field.NotFound(at, use.Name)
			missing.Detail = "must be one of the names in pod.spec.resourceClaims"
			if len(known) == 0 {
				missing.Detail += " which is empty"
			} else {
				missing.Detail += ": " + strings.Join(known, ", ")
			}
			errs = append(errs, missing)
		}
	}
	return errs
}

// podResources validates the pod-level resources against those of the containers.
func podResources(path *field.Path, spec *corev1.PodSpec) field.ErrorList {
	r := spec.Resources
	if r == nil {
		return nil
	}
	errs := resources(path, r, podResource, spec.ResourceClaims)
	if r.Claims != nil {
		errs = append(errs, field.Forbidden(path.Child("claims"), "claims may not be set for Resources at pod-level"))
	}
	pod := &corev1.Pod{Spec: *spec}
	for name, sum := range resourcehelper.AggregateContainerRequests(pod, resourcehelper.PodResourcesOptions{}) {
		if request, ok := r.Requests[name]; ok && sum.Cmp(request) > 0 {
			errs = append(errs, field.Invalid(path.Child("requests").Key(string(name)), request.String(),
				fmt.Sprintf("must be greater than or equal to aggregate container requests of %s", sum.String())))
		}
	}
	for name, sum := range resourcehelper.AggregateContainerLimits(pod, resourcehelper.PodResourcesOptions{}) {
		if limit, ok := r.Limits[name]; ok && isHugePages(name) && sum.Cmp(limit) > 0 {
			errs = append(errs, field.Invalid(path.Child("limits").Key(string(name)), limit.String(),
				fmt.Sprintf("must be greater than or equal to aggregate container limits of %s", sum.String())))
		}
	}
	for i, c := range spec.Containers {
		for name, limit := range c.Resources.Limits {
			if most, ok := r.Limits[name]; ok && limit.Cmp(most) > 0 {
				errs = append(errs, field.Invalid(path.Child("containers").Index(i).Key(string(name)).Child("limits"), limit.String(),
					fmt.Sprintf("must be less than or equal to pod limits of %s", most.String())))
			}
		}
	}
	return errs
}
