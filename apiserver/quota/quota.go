// Package quota computes the ResourceQuota usage of objects. It does no I/O.
//
// The API server itself maintains a quota's status.used: package write commits an object and the
// new usage in one transaction, so concurrent creates on several masters cannot exceed a limit.
package quota

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	resourcev1 "k8s.io/api/resource/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/apimachinery/pkg/runtime/schema"
	resourcehelper "k8s.io/component-helpers/resource"
	volumes "k8s.io/component-helpers/storage/volume"

	"github.com/xebec-io/xebec/apiserver/registry"
	"github.com/xebec-io/xebec/internal/kube/storageclass"
)

// Usage returns an object's usage under every resource name that a quota can limit. obj may be nil.
func Usage(kind schema.GroupResource, obj registry.Object) corev1.ResourceList {
	used := corev1.ResourceList{}
	if obj == nil {
		return used
	}
	one := resource.MustParse("1")
	used[corev1.ResourceName("count/"+kind.String())] = one
	switch o := obj.(type) {
	case *corev1.Pod:
		addPod(used, o)
	case *corev1.PersistentVolumeClaim:
		addClaim(used, o)
	case *resourcev1.ResourceClaim:
		addDevices(used, o)
	case *corev1.Service:
		used[corev1.ResourceServices] = one
		addService(used, o)
	case *corev1.ReplicationController, *corev1.ResourceQuota, *corev1.Secret, *corev1.ConfigMap:
		used[corev1.ResourceName(kind.Resource)] = one
	}
	return used
}

// addPod adds a pod's requests and limits, unless the pod has terminated.
func addPod(used corev1.ResourceList, pod *corev1.Pod) {
	if pod.Status.Phase == corev1.PodFailed || pod.Status.Phase == corev1.PodSucceeded {
		return
	}
	used[corev1.ResourcePods] = resource.MustParse("1")
	for name, amount := range resourcehelper.PodRequests(pod, resourcehelper.PodResourcesOptions{}) {
		used["requests."+name] = amount
		switch {
		case name == corev1.ResourceCPU, name == corev1.ResourceMemory, name == corev1.ResourceEphemeralStorage, strings.HasPrefix(string(name), corev1.ResourceHugePagesPrefix):
			used[name] = amount
		}
	}
	for name, amount := range resourcehelper.PodLimits(pod, resourcehelper.PodResourcesOptions{}) {
		used["limits."+name] = amount
	}
}

func addClaim(used corev1.ResourceList, claim *corev1.PersistentVolumeClaim) {
	one := resource.MustParse("1")
	used[corev1.ResourcePersistentVolumeClaims] = one
	class := volumes.GetPersistentVolumeClaimClass(claim)
	ofClass := func(name corev1.ResourceName) corev1.ResourceName {
		return corev1.ResourceName(class + ".storageclass.storage.k8s.io/" + string(name))
	}
	if class != "" {
		used[ofClass(corev1.ResourcePersistentVolumeClaims)] = one
	}
	if size, ok := claim.Spec.Resources.Requests[corev1.ResourceStorage]; ok {
		// A request that was lowered after a failed expansion does not free what may be in use.
		if allocated := claim.Status.AllocatedResources.Storage(); allocated.Cmp(size) > 0 {
			size = *allocated
		}
		size = size.DeepCopy()
		size.RoundUp(0) // to whole bytes
		used[corev1.ResourceRequestsStorage] = size
		if class != "" {
			used[ofClass(corev1.ResourceRequestsStorage)] = size
		}
	}
}

// addDevices adds the maximum number of devices that a claim can be allocated, by device class.
func addDevices(used corev1.ResourceList, claim *resourcev1.ResourceClaim) {
	for _, request := range claim.Spec.Devices.Requests {
		most := map[string]int64{}
		choice := func(class string, mode resourcev1.DeviceAllocationMode, count int64) {
			if mode == resourcev1.DeviceAllocationModeAll {
				count = resourcev1.AllocationResultsMaxSize
			}
			most[class] = max(most[class], count)
		}
		if r := request.Exactly; r != nil {
			choice(r.DeviceClassName, r.AllocationMode, r.Count)
		}
		for _, r := range request.FirstAvailable {
			choice(r.DeviceClassName, r.AllocationMode, r.Count)
		}
		for class, count := range most {
			name, sum := corev1.ResourceName(class+corev1.ResourceClaimsPerClass), resource.NewQuantity(count, resource.DecimalSI)
			sum.Add(used[name])
			used[name] = *sum
		}
	}
}

func addService(used corev1.ResourceList, svc *corev1.Service) {
	ports := int64(0)
	switch svc.Spec.Type {
	case corev1.ServiceTypeNodePort:
		ports = int64(len(svc.Spec.Ports))
	case corev1.ServiceTypeLoadBalancer:
		used[corev1.ResourceServicesLoadBalancers] = resource.MustParse("1")
		if svc.Spec.AllocateLoadBalancerNodePorts == nil || *svc.Spec.AllocateLoadBalancerNodePorts {
			ports = int64(len(svc.Spec.Ports))
		}
	}
	if ports > 0 {
		used[corev1.ResourceServicesNodePorts] = *resource.NewQuantity(ports, resource.DecimalSI)
	}
}

// covers reports whether a quota's scopes match an object. A quota with scopes matches only pods
// and claims.
func covers(q *corev1.ResourceQuota, obj registry.Object) bool {
	var wanted []corev1.ScopedResourceSelectorRequirement
	for _, scope := range q.Spec.Scopes {
		wanted = append(wanted, corev1.ScopedResourceSelectorRequirement{ScopeName: scope, Operator: corev1.ScopeSelectorOpExists})
	}
	if q.Spec.ScopeSelector != nil {
		wanted = append(wanted, q.Spec.ScopeSelector.MatchExpressions...)
	}
	return !slices.ContainsFunc(wanted, func(r corev1.ScopedResourceSelectorRequirement) bool {
		switch o := obj.(type) {
		case *corev1.Pod:
			return !inScope(o, &r)
		case *corev1.PersistentVolumeClaim:
			return !claimInScope(o, &r)
		}
		return true
	})
}

// claimInScope matches a claim by any of its VolumeAttributesClasses. It has several while it changes
// from one to another.
func claimInScope(claim *corev1.PersistentVolumeClaim, r *corev1.ScopedResourceSelectorRequirement) bool {
	if r.ScopeName != corev1.ResourceQuotaScopeVolumeAttributesClass {
		return false
	}
	classes := storageclass.AttributesClassesOf(claim)
	if len(classes) == 0 {
		return selects(r, "")
	}
	return slices.ContainsFunc(classes, func(class string) bool { return selects(r, class) })
}

// selects reports whether a requirement matches the name of a class, which is empty for none.
func selects(r *corev1.ScopedResourceSelectorRequirement, class string) bool {
	switch r.Operator {
	case corev1.ScopeSelectorOpIn:
		return slices.Contains(r.Values, class)
	case corev1.ScopeSelectorOpNotIn:
		return !slices.Contains(r.Values, class)
	case corev1.ScopeSelectorOpDoesNotExist:
		return class == ""
	}
	return class != ""
}

func inScope(pod *corev1.Pod, r *corev1.ScopedResourceSelectorRequirement) bool {
	spec := &pod.Spec
	switch r.ScopeName {
	case corev1.ResourceQuotaScopeTerminating:
		return spec.ActiveDeadlineSeconds != nil && *spec.ActiveDeadlineSeconds >= 0
	case corev1.ResourceQuotaScopeNotTerminating:
		return spec.ActiveDeadlineSeconds == nil
	case corev1.ResourceQuotaScopeBestEffort:
		return bestEffort(pod)
	case corev1.ResourceQuotaScopeNotBestEffort:
		return !bestEffort(pod)
	case corev1.ResourceQuotaScopePriorityClass:
		return selects(r, spec.PriorityClassName)
	case corev1.ResourceQuotaScopeCrossNamespacePodAffinity:
		return crossesNamespaces(spec.Affinity)
	}
	return false
}

// bestEffort reports whether a pod has no CPU or memory requests or limits.
func bestEffort(pod *corev1.Pod) bool {
	for _, list := range []corev1.ResourceList{
		resourcehelper.PodRequests(pod, resourcehelper.PodResourcesOptions{}), resourcehelper.PodLimits(pod, resourcehelper.PodResourcesOptions{}),
	} {
		if !list.Cpu().IsZero() || !list.Memory().IsZero() {
			return false
		}
	}
	return true
}

func crossesNamespaces(a *corev1.Affinity) bool {
	if a == nil {
		return false
	}
	var terms []corev1.PodAffinityTerm
	add := func(must []corev1.PodAffinityTerm, like []corev1.WeightedPodAffinityTerm) {
		terms = append(terms, must...)
		for _, t := range like {
			terms = append(terms, t.PodAffinityTerm)
		}
	}
	if p := a.PodAffinity; p != nil {
		add(p.RequiredDuringSchedulingIgnoredDuringExecution, p.PreferredDuringSchedulingIgnoredDuringExecution)
	}
	if p := a.PodAntiAffinity; p != nil {
		add(p.RequiredDuringSchedulingIgnoredDuringExecution, p.PreferredDuringSchedulingIgnoredDuringExecution)
	}
	return slices.ContainsFunc(terms, func(t corev1.PodAffinityTerm) bool { return len(t.Namespaces) > 0 || t.NamespaceSelector != nil })
}

// Known reports whether a quota's status has the usage for its current limits. A new or changed
// quota must be counted first.
func Known(q *corev1.ResourceQuota) bool {
	return len(q.Status.Hard) == len(q.Spec.Hard) && maps.EqualFunc(q.Spec.Hard, q.Status.Hard, func(a, b resource.Quantity) bool { return a.Cmp(b) == 0 }) &&
		len(q.Status.Used) == len(q.Spec.Hard)
}

// Count computes the status of a quota from all objects in its namespace.
func Count(q *corev1.ResourceQuota, objects func(yield func(schema.GroupResource, registry.Object) bool)) corev1.ResourceQuotaStatus {
	status := corev1.ResourceQuotaStatus{Hard: q.Spec.Hard.DeepCopy(), Used: corev1.ResourceList{}}
	for name := range q.Spec.Hard {
		status.Used[name] = resource.Quantity{Format: resource.DecimalSI}
	}
	for kind, obj := range objects {
		if !covers(q, obj) {
			continue
		}
		for name, amount := range Usage(kind, obj) {
			add(status.Used, name, amount, 1)
		}
	}
	return status
}

// add adds an amount to a resource's usage or subtracts it, if the quota tracks that resource.
func add(used corev1.ResourceList, name corev1.ResourceName, amount resource.Quantity, sign int) {
	sum, ok := used[name]
	if !ok {
		return
	}
	if sign > 0 {
		sum.Add(amount)
	} else if sum.Sub(amount); sum.Sign() < 0 {
		sum = resource.Quantity{Format: sum.Format}
	}
	used[name] = sum
}

// Charge returns a quota's usage after an object changes from old to obj, either of which may be
// nil. It returns nil if the usage is unchanged. With enforce, it rejects a change that exceeds the
// quota.
func Charge(q *corev1.ResourceQuota, kind schema.GroupResource, old, obj registry.Object, enforce bool) (corev1.ResourceList, error) {
	before, after := corev1.ResourceList{}, corev1.ResourceList{}
	if old != nil && covers(q, old) {
		before = Usage(kind, old)
	}
	if obj != nil && covers(q, obj) {
		after = Usage(kind, obj)
		if pod, ok := obj.(*corev1.Pod); ok && old == nil && enforce {
			if err := requireComputeResources(q, pod); err != nil {
				return nil, err
			}
		}
	}
	used, more, changed := q.Status.Used.DeepCopy(), corev1.ResourceList{}, false
	for name := range q.Status.Used {
		difference := after[name].DeepCopy()
		difference.Sub(before[name])
		if difference.IsZero() {
			continue
		}
		changed = true
		if difference.Sign() < 0 {
			difference.Neg()
			add(used, name, difference, -1)
			continue
		}
		add(used, name, difference, 1)
		if sum, limit := used[name], q.Status.Hard[name]; sum.Cmp(limit) > 0 {
			more[name] = difference
		}
	}
	if len(more) > 0 && enforce {
		return nil, fmt.Errorf("exceeded quota: %s, requested: %s, used: %s, limited: %s", q.Name, text(more, more), text(more, q.Status.Used), text(more, q.Status.Hard))
	}
	if !changed {
		return nil, nil
	}
	return used, nil
}

// text formats the amounts of the named resources, as in "cpu=1,memory=1Gi".
func text(names, amounts corev1.ResourceList) string {
	var parts []string
	for _, name := range slices.Sorted(maps.Keys(names)) {
		amount := amounts[name]
		parts = append(parts, string(name)+"="+amount.String())
	}
	return strings.Join(parts, ",")
}

// requireComputeResources rejects a pod whose containers lack a request or limit that the quota
// restricts. This applies only to CPU and memory.
func requireComputeResources(q *corev1.ResourceQuota, pod *corev1.Pod) error {
	var missing []string
	for _, name := range slices.Sorted(maps.Keys(q.Status.Hard)) {
		plain, limit := corev1.ResourceName(strings.TrimPrefix(string(name), "requests.")), false
		if rest, ok := strings.CutPrefix(string(name), "limits."); ok {
			plain, limit = corev1.ResourceName(rest), true
		}
		if plain != corev1.ResourceCPU && plain != corev1.ResourceMemory {
			continue
		}
		var silent []string
		for _, c := range slices.Concat(pod.Spec.Containers, pod.Spec.InitContainers) {
			list := c.Resources.Requests
			if limit {
				list = c.Resources.Limits
			}
			if _, ok := list[plain]; !ok {
				silent = append(silent, c.Name)
			}
		}
		if len(silent) > 0 && !hasPodLevelResource(pod, plain, limit) {
			missing = append(missing, fmt.Sprintf("%s for: %s", name, strings.Join(silent, ",")))
		}
	}
	if len(missing) > 0 {
		return fmt.Errorf("failed quota: %s: must specify %s", q.Name, strings.Join(missing, "; "))
	}
	return nil
}

// hasPodLevelResource reports whether a pod has a pod-level request or limit for a resource.
func hasPodLevelResource(pod *corev1.Pod, name corev1.ResourceName, limit bool) bool {
	r := cmp.Or(pod.Spec.Resources, &corev1.ResourceRequirements{})
	list := r.Requests
	if limit {
		list = r.Limits
	}
	_, ok := list[name]
	return ok
}
