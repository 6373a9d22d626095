package defaults

import (
	resourcev1 "k8s.io/api/resource/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// ResourceClaim sets the defaults of a claim: a request is for one device, and a toleration's
// operator is Equal.
func ResourceClaim(c *resourcev1.ResourceClaim) {
	deviceRequests(c.Spec.Devices.Requests)
	if a := c.Status.Allocation; a != nil {
		for _, result := range a.Devices.Results {
			deviceTolerations(result.Tolerations)
		}
	}
}

// ResourceClaimTemplate sets the defaults of a template's claim spec.
func ResourceClaimTemplate(t *resourcev1.ResourceClaimTemplate) {
	deviceRequests(t.Spec.Spec.Devices.Requests)
}

// ResourceSlice defaults timeAdded of device taints to now. Stored slices always have it, so
// reading one never depends on the clock.
func ResourceSlice(s *resourcev1.ResourceSlice) {
	for _, device := range s.Spec.Devices {
		for i := range device.Taints {
			deviceTaint(&device.Taints[i])
		}
	}
}

// DeviceTaintRule defaults timeAdded of the rule's taint, as ResourceSlice does.
func DeviceTaintRule(r *resourcev1.DeviceTaintRule) { deviceTaint(&r.Spec.Taint) }

func deviceTaint(t *resourcev1.DeviceTaint) {
	if t.TimeAdded == nil {
		t.TimeAdded = new(metav1.Now().Rfc3339Copy())
	}
}

func deviceRequests(list []resourcev1.DeviceRequest) {
	for _, r := range list {
		if r.Exactly != nil {
			deviceCount(&r.Exactly.AllocationMode, &r.Exactly.Count)
			deviceTolerations(r.Exactly.Tolerations)
		}
		for i := range r.FirstAvailable {
			choice := &r.FirstAvailable[i]
			deviceCount(&choice.AllocationMode, &choice.Count)
			deviceTolerations(choice.Tolerations)
		}
	}
}

func deviceCount(mode *resourcev1.DeviceAllocationMode, count *int64) {
	if set(mode, resourcev1.DeviceAllocationModeExactCount); *mode == resourcev1.DeviceAllocationModeExactCount {
		set(count, 1)
	}
}

func deviceTolerations(list []resourcev1.DeviceToleration) {
	for i := range list {
		set(&list[i].Operator, resourcev1.DeviceTolerationOpEqual)
	}
}
