package validation

import (
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/validation/field"
)

// podDevices validates that the device information in a pod's status refers to devices that the pod
// requests.
func podDevices(path *field.Path, pod *corev1.Pod) field.ErrorList {
	var f errorList
	s := &pod.Status
	if len(s.ResourceClaimStatuses) > 0 {
		f.generatedClaims(path.Child("resourceClaimStatuses"), pod)
	}
	if s.ExtendedResourceClaimStatus != nil {
		f.extendedClaim(path.Child("extendedResourceClaimStatus"), pod)
	}
	health := func(name string, list []corev1.ContainerStatus) {
		for i := range list {
			if len(list[i].AllocatedResourcesStatus) > 0 {
				f.deviceHealth(path.Child(name).Index(i).Child("allocatedResourcesStatus"), &list[i], pod)
			}
		}
	}
	health("containerStatuses", s.ContainerStatuses)
	health("initContainerStatuses", s.InitContainerStatuses)
	return f.errs
}

func (f *errorList) generatedClaims(path *field.Path, pod *corev1.Pod) {
	asked, seen := map[string]bool{}, map[string]bool{}
	for _, c := range pod.Spec.ResourceClaims {
		asked[c.Name] = true
	}
	for at, c := range each(path, pod.Status.ResourceClaimStatuses) {
		f.invalidIf(!asked[c.Name], at.Child("name"), c.Name, "must match the name of an entry in `spec.resourceClaims`")
		if seen[c.Name] {
			f.add(field.Duplicate(at.Child("name"), c.Name))
		}
		if seen[c.Name] = true; c.ResourceClaimName != nil {
			f.add(dnsSubdomain(at.Child("resourceClaimName"), *c.ResourceClaimName)...)
		}
	}
}

func (f *errorList) extendedClaim(path *field.Path, pod *corev1.Pod) {
	claim, mappings := pod.Status.ExtendedResourceClaimStatus, path.Child("requestMappings")
	if at := path.Child("resourceClaimName"); !f.requiredIf(claim.ResourceClaimName == "", at, "") {
		f.add(dnsSubdomain(at, claim.ResourceClaimName)...)
	}
	f.requiredIf(len(claim.RequestMappings) == 0, mappings, "at least one request mapping is required")
	f.add(duplicates(mappings, claim.RequestMappings, itself)...)
	for at, m := range each(mappings, claim.RequestMappings) {
		f.add(dnsLabel(path.Child("requestName"), m.RequestName)...)
		needs := resourcesOf(pod, m.ContainerName)
		if f.invalidIf(needs == nil, at.Child("containerName"), m.ContainerName,
			"must match the name of an entry in spec.initContainers.name or spec.containers.name") {
			continue
		}
		_, asked := needs.Requests[corev1.ResourceName(m.ResourceName)]
		f.invalidIf(!asked, at.Child("resourceName"), m.ResourceName,
			"must match the extended resource name of an entry in spec.initContainers.resources.requests or spec.containers.resources.requests")
	}
}

// resourcesOf returns the resource requirements of the named container, or nil.
func resourcesOf(pod *corev1.Pod, name string) *corev1.ResourceRequirements {
	for _, list := range [][]corev1.Container{pod.Spec.Containers, pod.Spec.InitContainers} {
		for i := range list {
			if list[i].Name == name {
				return &list[i].Resources
			}
		}
	}
	return nil
}

func (f *errorList) deviceHealth(path *field.Path, c *corev1.ContainerStatus, pod *corev1.Pod) {
	needs, extended := resourcesOf(pod, c.Name), pod.Status.ExtendedResourceClaimStatus
	for at, r := range each(path, c.AllocatedResourcesStatus) {
		reference, claimed := strings.CutPrefix(string(r.Name), "claim:")
		switch claim, request, _ := strings.Cut(reference, "/"); {
		case needs == nil:
		case !claimed:
			_, asked := needs.Requests[r.Name]
			f.invalidIf(!asked, at.Child("name"), r.Name, "must match one of the container's resource requests")
		case extended == nil || extended.ResourceClaimName != claim:
			f.invalidIf(!slices.Contains(needs.Claims, corev1.ResourceClaim{Name: claim, Request: request}), at.Child("name"), r.Name,
				"must match one of the container's resource claims as 'claim:<claimName>/<requestName>' "+
					"when container.resources.claims[*].request is set or 'claim:<claimName>' when it is empty")
		}
		f.add(duplicates(at.Child("resources"), r.Resources, func(d corev1.ResourceHealth) corev1.ResourceID { return d.ResourceID })...)
		for at, device := range each(at.Child("resources"), r.Resources) {
			f.add(supportedValue(at.Child("health"), device.Health, "Healthy", "Unhealthy", "Unknown")...)
			if text := device.Message; text != nil {
				f.requiredIf(*text == "", at.Child("message"), "must be non-empty if specified")
				f.tooLong(at.Child("message"), len(*text), corev1.ResourceHealthMessageMaxLength)
			}
		}
	}
}
