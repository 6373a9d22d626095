package ownership

import (
	"k8s.io/apimachinery/pkg/runtime/schema"
	"sigs.k8s.io/structured-merge-diff/v6/fieldpath"

	"github.com/xebec-io/xebec/apiserver/registry"
)

// ignored returns the reset fields of a resource or subresource: the fields that such a request
// cannot change, and therefore cannot come to own.
func ignored(p Part, resource *registry.Resource) map[fieldpath.APIVersion]fieldpath.Filter {
	fields := fieldpath.NewSet()
	custom := resource != nil && resource.Unmarshal != nil
	switch p.Subresource {
	case "", "finalize":
		if custom && resource.Status == nil {
			return nil // without the status subresource, status is an ordinary field
		}
		fields.Insert(fieldpath.MakePathOrDie("status"))
		if p.GroupKind() == signingRequest {
			fields.Insert(fieldpath.MakePathOrDie("spec"))
		}
	case "approval":
		fields.Insert(fieldpath.MakePathOrDie("spec"))
		fields.Insert(fieldpath.MakePathOrDie("status", "certificate"))
	case "status":
		fields.Insert(fieldpath.MakePathOrDie("spec"))
		if custom {
			fields.Insert(fieldpath.MakePathOrDie("metadata"))
		}
		for _, path := range statusResetFields[p.GroupKind()] {
			fields.Insert(path)
		}
	default:
		return nil
	}
	return map[fieldpath.APIVersion]fieldpath.Filter{fieldpath.APIVersion(p.GroupVersion().String()): fieldpath.NewExcludeSetFilter(fields)}
}

var signingRequest = schema.GroupKind{Group: "certificates.k8s.io", Kind: "CertificateSigningRequest"}

// statusResetFields lists the further fields that a status update cannot change, for the kinds for
// which Kubernetes declares them.
var statusResetFields = map[schema.GroupKind][]fieldpath.Path{
	{Kind: "Pod"}:                                       {fieldpath.MakePathOrDie("metadata", "deletionTimestamp"), fieldpath.MakePathOrDie("metadata", "ownerReferences")},
	{Group: "apps", Kind: "Deployment"}:                 {fieldpath.MakePathOrDie("metadata", "labels")},
	{Group: "storage.k8s.io", Kind: "VolumeAttachment"}: {fieldpath.MakePathOrDie("metadata")},
	{Group: "networking.k8s.io", Kind: "ServiceCIDR"}:   {fieldpath.MakePathOrDie("metadata")},

	{Group: "resource.k8s.io", Kind: "ResourceClaim"}:                   {fieldpath.MakePathOrDie("metadata")},
	{Group: "resource.k8s.io", Kind: "DeviceTaintRule"}:                 {fieldpath.MakePathOrDie("metadata")},
	{Group: "certificates.k8s.io", Kind: "PodCertificateRequest"}:       {fieldpath.MakePathOrDie("metadata")},
	{Group: "storagemigration.k8s.io", Kind: "StorageVersionMigration"}: {fieldpath.MakePathOrDie("metadata")},

	{Group: "storage.k8s.io", Kind: "CSINode"}:                                  {fieldpath.MakePathOrDie("metadata")},
	{Group: "flowcontrol.apiserver.k8s.io", Kind: "FlowSchema"}:                 {fieldpath.MakePathOrDie("metadata")},
	{Group: "flowcontrol.apiserver.k8s.io", Kind: "PriorityLevelConfiguration"}: {fieldpath.MakePathOrDie("metadata")},

	signingRequest: {fieldpath.MakePathOrDie("status", "conditions")},
}
