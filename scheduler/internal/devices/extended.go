package devices

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	resourcev1 "k8s.io/api/resource/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"

	"github.com/xebec-io/xebec/scheduler/framework"
)

// Provides reports whether a DeviceClass stands behind an extended resource. On a node that does not
// advertise that resource itself, the scheduler then makes a claim for the pod's request.
func (inv *Inventory) Provides(name corev1.ResourceName) bool { return inv.classFor(name) != "" }

// classFor returns the name of the class that provides an extended resource, or "". Of several, the
// newest wins, and then the first by name.
func (inv *Inventory) classFor(name corev1.ResourceName) string {
	classes, _ := inv.classes.List() // a cache does not fail
	implicit, isImplicit := strings.CutPrefix(string(name), resourcev1.ResourceDeviceClassPrefix)
	classes = slices.DeleteFunc(classes, func(c *resourcev1.DeviceClass) bool {
		return !(isImplicit && c.Name == implicit) && ptr.Deref(c.Spec.ExtendedResourceName, "") != string(name)
	})
	if len(classes) == 0 {
		return ""
	}
	return slices.MinFunc(classes, func(a, b *resourcev1.DeviceClass) int {
		return cmp.Or(b.CreationTimestamp.Compare(a.CreationTimestamp.Time), cmp.Compare(a.Name, b.Name))
	}).Name
}

// extendedResources returns the classes that provide resources which the pod requests.
func (inv *Inventory) extendedResources(pod *framework.Pod) (classes map[corev1.ResourceName]string) {
	for name, amount := range pod.Requests.Others {
		if class := inv.classFor(name); amount > 0 && class != "" {
			if classes == nil {
				classes = map[corev1.ResourceName]string{}
			}
			classes[name] = class
		}
	}
	return classes
}

// extendedClaimOf returns a claim that was made for the pod's extended resources, or nil, and
// whether the allocation of such a claim is pending.
func (inv *Inventory) extendedClaimOf(pod *framework.Pod) (claim *resourcev1.ResourceClaim, allocating bool) {
	inv.mu.Lock()
	defer inv.mu.Unlock()
	for p := range inv.pending {
		if isExtendedClaimOf(p.claim, pod) {
			return nil, true
		}
	}
	for _, claim := range inv.claims {
		if isExtendedClaimOf(claim, pod) && claim.DeletionTimestamp == nil {
			return claim, false
		}
	}
	return nil, false
}

func isExtendedClaimOf(claim *resourcev1.ResourceClaim, pod *framework.Pod) bool {
	return claim.Annotations[resourcev1.ExtendedResourceClaimAnnotation] == "true" && claim.Namespace == pod.Namespace && metav1.IsControlledBy(claim, pod)
}

// newExtendedClaim returns a claim for those extended resources that node does not advertise, or nil
// if there are none. The mappings say which container uses which request.
func newExtendedClaim(pod *framework.Pod, node *framework.Node, classes map[corev1.ResourceName]string) (*resourcev1.ResourceClaim, []corev1.ContainerExtendedResourceRequest) {
	var all extendedRequests
	for _, name := range slices.Sorted(maps.Keys(classes)) {
		if node.Allocatable.Others[name] == 0 {
			all.add(pod.Pod, name, classes[name])
		}
	}
	if len(all.requests) == 0 {
		return nil, nil
	}
	return &resourcev1.ResourceClaim{
		ObjectMeta: metav1.ObjectMeta{
			Namespace: pod.Namespace, GenerateName: pod.Name + "-extended-resources-",
			Annotations:     map[string]string{resourcev1.ExtendedResourceClaimAnnotation: "true"},
			OwnerReferences: []metav1.OwnerReference{{APIVersion: "v1", Kind: "Pod", Name: pod.Name, UID: pod.UID, Controller: ptr.To(true)}},
		},
		Spec: resourcev1.ResourceClaimSpec{Devices: resourcev1.DeviceClaim{Requests: all.requests}},
	}, all.mappings
}

type extendedRequests struct {
	requests []resourcev1.DeviceRequest
	mappings []corev1.ContainerExtendedResourceRequest
}

// add adds the requests for an extended resource of a pod. Each container and sidecar gets its
// own. Another init container borrows the devices of those that start after it has ended, and one
// further request covers the largest shortfall.
func (e *extendedRequests) add(pod *corev1.Pod, resource corev1.ResourceName, class string) {
	containers := slices.Concat(pod.Spec.InitContainers, pod.Spec.Containers)
	request := func(container int, count int64) resourcev1.DeviceRequest {
		// As upstream, the name has the resource's position among the container's own requests.
		nth := slices.Index(slices.Sorted(maps.Keys(containers[container].Resources.Requests)), resource)
		return resourcev1.DeviceRequest{
			Name:    fmt.Sprintf("container-%d-request-%d", container, nth),
			Exactly: &resourcev1.ExactDeviceRequest{DeviceClassName: class, AllocationMode: resourcev1.DeviceAllocationModeExactCount, Count: count},
		}
	}
	var later, shortfall []resourcev1.DeviceRequest // shortfall has at most one
	for i, c := range slices.Backward(containers) {
		use := func(r resourcev1.DeviceRequest) {
			e.mappings = append(e.mappings, corev1.ContainerExtendedResourceRequest{ContainerName: c.Name, ResourceName: string(resource), RequestName: r.Name})
		}
		missing := new(c.Resources.Requests[resource]).Value()
		if missing == 0 {
			continue
		}
		if i >= len(pod.Spec.InitContainers) || ptr.Deref(c.RestartPolicy, "") == corev1.ContainerRestartPolicyAlways {
			later = slices.Insert(later, 0, request(i, missing))
			use(later[0])
			continue
		}
		for j := 0; j < len(later) && missing > 0; j++ {
			use(later[j])
			missing -= later[j].Exactly.Count
		}
		if missing > 0 {
			if shortfall == nil {
				shortfall = append(shortfall, request(i, missing))
			}
			shortfall[0].Exactly.Count = max(shortfall[0].Exactly.Count, missing)
			use(shortfall[0])
		}
	}
	e.requests = slices.Concat(e.requests, shortfall, later)
}
