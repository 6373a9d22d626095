// Package admission implements admission control: the rules that mutate or reject an object, based
// on other objects in the cluster, after it is decoded and before it is stored. It contains the
// built-in admission plugins and runs admission webhooks and policies.
//
// [Admit] is the mutating phase and [Check] the validating phase. The rules and their error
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

// Operation is what happens to an object.
type Operation uint8

// The operations.
const (
	Create Operation = 1 << iota
	Update
	Delete
	Connect // to a container or through a proxy

	always = Create | Update | Delete | Connect
)

// Attributes describe a change that asks for admission.
type Attributes struct {
	Operation   Operation
	User        *authn.User // nil: the server itself
	DryRun      bool
	Warn        func(string)            // tells the client; nil: nobody listens
	Annotate    func(key, value string) // adds something to the request's entry in the audit log; nil: there is none
	Resource    *registry.Resource
	Subresource string
	Namespace   string
	Name        string // empty at a creation without a name
	Object, Old registry.Object
	Manager     string                // of the fields that are changed
	Deletion    *metav1.DeleteOptions // of a Delete
	// Sent is the kind of Object and Old where they are what an action is sent, and not of the Resource.
	Sent schema.GroupVersionKind
	// Admitted changes follow from an action. Webhooks and policies have seen that, and are not asked again.
	Admitted bool

	rounds rounds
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

// kind is that of Object and Old for who sees the change by a row.
func (a *Attributes) kind(as *registry.Resource) schema.GroupVersionKind {
	if !a.Sent.Empty() {
		return a.Sent
	}
	return as.GroupVersion().WithKind(as.Kind)
}

// convert returns an object as another version of its kind.
func (a *Attributes) convert(obj registry.Object, from, to *registry.Resource) (registry.Object, error) {
	if obj == nil || from == to || !a.Sent.Empty() {
		return obj, nil
	}
	return registry.Convert(obj, from, to)
}

// replace gives Object another content. Whoever holds the object sees it.
func (a *Attributes) replace(with registry.Object) {
	reflect.ValueOf(a.Object).Elem().Set(reflect.ValueOf(with).Elem())
}

// Cluster is what the rules see of the objects. What it returns is shared: read only.
type Cluster interface {
	// Get returns an object, nil if there is none.
	Get(ctx context.Context, resource schema.GroupResource, namespace, name string) (registry.Object, error)
	// List returns the objects of a namespace, or of all if it is empty. It may be behind by a moment.
	List(resource schema.GroupResource, namespace string) ([]registry.Object, error)
	// Versions returns the other versions in which a kind is served.
	Versions(*registry.Resource) []*registry.Resource
	// Kind returns the row of a kind, nil if it is not served here.
	Kind(schema.GroupVersionKind) *registry.Resource
	// Find returns an object in the version of a row, nil if there is none.
	Find(ctx context.Context, r *registry.Resource, namespace, name string) (registry.Object, error)
	// All returns the objects of a row, of a namespace or of all. It may be behind by a moment.
	All(r *registry.Resource, namespace string) ([]registry.Object, error)
	// Made returns what make turns every object of a kind into. It is kept as long as an object stays as it is: nobody else may make something of the same kind.
	Made(resource schema.GroupResource, make func(registry.Object) any) ([]any, error)
	// Merge returns an object with what a patch sets in it, by the rules of server-side apply.
	Merge(kind schema.GroupVersionKind, obj registry.Object, patch map[string]any) (registry.Object, error)
	// Allowed reports whether somebody may do something, and why not.
	Allowed(authz.Attributes) (ok bool, reason string)
	// On reports whether a plugin is switched on.
	On(plugin string) bool
	// Ask calls a webhook.
	Ask(ctx context.Context, server *webhook.Server, question, answer any) error
}

// step is a row of the table.
type step struct {
	plugin string    // Kubernetes' name, by which it is switched on and off; empty: it always holds
	on     Operation // one or several
	kind   string    // a resource; empty: every one
	do     func(context.Context, *Attributes, Cluster) error
}

var steps = []step{
	{"", Create, "", kindStays},                                  // a kind whose definition is being deleted takes nothing new
	{"NamespaceLifecycle", Create, "", namespaceIsThere},         // nothing new in a namespace that is missing or ends
	{"NamespaceLifecycle", Delete, "namespaces", namespaceMayGo}, // the cluster's own namespaces stay
	{"TaintNodesByCondition", Create, "nodes", taintNewNode},
	{"AlwaysPullImages", Create | Update, "pods", pullAlways},
	{"ServiceAccount", Create, "pods", giveServiceAccount},                      // every pod has one, and its token
	{"DefaultTolerationSeconds", Create | Update, "pods", tolerateFailures},     // a pod outlives its node's failure by five minutes
	{"Priority", Create | Update, "pods", setPriority},                          // a class stands for a number
	{"LimitRanger", Create, "pods", giveLimits},                                 // containers that ask for nothing get what their namespace gives
	{"RuntimeClass", Create, "pods", applyRuntimeClass},                         // a runtime has its price and its nodes
	{"DefaultStorageClass", Create, "persistentvolumeclaims", giveStorageClass}, // a claim without a class gets one
	{"DefaultIngressClass", Create, "ingresses", giveIngressClass},              // an ingress without a class gets one
	{"ExtendedResourceToleration", Create | Update, "pods", tolerateExtendedResources},
	{"StorageObjectInUseProtection", Create, "", protectStorage},
	{"PodTopologyLabels", Create, "pods", copyTopology},
}

// actions are about what is sent to an action of an object, and never stored.
var actions = []step{
	{"PodTopologyLabels", Create, "", copyTopology},
}

// actionChecks judge it.
var actionChecks = []step{
	{"NodeRestriction", Create, "", restrictNode},
	{"ValidatingAdmissionPolicy", always, "", askPolicies},
	{"ValidatingAdmissionWebhook", always, "", askWebhooks},
}

// wishes are what users want to be changed.
var wishes = []step{
	{"MutatingAdmissionPolicy", Create | Update | Connect, "", mutateByPolicies},
	{"MutatingAdmissionWebhook", always, "", mutateByWebhooks},
}

// checks come after validation and change nothing.
var checks = []step{
	{"", Create | Update, "", guardDevices},
	{"", Update, "", guardPodCertificate},
	{"NodeRestriction", Create | Update | Delete, "", restrictNode},
	{"ServiceAccount", Create | Update, "", limitSecrets},
	{"LimitPodHardAntiAffinityTopology", Create | Update, "pods", limitAntiAffinity},
	{"AlwaysPullImages", Create | Update, "pods", checkPullAlways},
	{"Priority", Create | Update, "priorityclasses", oneDefault},                // pods without a class have one at most
	{"LimitRanger", Create, "pods", keepLimits},                                 // nobody asks for more than his namespace allows
	{"LimitRanger", Update, "", keepLimitsOfResize},                             // nor by a resize
	{"LimitRanger", Create | Update, "persistentvolumeclaims", keepClaimLimits}, // nor for a larger volume
	{"PodSecurity", Create | Update, "namespaces", checkLevels},                 // a namespace's labels name levels that exist
	{"PodSecurity", Create | Update, "", keepSecurity},                          // no pod may do more than its namespace's level allows
	{"PersistentVolumeClaimResize", Update, "persistentvolumeclaims", checkExpansion},
	{"RuntimeClass", Create, "pods", checkOverhead},
	{"CertificateApproval", Update, "", guardApproval},
	{"CertificateSigning", Update, "", guardSigning},
	{"ClusterTrustBundleAttest", Create | Update, "clustertrustbundles", guardTrustBundle},
	{"CertificateSubjectRestriction", Create, "certificatesigningrequests", guardSubject},
	{"DenyServiceExternalIPs", Create | Update, "services", denyExternalIPs},
	{"NodeDeclaredFeatureValidator", Update, "", checkNodeFeatures},
	{"PodResizeValidator", Update, "", checkResizeFits},
	{"ValidatingAdmissionPolicy", Create | Update | Delete, "", askPolicies},  // users' own rules
	{"ValidatingAdmissionWebhook", Create | Update | Delete, "", askWebhooks}, // and those that only a program of theirs knows
}

// Admit lets every rule that concerns a change look at it before it is validated. Rules may change Object; an error refuses the change.
func Admit(ctx context.Context, a *Attributes, cluster Cluster) error {
	return mutate(ctx, steps, a, cluster)
}

// mutate runs steps and users' wishes, and both again if a wish has changed something.
func mutate(ctx context.Context, steps []step, a *Attributes, cluster Cluster) error {
	if err := run(ctx, steps, a, cluster); err != nil {
		return err
	}
	if err := run(ctx, wishes, a, cluster); err != nil || !a.rounds.changed {
		return err
	}
	before := a.Object.DeepCopyObject()
	if err := run(ctx, steps, a, cluster); err != nil {
		return err
	}
	if !semantic.Equal(before, a.Object) {
		a.rounds.somethingChanged()
	}
	a.rounds.second = true
	return run(ctx, wishes, a, cluster)
}

// Check asks the rules that judge the object as it would be stored.
func Check(ctx context.Context, a *Attributes, cluster Cluster) error {
	return run(ctx, checks, a, cluster)
}

// AdmitSent lets the rules change and judge what is sent to an action.
func AdmitSent(ctx context.Context, a *Attributes, cluster Cluster) error {
	if err := mutate(ctx, actions, a, cluster); err != nil {
		return err
	}
	return run(ctx, actionChecks, a, cluster)
}

func run(ctx context.Context, steps []step, a *Attributes, cluster Cluster) error {
	for _, s := range steps {
		builtIn := a.Resource.Unmarshal == nil // a custom kind may have the name of one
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

// invalid is a refusal that Kubernetes counts as validation, although it depends on the cluster or on who asks.
func invalid(a *Attributes, path *field.Path, format string, args ...any) error {
	kind := schema.GroupKind{Group: a.Resource.Group, Kind: a.Resource.Kind}
	return apierrors.NewInvalid(kind, a.Name, field.ErrorList{field.Forbidden(path, fmt.Sprintf(format, args...))})
}

func kindStays(_ context.Context, a *Attributes, _ Cluster) error {
	if a.Resource.Ending != "" {
		return forbidden(a, "%s", a.Resource.Ending)
	}
	return nil
}

func namespaceIsThere(ctx context.Context, a *Attributes, cluster Cluster) error {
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
	refusal := forbidden(a, "unable to create new content in namespace %s because it is being terminated", a.Namespace)
	refusal.ErrStatus.Details.Causes = append(refusal.ErrStatus.Details.Causes, metav1.StatusCause{
		Type:    corev1.NamespaceTerminatingCause,
		Message: fmt.Sprintf("namespace %s is being terminated", a.Namespace),
		Field:   "metadata.namespace",
	})
	return refusal
}

func namespaceMayGo(_ context.Context, a *Attributes, _ Cluster) error {
	switch a.Name {
	case metav1.NamespaceDefault, metav1.NamespaceSystem, metav1.NamespacePublic:
		return forbidden(a, "this namespace may not be deleted")
	}
	return nil
}
