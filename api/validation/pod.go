package validation

import (
	"encoding/json"
	"fmt"
	"iter"
	"maps"
	"math"
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"
	apivalidation "k8s.io/apimachinery/pkg/api/validation"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	metavalidation "k8s.io/apimachinery/pkg/apis/meta/v1/validation"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/xebec-io/xebec/api/semantic"
)

// Pod validates a pod. Most of an existing pod's spec is immutable.
func Pod(pod, old *corev1.Pod) field.ErrorList {
	if old != nil && maps.Equal(pod.Annotations, old.Annotations) && semantic.Equal(&pod.Spec, &old.Spec) {
		return nil // only these are validated, and they are unchanged
	}
	errs, path := podCommon(pod), field.NewPath("spec")
	if old != nil {
		return append(errs, podUpdate(pod, old)...)
	}
	if len(pod.Spec.EphemeralContainers) > 0 {
		errs = append(errs, field.Forbidden(path.Child("ephemeralContainers"), "cannot be set on create"))
	}
	if pod.Spec.NodeName != "" && len(pod.Spec.SchedulingGates) > 0 {
		errs = append(errs, field.Forbidden(path.Child("nodeName"), "cannot be set until all schedulingGates have been cleared"))
	}
	return errs
}

// podCommon validates a pod without regard to its previous state.
func podCommon(pod *corev1.Pod) field.ErrorList {
	spec, path := &pod.Spec, field.NewPath("spec")
	errs := podAnnotations(field.NewPath("metadata", "annotations"), pod.Annotations, spec)
	errs = append(errs, podSpec(path, spec, &pod.ObjectMeta)...)

	// These rules do not apply to templates, because existing templates may predate them.
	if spec.ServiceAccountName == "" {
		for i, v := range spec.Volumes {
			for j, source := range projections(&v) {
				if source.ServiceAccountToken != nil {
					errs = append(errs, field.Forbidden(path.Child("volumes").Index(i).Child("projected", "sources").Index(j).Child("serviceAccountToken"),
						"must not be specified when serviceAccountName is not set"))
				}
			}
		}
	}
	if spec.TerminationGracePeriodSeconds != nil {
		errs = append(errs, nonNegative(path.Child("terminationGracePeriodSeconds"), *spec.TerminationGracePeriodSeconds)...)
	}
	for at, c := range containers(path, spec) {
		if strings.TrimSpace(c.Image) != c.Image {
			errs = append(errs, field.Invalid(at.Child("image"), c.Image, "must not have leading or trailing whitespace"))
		}
	}
	return errs
}

// podTemplate checks the template of a workload.
func podTemplate(path *field.Path, template *corev1.PodTemplateSpec) field.ErrorList {
	errs := metavalidation.ValidateLabels(template.Labels, path.Child("labels"))
	errs = append(errs, apivalidation.ValidateAnnotations(template.Annotations, path.Child("annotations"))...)
	errs = append(errs, podAnnotations(path.Child("annotations"), template.Annotations, &template.Spec)...)
	errs = append(errs, podSpec(path.Child("spec"), &template.Spec, nil)...)
	if len(template.Spec.EphemeralContainers) > 0 {
		errs = append(errs, field.Forbidden(path.Child("spec", "ephemeralContainers"), "ephemeral containers not allowed in pod template"))
	}
	return errs
}

// containers yields the init, regular and ephemeral containers of a pod, with their paths.
func containers(path *field.Path, spec *corev1.PodSpec) iter.Seq2[*field.Path, *corev1.Container] {
	return func(yield func(*field.Path, *corev1.Container) bool) {
		for i := range spec.InitContainers {
			if !yield(path.Child("initContainers").Index(i), &spec.InitContainers[i]) {
				return
			}
		}
		for i := range spec.Containers {
			if !yield(path.Child("containers").Index(i), &spec.Containers[i]) {
				return
			}
		}
		for i := range spec.EphemeralContainers {
			if !yield(path.Child("ephemeralContainers").Index(i), (*corev1.Container)(&spec.EphemeralContainers[i].EphemeralContainerCommon)) {
				return
			}
		}
	}
}

// podAnnotations validates the few annotations that Kubernetes interprets.
func podAnnotations(path *field.Path, annotations map[string]string, spec *corev1.PodSpec) (errs field.ErrorList) {
	if value, ok := annotations[corev1.MirrorPodAnnotationKey]; ok && spec.NodeName == "" {
		errs = append(errs, field.Invalid(path.Key(corev1.MirrorPodAnnotationKey), value, "must set spec.nodeName if mirror pod annotation is set"))
	}
	if value := annotations[corev1.TolerationsAnnotationKey]; value != "" {
		var list []corev1.Toleration
		if err := json.Unmarshal([]byte(value), &list); err != nil {
			errs = append(errs, field.Invalid(path, corev1.TolerationsAnnotationKey, err.Error()))
		} else {
			errs = append(errs, tolerations(path.Child(corev1.TolerationsAnnotationKey), list)...)
		}
	}
	if value, ok := annotations[corev1.PodDeletionCost]; ok {
		if cost, err := strconv.ParseInt(value, 10, 32); err != nil || strconv.FormatInt(cost, 10) != value {
			errs = append(errs, field.Invalid(path.Key(corev1.PodDeletionCost), value, "must be a 32bit integer"))
		}
	}
	return errs
}

// podSpec validates a pod spec. meta is nil for a template, whose pods have no name yet.
func podSpec(path *field.Path, spec *corev1.PodSpec, meta *metav1.ObjectMeta) (errs field.ErrorList) {
	if spec.TerminationGracePeriodSeconds == nil {
		errs = append(errs, field.Required(path.Child("terminationGracePeriodSeconds"), ""))
	}
	known, e := volumes(path.Child("volumes"), spec.Volumes, meta)
	errs = append(errs, e...)
	errs = append(errs, resourceClaims(path.Child("resourceClaims"), spec.ResourceClaims)...)
	errs = append(errs, podContainers(path, spec, known)...)
	errs = append(errs, podResources(path.Child("resources"), spec)...)
	errs = append(errs, podScheduling(path, spec)...)
	errs = append(errs, podNetwork(path, spec, meta == nil)...)
	errs = append(errs, podSecurity(path, spec)...)

	errs = append(errs, oneOf(path.Child("restartPolicy"), spec.RestartPolicy,
		corev1.RestartPolicyAlways, corev1.RestartPolicyOnFailure, corev1.RestartPolicyNever)...)
	for i, gate := range spec.ReadinessGates {
		errs = append(errs, qualifiedName(path.Child("readinessGates").Index(i).Child("conditionType"), string(gate.ConditionType))...)
	}
	if name := spec.ServiceAccountName; name != "" {
		errs = append(errs, dnsSubdomain(path.Child("serviceAccountName"), name)...)
	}
	if n := spec.ActiveDeadlineSeconds; n != nil && (*n < 1 || *n > math.MaxInt32) {
		errs = append(errs, field.Invalid(path.Child("activeDeadlineSeconds"), *n, validation.InclusiveRangeError(1, math.MaxInt32)))
	}
	if spec.RuntimeClassName != nil {
		errs = append(errs, dnsSubdomain(path.Child("runtimeClassName"), *spec.RuntimeClassName)...)
	}
	if spec.Overhead != nil {
		errs = append(errs, resources(path.Child("overhead"), &corev1.ResourceRequirements{Limits: spec.Overhead}, containerResource, nil)...)
	}
	return errs
}

// podScheduling validates the fields that affect scheduling.
func podScheduling(path *field.Path, spec *corev1.PodSpec) field.ErrorList {
	errs := metavalidation.ValidateLabels(spec.NodeSelector, path.Child("nodeSelector"))
	errs = append(errs, affinity(path.Child("affinity"), spec.Affinity)...)
	errs = append(errs, tolerations(path.Child("tolerations"), spec.Tolerations)...)
	errs = append(errs, topologySpread(path.Child("topologySpreadConstraints"), spec.TopologySpreadConstraints)...)
	if spec.NodeName != "" {
		errs = append(errs, nodeName(path.Child("nodeName"), spec.NodeName)...)
	}
	if spec.PriorityClassName != "" {
		errs = append(errs, dnsSubdomain(path.Child("priorityClassName"), spec.PriorityClassName)...)
	}
	if p := spec.PreemptionPolicy; p != nil {
		errs = append(errs, oneOf(path.Child("preemptionPolicy"), *p, corev1.PreemptLowerPriority, corev1.PreemptNever)...)
	}
	seen := map[string]bool{}
	for i, gate := range spec.SchedulingGates {
		at := path.Child("schedulingGates").Index(i)
		errs = append(errs, qualifiedName(at, gate.Name)...)
		if seen[gate.Name] {
			errs = append(errs, field.Duplicate(at, gate.Name))
		}
		seen[gate.Name] = true
	}
	return errs
}

// The C library's limits for /etc/resolv.conf.
const (
	maxNameservers = 3
	maxSearches    = 32
	maxSearchChars = 2048
)

// podNetwork validates host names, addresses and hostNetwork.
func podNetwork(path *field.Path, spec *corev1.PodSpec, template bool) (errs field.ErrorList) {
	if spec.HostNetwork {
		for i, c := range spec.Containers {
			for j, p := range c.Ports {
				// A template may omit the host port, which is defaulted in its pods.
				if p.HostPort != p.ContainerPort && (p.HostPort != 0 || !template) {
					errs = append(errs, field.Invalid(path.Child("containers").Index(i).Child("ports").Index(j).Child("hostPort"), p.HostPort,
						"must match `containerPort` when `hostNetwork` is true"))
				}
			}
		}
	}
	if spec.Hostname != "" {
		errs = append(errs, dnsLabel(path.Child("hostname"), spec.Hostname)...)
	}
	if spec.Subdomain != "" {
		errs = append(errs, dnsLabel(path.Child("subdomain"), spec.Subdomain)...)
	}
	if name := spec.HostnameOverride; name != nil {
		at := path.Child("hostnameOverride")
		if spec.SetHostnameAsFQDN != nil && *spec.SetHostnameAsFQDN {
			errs = append(errs, field.Forbidden(at, "may not be specified when setHostnameAsFQDN is true"))
		}
		if spec.HostNetwork {
			errs = append(errs, field.Forbidden(at, "may not be specified when hostNetwork is true"))
		}
		if len(*name) > 64 {
			errs = append(errs, field.TooLong(at, "", 64))
		}
		errs = append(errs, dnsSubdomain(at, *name)...)
	}
	for i, alias := range spec.HostAliases {
		at := path.Child("hostAliases").Index(i)
		errs = append(errs, ip(at.Child("ip"), alias.IP, nil)...)
		for j, name := range alias.Hostnames {
			errs = append(errs, dnsSubdomain(at.Child("hostnames").Index(j), name)...)
		}
	}
	errs = append(errs, oneOf(path.Child("dnsPolicy"), spec.DNSPolicy,
		corev1.DNSClusterFirstWithHostNet, corev1.DNSClusterFirst, corev1.DNSDefault, corev1.DNSNone)...)
	return append(errs, dnsConfig(path.Child("dnsConfig"), spec.DNSConfig, spec.DNSPolicy)...)
}

func dnsConfig(path *field.Path, c *corev1.PodDNSConfig, policy corev1.DNSPolicy) (errs field.ErrorList) {
	if policy == corev1.DNSNone {
		if c == nil {
			return field.ErrorList{field.Required(path, "must provide `dnsConfig` when `dnsPolicy` is None")}
		}
		if len(c.Nameservers) == 0 {
			return field.ErrorList{field.Required(path.Child("nameservers"), "must provide at least one DNS nameserver when `dnsPolicy` is None")}
		}
	}
	if c == nil {
		return nil
	}
	servers, searches := path.Child("nameservers"), path.Child("searches")
	if len(c.Nameservers) > maxNameservers {
		errs = append(errs, field.Invalid(servers, c.Nameservers, fmt.Sprintf("must not have more than %v nameservers", maxNameservers)))
	}
	for i, address := range c.Nameservers {
		errs = append(errs, ip(servers.Index(i), address, nil)...)
	}
	if len(c.Searches) > maxSearches {
		errs = append(errs, field.Invalid(searches, c.Searches, fmt.Sprintf("must not have more than %v search paths", maxSearches)))
	}
	if len(strings.Join(c.Searches, " ")) > maxSearchChars {
		errs = append(errs, field.Invalid(searches, c.Searches, fmt.Sprintf("must not have more than %v characters (including spaces) in the search list", maxSearchChars)))
	}
	for i, search := range c.Searches {
		if search != "." {
			search = strings.TrimSuffix(search, ".")
			errs = append(errs, invalid(searches.Index(i), search, validation.IsDNS1123SubdomainWithUnderscore(search))...)
		}
	}
	for i, option := range c.Options {
		if option.Name == "" {
			errs = append(errs, field.Required(path.Child("options").Index(i), "must not be empty"))
		}
	}
	return errs
}

func resourceClaims(path *field.Path, claims []corev1.PodResourceClaim) (errs field.ErrorList) {
	seen := map[string]bool{}
	for i, claim := range claims {
		at := path.Index(i)
		switch {
		case claim.Name == "":
			errs = append(errs, field.Required(at.Child("name"), ""))
		case seen[claim.Name]:
			errs = append(errs, field.Duplicate(at.Child("name"), claim.Name))
		default:
			errs = append(errs, dnsLabel(at.Child("name"), claim.Name)...)
		}
		seen[claim.Name] = true
		name, template := claim.ResourceClaimName, claim.ResourceClaimTemplateName
		switch {
		case name != nil && template != nil:
			errs = append(errs, field.Invalid(at, claim, "at most one of `resourceClaimName` or `resourceClaimTemplateName` may be specified"))
		case name == nil && template == nil:
			errs = append(errs, field.Invalid(at, claim, "must specify one of: `resourceClaimName`, `resourceClaimTemplateName`"))
		}
		if name != nil {
			errs = append(errs, dnsSubdomain(at.Child("resourceClaimName"), *name)...)
		}
		if template != nil {
			errs = append(errs, dnsSubdomain(at.Child("resourceClaimTemplateName"), *template)...)
		}
	}
	return errs
}
