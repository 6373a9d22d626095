// Package devicetaint evicts the pods that use a device with a NoExecute taint, once the
// tolerations of its ResourceClaim have run out. A taint comes from the driver's ResourceSlice or
// from a DeviceTaintRule. The condition EvictionInProgress of a rule reports the progress.
package devicetaint

import (
	"fmt"
	"time"

	resourcev1 "k8s.io/api/resource/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/dynamic-resource-allocation/resourceclaim"
	"k8s.io/utils/ptr"

	"github.com/xebec-io/xebec/internal/kube/seconds"
)

// cause is a taint that evicts the pods of a claim.
type cause struct {
	at     time.Time
	taint  resourcev1.DeviceTaint
	device string
	source metav1.Object // the ResourceSlice or the DeviceTaintRule
}

// earliest returns the taint that evicts the pods of an allocated claim first, or nil. published
// returns the current slices of a pool.
func earliest(claim *resourcev1.ResourceClaim, rules []*resourcev1.DeviceTaintRule, published func(driver, pool string) []*resourcev1.ResourceSlice) (first *cause) {
	for _, d := range claim.Status.Allocation.Devices.Results {
		consider := func(taint resourcev1.DeviceTaint, source metav1.Object) {
			if at, evicts := due(taint, d.Tolerations); evicts && (first == nil || at.Before(first.at)) {
				first = &cause{at, taint, d.Driver + "/" + d.Pool + "/" + d.Device, source}
			}
		}
		for _, rule := range rules {
			if selects(rule, d.Driver, d.Pool, d.Device) {
				consider(rule.Spec.Taint, rule)
			}
		}
		for _, slice := range published(d.Driver, d.Pool) {
			for i := range slice.Spec.Devices {
				if device := &slice.Spec.Devices[i]; device.Name == d.Device {
					for _, taint := range device.Taints {
						consider(taint, slice)
					}
				}
			}
		}
	}
	return first
}

// due returns when a taint evicts. A toleration without a limit prevents that, and otherwise the
// shortest one counts.
func due(taint resourcev1.DeviceTaint, tolerations []resourcev1.DeviceToleration) (at time.Time, evicts bool) {
	if taint.Effect != resourcev1.DeviceTaintEffectNoExecute {
		return at, false
	}
	var shortest *int64
	for _, t := range tolerations {
		switch {
		case !resourceclaim.ToleratesTaint(t, taint):
		case t.TolerationSeconds == nil:
			return at, false
		case shortest == nil || *t.TolerationSeconds < *shortest:
			shortest = t.TolerationSeconds
		}
	}
	return ptr.Deref(taint.TimeAdded, metav1.Time{}).Add(seconds.Duration(max(0, ptr.Deref(shortest, 0)))), true
}

// selects reports whether a rule applies to a device. One without a selector applies to none.
func selects(rule *resourcev1.DeviceTaintRule, driver, pool, device string) bool {
	s := rule.Spec.DeviceSelector
	return s != nil && ptr.Deref(s.Driver, driver) == driver && ptr.Deref(s.Pool, pool) == pool && ptr.Deref(s.Device, device) == device
}

// reach counts what a rule applies to.
type reach struct {
	published, allocated int // devices
	pods, namespaces     int // that it evicts, or would with the effect NoExecute
	evicted              int // since this controller started
}

// progress returns the condition EvictionInProgress of a rule.
func progress(rule *resourcev1.DeviceTaintRule, r reach) metav1.Condition {
	c := metav1.Condition{Type: resourcev1.DeviceTaintConditionEvictionInProgress, Status: metav1.ConditionFalse, ObservedGeneration: rule.Generation}
	pods := count(r.pods, "pod") + " in " + count(r.namespaces, "namespace")
	switch effect := rule.Spec.Taint.Effect; {
	case effect == resourcev1.DeviceTaintEffectNone:
		c.Reason = "NoEffect"
		c.Message = fmt.Sprintf("%s selected. %s selected. The effect NoExecute would evict %s.", count(r.published, "published device"), count(r.allocated, "allocated device"), pods)
	case effect != resourcev1.DeviceTaintEffectNoExecute:
		c.Reason, c.Message = "OtherEffect", "Only the effect NoExecute evicts pods."
	case r.pods > 0:
		c.Status, c.Reason, c.Message = metav1.ConditionTrue, "PodsPendingEviction", pods+" still to be evicted."
	case r.evicted > 0:
		c.Reason, c.Message = "Completed", count(r.evicted, "pod")+" evicted since the controller started."
	default:
		c.Reason = "NotStarted"
	}
	return c
}

func count(n int, noun string) string {
	if n != 1 {
		noun += "s"
	}
	return fmt.Sprint(n, " ", noun)
}
