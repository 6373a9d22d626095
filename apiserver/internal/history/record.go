// Package history decides which writes go into the change log, and serves that log as the API of
// package historyapi, with the permissions that a user has on the objects themselves.
package history

import (
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/apiserver/authn"
	"github.com/xebec-io/xebec/apiserver/custom"
	"github.com/xebec-io/xebec/apiserver/internal/changelog"
	"github.com/xebec-io/xebec/apiserver/registry"
	"github.com/xebec-io/xebec/apiserver/write"
	"github.com/xebec-io/xebec/internal/apis/historyapi"
	"github.com/xebec-io/xebec/internal/wellknown/identity"
)

// unrecorded are the key prefixes of the resources that report a state.
var unrecorded = []string{"events", "leases", "csistoragecapacities", "resourceslices", "ipaddresses", "podcertificaterequests"}

// maxName is exceeded only by RBAC objects, whose names have no limit.
const maxName = 1024

// addOnUsers begins the names of the add-ons' service accounts.
const addOnUsers = serviceAccounts + "kube-system:xebec-"

const serviceAccounts = "system:serviceaccount:"

// Record returns the journal record for a write, or nil if it does not change what the object is
// meant to be. old is nil for a create, and obj for a removal.
func Record(t *write.Target, old, obj registry.Object) *kv.PutRequest {
	if t.Subresource == "binding" || len(t.Name) > maxName || slices.Contains(unrecorded, t.Resource.Prefix) {
		return nil
	}
	e := changelog.Entry{Name: t.Name, Kind: t.Resource.Kind, User: "system:apiserver", Manager: t.Manager}
	switch {
	case old == nil:
		e.Verb = changelog.Create
	case old.GetDeletionTimestamp() != nil:
		return nil
	case obj == nil || obj.GetDeletionTimestamp() != nil:
		e.Verb, obj = changelog.Delete, old
	case t.Subresource == "status" && maps.Equal(old.GetLabels(), obj.GetLabels()): // For some kinds, it can change them.
		return nil
	case t.Subresource == "eviction" || t.Resource.Status == nil && onlyStatusDiffers(old, obj):
		return nil
	case t.Manager == historyapi.UndoManager && onlyManagersDiffer(old, obj): // It does that to every object.
		return nil
	default:
		e.Verb = changelog.Update
	}
	if excluded(obj) && (old == nil || excluded(old)) {
		return nil
	}
	e.Stream, e.Time = streamOf(t.Resource.Prefix, obj.GetNamespace(), t.Name), time.Now()
	if owners := obj.GetOwnerReferences(); len(owners) > 0 {
		owner := metav1.GetControllerOfNoCopy(obj)
		if owner == nil {
			owner = &owners[0]
		}
		e.Owner = historyapi.Object{Kind: owner.Kind, Name: owner.Name}.String()
	}
	if t.User != nil {
		e.User = t.User.Name
	}
	if e.Manager == "" {
		e.Manager = t.Applier
	}
	e.Automatic = automatic(t.User, e.Owner != "")
	return changelog.Record(e)
}

func streamOf(prefix, namespace, name string) changelog.Stream {
	if prefix == changelog.Namespaces {
		namespace = name
	}
	return changelog.Stream{Namespace: namespace, Prefix: prefix}
}

// excluded reports whether an object only mirrors the status of pods, or is one of Xebec's own
// credentials and keys, which an undo must neither make valid again nor delete.
func excluded(obj registry.Object) bool {
	switch o := obj.(type) {
	//lint:ignore SA1019 the API still serves Endpoints
	case *corev1.Endpoints:
		return o.Labels["endpoints.kubernetes.io/managed-by"] != ""
	case *discoveryv1.EndpointSlice:
		return strings.HasSuffix(o.Labels[discoveryv1.LabelManagedBy], "-controller.k8s.io")
	case *corev1.Secret:
		own := strings.HasPrefix(o.Name, "xebec-") || strings.Contains(string(o.Type), "xebec.io/") || o.Type == corev1.SecretTypeBootstrapToken
		return own && o.Namespace == metav1.NamespaceSystem || strings.HasPrefix(o.Namespace, "xebec-member-") || strings.HasPrefix(o.Namespace, "xebec-federation")
	}
	return false
}

// onlyStatusDiffers recognizes a status update of a custom resource that lacks the subresource.
func onlyStatusDiffers(old, obj registry.Object) bool {
	a, ok := old.(*custom.Object)
	if !ok {
		return false
	}
	intent := func(o *custom.Object) []any {
		content := maps.Clone(o.Content)
		delete(content, "status")
		return []any{content, o.Labels, o.Annotations, o.OwnerReferences, o.Finalizers}
	}
	return reflect.DeepEqual(intent(a), intent(obj.(*custom.Object)))
}

func onlyManagersDiffer(old, obj registry.Object) bool {
	obj = obj.DeepCopyObject().(registry.Object)
	obj.SetManagedFields(old.GetManagedFields())
	obj.GetObjectKind().SetGroupVersionKind(old.GetObjectKind().GroupVersionKind())
	return equality.Semantic.DeepEqual(old, obj)
}

// automatic reports whether a user acts as a controller. A pipeline or a GitOps tool has a service
// account too, but acts for people: what it writes has no owner.
func automatic(u *authn.User, owned bool) bool {
	if u == nil {
		return true
	}
	if account, ok := strings.CutPrefix(u.Name, serviceAccounts); ok {
		return strings.HasPrefix(u.Name, addOnUsers) || owned && !strings.HasPrefix(account, identity.UserNamespace+":")
	}
	return strings.HasPrefix(u.Name, "system:") && !slices.Contains([]string{"system:admin", "system:anonymous", identity.Manifests}, u.Name)
}
