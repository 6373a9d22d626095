package registry

import (
	"slices"
	"strings"
	"time"

	resourcev1 "k8s.io/api/resource/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/xebec-io/xebec/api/defaults"
	"github.com/xebec-io/xebec/api/validation"
)

func resourceClaims() *Resource {
	return &Resource{
		Group: resourcev1.GroupName, Version: "v1", Kind: "ResourceClaim",
		Name: "resourceclaims", Singular: "resourceclaim", Namespaced: true,
		Prefix:        "resourceclaims",
		New:           func() Object { return &resourcev1.ResourceClaim{} },
		NewList:       func() runtime.Object { return &resourcev1.ResourceClaimList{} },
		ReturnDeleted: true,

		Default: mutator(defaults.ResourceClaim),
		PrepareCreate: mutator(func(c *resourcev1.ResourceClaim) {
			c.Status = resourcev1.ResourceClaimStatus{}
			dropDisabledClaimFields(&c.Spec)
		}),
		PrepareUpdate: mutatorWithOld(func(c, old *resourcev1.ResourceClaim) {
			c.Status = old.Status
			dropDisabledClaimFields(&c.Spec)
		}),
		Validate:       typedWithOld(validation.ResourceClaim),
		Status:         mutatorWithOld(prepareClaimStatus),
		ValidateStatus: typedWithOld(validation.ResourceClaimStatus),

		Columns: []metav1.TableColumnDefinition{
			nameColumn, column("State", "A summary of the current state (allocated, pending, reserved, etc.)."), ageColumn,
		},
		Cells: cells(func(c *resourcev1.ResourceClaim, now time.Time) []any {
			var state []string
			if c.DeletionTimestamp != nil {
				state = append(state, "deleted")
			}
			if c.Status.Allocation != nil {
				state = append(state, "allocated")
			}
			if len(c.Status.ReservedFor) > 0 {
				state = append(state, "reserved")
			}
			return []any{c.Name, or(strings.Join(state, ","), "pending"), age(c.CreationTimestamp.Time, now)}
		}),
	}
}

// prepareClaimStatus also drops the device statuses of a claim that is deallocated, so that the
// client that deallocates need not know about them.
func prepareClaimStatus(c, old *resourcev1.ResourceClaim) {
	metav1.ResetObjectMetaForStatus(c, old)
	c.Spec = old.Spec
	if a := c.Status.Allocation; a != nil {
		for i := range a.Devices.Results {
			a.Devices.Results[i].SkipNodeOperations = nil // behind a disabled feature gate
		}
		return // a claim is deallocated entirely or not at all
	}
	c.Status.Devices = slices.DeleteFunc(c.Status.Devices, func(d resourcev1.AllocatedDeviceStatus) bool {
		return validation.Allocated(&d, old.Status.Allocation)
	})
}
