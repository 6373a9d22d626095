// Package admission implements admission control: the plugins that mutate or reject an object,
// based on other objects in the cluster, after it is decoded and before it is stored. It contains
// the built-in admission plugins and runs admission webhooks and policies.
//
// [Admit] is the mutating phase and [Validate] the validating phase. The rules and their error
// messages are those of Kubernetes.
package admission

import (
	"context"
	"fmt"
	"reflect"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/xebec-io/xebec/api/semantic"
	"github.com/xebec-io/xebec/apiserver/authn"
	"github.com/xebec-io/xebec/apiserver/authz"
	"github.com/xebec-io/xebec/apiserver/registry"
	"github.com/xebec-io/xebec/apiserver/webhook"
)

// Operation is the operation that a request performs on an object.
type Operation uint8

// The operations.
const (
	Create Operation = 1 << iota
	Update
	Delete
	Connect // exec, attach, port-forward or proxy

	always = Create | Update | Delete | Connect
)

// Attributes describe a request that is subject to admission.
type Attributes struct {
	Operation   Operation
	User        *authn.User // nil for the API server's own writes
	DryRun      bool
	Warn        func(string)            // sends a warning to the client; may be nil
	Annotate    func(key, value string) // adds an audit annotation; may be nil
	Resource    *registry.Resource
	Subresource string
	Namespace   string
	Name        string // empty for a create without a name
	Object, Old registry.Object
	Manager     string                // the field manager
	Deletion    *metav1.DeleteOptions // set for Delete
	// Sent is the kind of Object and Old if they are the body of a subresource request, such as a
	// Binding or an Eviction, rather than objects of Resource.
	Sent schema.GroupVersionKind
	// Admitted marks a write that results from a subresource request. Webhooks and policies have
	// already seen that request and are not called again.
	Admitted bool

	reinvocation reinvocation
}

func (a *Attributes) warn(text string) {
	if a.Warn != nil {
		a.Warn(text)
	}
}

func (a *Attributes) annotate(key, value string) {
	if a.Annotate != nil {
		a.Annotate(key, value)
	}
}

// kind returns the kind of Object and Old as presented in the given version of the resource.
func (a *Attributes) kind(as *registry.Resource) schema.GroupVersionKind {
	if !a.Sent.Empty() {
		return a.Sent
	}
	return as.GroupVersion().WithKind(as.Kind)
}

// convert converts an object to another version of its resource.
func (a *Attributes) convert(obj registry.Object, from, to *registry.Resource) (registry.Object, error) {
	if obj == nil || from == to || !a.Sent.Empty() {
		return obj, nil
	}
	return registry.Convert(obj, from, to)
}

// replace overwrites Object in place, so that every holder of the pointer sees the new content.
func (a *Attributes) replace(with registry.Object) {
	reflect.ValueOf(a.Object).Elem().Set(reflect.ValueOf(with).Elem())
}

// Cluster gives admission plugins read access to the cluster. The objects that it returns are
// shared and must not be modified.
type Cluster interface {
	// Get returns an object, or nil if it does not exist.
	Get(ctx context.Context, resource schema.GroupResource, namespace, name string) (registry.Object, error)
	// List returns the objects in a namespace, or in all namespaces if it is empty. The result may
	// be slightly stale.
	List(resource schema.GroupResource, namespace string) ([]registry.Object, error)
	// Versions returns the other served versions of a resource.
	Versions(*registry.Resource) []*registry.Resource
	// Kind returns the resource for a kind, or nil if this server does not serve it.
	Kind(schema.GroupVersionKind) *registry.Resource
	// Find returns an object in the version of r, or nil if it does not exist.
	Find(ctx context.Context, r *registry.Resource, namespace, name string) (registry.Object, error)
	// All is List for the version of r.
	All(r *registry.Resource, namespace string) ([]registry.Object, error)
	// Made returns the result of make for every object of a resource. Each result is memoized until
	// its object changes, so all callers for one resource must pass the same function.
	Made(resource schema.GroupResource, make func(registry.Object) any) ([]any, error)
	// Merge merges a patch into an object by the rules of server-side apply.
	Merge(kind schema.GroupVersionKind, obj registry.Object, patch map[string]any) (registry.Object, error)
	// Allowed authorizes a request, and returns the reason for a denial.
	Allowed(authz.Attributes) (ok bool, reason string)
	// On reports whether a plugin is enabled.
	On(plugin string) bool
	// Ask calls a webhook.
	Ask(ctx context.Context, server *webhook.Server, request, response any) error
}

// step is one function of an admission plugin, with the requests that it applies to.
type step struct {
	plugin string    // the plugin's name in Kubernetes; empty: cannot be disabled
	on     Operation // a bit set
	kind   string    // the resource name; empty: all resources
	do     func(context.Context, *Attributes, Cluster) error
}

var mutators = []step{
	// This only validates. It comes first, so that it sees what the driver has sent.
	{"", Create | Update | Delete, "", restrictVolumeDriver},
	// Reject new objects of a terminating CRD.
	{"", Create, "", rejectTerminatingCRD},
	// Reject new objects in a missing or terminating namespace.
	{"NamespaceLifecycle", Create, "", requireActiveNamespace},
	// System namespaces cannot be deleted.
	{"NamespaceLifecycle", Delete, "namespaces", protectSystemNamespaces},
	{"TaintNodesByCondition", Create, "nodes", taintNewNode},
	{"AlwaysPullImages", Create | Update, "pods", pullAlways},
	// Set a pod's service account and mount its token.
	{"ServiceAccount", Create, "pods", setServiceAccount},
	// Tolerate a failed node for five minutes.
	{"DefaultTolerationSeconds", Create | Update, "pods", addDefaultTolerations},
	// Resolve a pod's PriorityClass to a priority.
	{"Priority", Create | Update, "pods", setPriority},
	// Apply the namespace's default requests and limits.
	{"LimitRanger", Create, "pods", setDefaultLimits},
	// Add the overhead and scheduling constraints of the RuntimeClass.
	{"RuntimeClass", Create, "pods", applyRuntimeClass},
	// Assign the default class to a claim without one.
	{"DefaultStorageClass", Create, "persistentvolumeclaims", setDefaultStorageClass},
	// Assign the default class to an Ingress without one.
	{"DefaultIngressClass", Create, "ingresses", setDefaultIngressClass},
	{"ExtendedResourceToleration", Create | Update, "pods", tolerateExtendedResources},
	{"StorageObjectInUseProtection", Create, "", protectStorage},
	{"PodTopologyLabels", Create, "pods", copyTopology},
}

// subresourceMutators mutate the body of a subresource request, such as a Binding, which is never
// stored.
var subresourceMutators = []step{
	{"PodTopologyLabels", Create, "", copyTopology},
}

// subresourceValidators validate the body of a subresource request.
var subresourceValidators = []step{
	{"NodeRestriction", Create, "", restrictNode},
	{"ValidatingAdmissionPolicy", always, "", validateByPolicies},
	{"ValidatingAdmissionWebhook", always, "", validateByWebhooks},
}

// dynamicMutators run the mutating policies and webhooks that users have configured.
var dynamicMutators = []step{
	{"MutatingAdmissionPolicy", Create | Update | Connect, "", mutateByPolicies},
	{"MutatingAdmissionWebhook", always, "", mutateByWebhooks},
}

// validators run after the object's own validation and must not modify it.
var validators = []step{
	{"", Create | Update, "", guardDevices},
	{"", Update, "", guardPodCertificate},
	{"NodeRestriction", Create | Update | Delete, "", restrictNode},
	{"ServiceAccount", Create | Update, "", limitSecrets},
	{"LimitPodHardAntiAffinityTopology", Create | Update, "pods", limitAntiAffinity},
	{"AlwaysPullImages", Create | Update, "pods", checkPullAlways},
	// Allow at most one global default class.
	{"Priority", Create | Update, "priorityclasses", checkSingleDefault},
	// Enforce the namespace's minimums and maximums on pods, resizes and claims.
	{"LimitRanger", Create, "pods", checkLimits},
	{"LimitRanger", Update, "", checkResizeLimits},
	{"LimitRanger", Create | Update, "persistentvolumeclaims", checkClaimLimits},
	// A namespace's labels must name existing levels.
	{"PodSecurity", Create | Update, "namespaces", checkLevels},
	// Enforce the namespace's Pod Security level.
	{"PodSecurity", Create | Update, "", checkPodSecurity},
	{"PersistentVolumeClaimResize", Update, "persistentvolumeclaims", checkExpansion},
	{"RuntimeClass", Create, "pods", checkOverhead},
	{"CertificateApproval", Update, "", guardApproval},
	{"CertificateSigning", Update, "", guardSigning},
	{"ClusterTrustBundleAttest", Create | Update, "clustertrustbundles", guardTrustBundle},
	{"", Create | Update | Delete, "secrets", guardRecords},
	{"", Create | Update, "", guardCharts},
	{"", Create | Update, "", guardVolumeCopies},
	{"", Create | Update, "persistentvolumeclaims", checkVolumePolicy},
	{"", Create | Update, "storageclasses", checkVolumePolicy},
	{"", Create | Update | Delete, "secrets", guardReleases},
	{"", Create | Update | Delete, "configmaps", guardReleases},
	{"CertificateSubjectRestriction", Create, "certificatesigningrequests", guardSubject},
	{"DenyServiceExternalIPs", Create | Update, "services", denyExternalIPs},
	{"NodeDeclaredFeatureValidator", Update, "", checkNodeFeatures},
	{"PodResizeValidator", Update, "", checkResizeFits},
	// Run the user-defined CEL policies and webhooks.
	{"ValidatingAdmissionPolicy", Create | Update | Delete, "", validateByPolicies},
	{"ValidatingAdmissionWebhook", Create | Update | Delete, "", validateByWebhooks},
}

// Admit runs the mutating phase of admission, before the object is validated. Plugins may modify
// Object; an error rejects the request.
func Admit(ctx context.Context, a *Attributes, cluster Cluster) error {
	return mutate(ctx, mutators, a, cluster)
}

// mutate runs the built-in steps and then the mutating policies and webhooks. If a policy or
// webhook changed the object, it runs both a second time (reinvocation).
func mutate(ctx context.Context, steps []step, a *Attributes, cluster Cluster) error {
	if err := run(ctx, steps, a, cluster); err != nil {
		return err
	}
	if err := run(ctx, dynamicMutators, a, cluster); err != nil || !a.reinvocation.changed {
		return err
	}
	before := a.Object.DeepCopyObject()
	if err := run(ctx, steps, a, cluster); err != nil {
		return err
	}
	if !semantic.Equal(before, a.Object) {
		a.reinvocation.objectChanged()
	}
	a.reinvocation.second = true
	return run(ctx, dynamicMutators, a, cluster)
}

// Validate runs the validating phase of admission on the object as it would be stored.
func Validate(ctx context.Context, a *Attributes, cluster Cluster) error {
	return run(ctx, validators, a, cluster)
}

// AdmitSent runs both phases of admission on the body of a subresource request.
func AdmitSent(ctx context.Context, a *Attributes, cluster Cluster) error {
	if err := mutate(ctx, subresourceMutators, a, cluster); err != nil {
		return err
	}
	return run(ctx, subresourceValidators, a, cluster)
}

func run(ctx context.Context, steps []step, a *Attributes, cluster Cluster) error {
	for _, s := range steps {
		builtIn := a.Resource.Unmarshal == nil // a custom resource may share a built-in name
		if s.on&a.Operation == 0 || s.kind != "" && (a.Resource.Name != s.kind || !builtIn || a.Subresource != "") {
			continue
		}
		if !cluster.On(s.plugin) {
			continue
		}
		if err := s.do(ctx, a, cluster); err != nil {
			return err
		}
	}
	return nil
}

func forbidden(a *Attributes, format string, args ...any) *apierrors.StatusError {
	name := a.Name
	if name == "" && a.Object != nil {
		if name = a.Object.GetName(); name == "" {
			name = a.Object.GetGenerateName()
		}
	}
	if name == "" {
		name = "Unknown"
	}
	return apierrors.NewForbidden(schema.GroupResource{Group: a.Resource.Group, Resource: a.Resource.Name}, name, fmt.Errorf(format, args...))
}

// invalid returns a rejection that Kubernetes reports as a validation error, although it depends on
// the cluster's state or on the user.
func invalid(a *Attributes, path *field.Path, format string, args ...any) error {
	kind := schema.GroupKind{Group: a.Resource.Group, Kind: a.Resource.Kind}
	return apierrors.NewInvalid(kind, a.Name, field.ErrorList{field.Forbidden(path, fmt.Sprintf(format, args...))})
}

func rejectTerminatingCRD(_ context.Context, a *Attributes, _ Cluster) error {
	if a.Resource.Ending != "" {
		return forbidden(a, "%s", a.Resource.Ending)
	}
	return nil
}

func requireActiveNamespace(ctx context.Context, a *Attributes, cluster Cluster) error {
	if a.Namespace == "" || !a.Resource.Namespaced {
		return nil
	}
	found, err := cluster.Get(ctx, schema.GroupResource{Resource: "namespaces"}, "", a.Namespace)
	if err != nil {
		return err
	}
	ns, ok := found.(*corev1.Namespace)
	if !ok {
		return apierrors.NewNotFound(schema.GroupResource{Resource: "namespaces"}, a.Namespace)
	}
	if ns.Status.Phase != corev1.NamespaceTerminating {
		return nil
	}
	rejection := forbidden(a, "unable to create new content in namespace %s because it is being terminated", a.Namespace)
	rejection.ErrStatus.Details.Causes = append(rejection.ErrStatus.Details.Causes, metav1.StatusCause{
		Type:    corev1.NamespaceTerminatingCause,
		Message: fmt.Sprintf("namespace %s is being terminated", a.Namespace),
		Field:   "metadata.namespace",
	})
	return rejection
}

func protectSystemNamespaces(_ context.Context, a *Attributes, _ Cluster) error {
	switch a.Name {
	case metav1.NamespaceDefault, metav1.NamespaceSystem, metav1.NamespacePublic:
		return forbidden(a, "this namespace may not be deleted")
	}
	return nil
}
