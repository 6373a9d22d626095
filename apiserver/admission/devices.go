package admission

import (
	"context"
	"slices"

	corev1 "k8s.io/api/core/v1"
	resourcev1 "k8s.io/api/resource/v1"
	"k8s.io/apimachinery/pkg/util/validation/field"
	"k8s.io/utils/ptr"

	"github.com/xebec-io/xebec/api/semantic"
	"github.com/xebec-io/xebec/apiserver/authn"
	"github.com/xebec-io/xebec/apiserver/authz"
)

// guardDevices authorizes writes for dynamic resource allocation. It allows admin access to devices
// only in namespaces that are labelled for it, and checks who may change which part of a
// ResourceClaim's status.
func guardDevices(ctx context.Context, a *Attributes, cluster Cluster) error {
	var admin *field.Path
	switch o := a.Object.(type) {
	case *resourcev1.ResourceClaimTemplate:
		if a.Operation == Create {
			admin = adminRequest(&o.Spec.Spec)
		}
	case *resourcev1.ResourceClaim:
		old, _ := a.Old.(*resourcev1.ResourceClaim)
		if old == nil {
			admin = adminRequest(&o.Spec)
		} else if err := guardClaimStatus(a, cluster, &o.Status, &old.Status); err != nil {
			return err
		} else if old.Status.Allocation == nil && o.Status.Allocation != nil {
			admin = adminResult(o.Status.Allocation)
		}
	}
	if admin == nil {
		return nil
	}
	const label = resourcev1.DRAAdminNamespaceLabelKey
	ns, err := cluster.Get(ctx, corev1.Resource("namespaces"), "", a.Namespace)
	if err != nil || ns != nil && ns.GetLabels()[label] == "true" {
		return err
	}
	return invalid(a, admin.Child("adminAccess"), "admin access to devices requires the `%s: true` label on the containing namespace", label)
}

func adminRequest(spec *resourcev1.ResourceClaimSpec) *field.Path {
	for i, r := range spec.Devices.Requests {
		if r.Exactly != nil && ptr.Deref(r.Exactly.AdminAccess, false) {
			return field.NewPath("spec", "devices", "requests").Index(i)
		}
	}
	return nil
}

func adminResult(a *resourcev1.AllocationResult) *field.Path {
	for i, r := range a.Devices.Results {
		if ptr.Deref(r.AdminAccess, false) {
			return field.NewPath("status", "allocation", "devices", "results").Index(i)
		}
	}
	return nil
}

// guardClaimStatus allows only schedulers to change the allocation, and only a device's driver to
// change the device's status. Either the update or the patch permission suffices.
func guardClaimStatus(a *Attributes, cluster Cluster, is, was *resourcev1.ResourceClaimStatus) error {
	may := func(prefix, part, namespace, name string) bool {
		return a.User == nil || slices.ContainsFunc([]string{"update", "patch"}, func(verb string) bool {
			ok, _ := cluster.Allowed(authz.Attributes{
				User: a.User, Verb: prefix + verb, Group: resourcev1.GroupName, Resource: "resourceclaims",
				Subresource: part, Namespace: namespace, Name: name,
			})
			return ok
		})
	}
	same := semantic.Equal(is.Allocation, was.Allocation) && slices.Equal(is.ReservedFor, was.ReservedFor)
	if !same && !may("", resourcev1.SubresourceBinding, "", "") {
		return invalid(a, field.NewPath("status", "allocation"),
			`changing status.allocation or status.reservedFor requires resource="resourceclaims/binding", verb="update" permission`)
	}
	if is.Allocation == nil {
		return nil
	}
	for _, d := range slices.Concat(is.Devices, was.Devices) {
		equal := func(other resourcev1.AllocatedDeviceStatus) bool { return semantic.Equal(d, other) }
		switch {
		case slices.ContainsFunc(is.Devices, equal) && slices.ContainsFunc(was.Devices, equal):
		case may(resourcev1.VerbPrefixArbitraryNode, resourcev1.SubresourceDriver, a.Namespace, d.Driver):
		case runsAt(a.User, is.Allocation) && may(resourcev1.VerbPrefixAssociatedNode, resourcev1.SubresourceDriver, a.Namespace, d.Driver):
		default:
			return invalid(a, field.NewPath("status", "devices"),
				`changing status.devices requires resource="resourceclaims/driver", verb="[arbitrary-node:update]" permission: `+
					"driver %q is forbidden: User %q cannot arbitrary-node:update it", d.Driver, a.User.Name)
		}
	}
	return nil
}

// runsAt reports whether the user is a pod on the single node that an allocation selects.
func runsAt(u *authn.User, a *resourcev1.AllocationResult) bool {
	node := u.Extra[nodeNameExtra]
	only := &corev1.NodeSelector{NodeSelectorTerms: []corev1.NodeSelectorTerm{{
		MatchFields: []corev1.NodeSelectorRequirement{{Key: "metadata.name", Operator: corev1.NodeSelectorOpIn, Values: node}},
	}}}
	return u.In(authn.ServiceAccounts) && len(node) == 1 && semantic.Equal(a.NodeSelector, only)
}
