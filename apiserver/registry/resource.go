// Package registry is the table of the resources that the API server serves. Each is described by a
// [Resource], in a file that holds its defaulting, validation, update strategy and table columns.
//
// The code that serves a Resource (packages cache, write and rest) is mostly generic. The main
// exceptions are the subresources and reviews that package rest implements, such as binding,
// eviction and exec, and the handling of ResourceQuotas in package write.
//
// The package does no I/O. Its rules are those of Kubernetes 1.37.
package registry

import (
	"reflect"
	"time"

	"google.golang.org/protobuf/encoding/protowire"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/managedfields"
	"k8s.io/apimachinery/pkg/util/validation/field"
	"k8s.io/kube-openapi/pkg/validation/spec"

	"github.com/xebec-io/xebec/apiserver/authn"
)

// Object is an API object of any kind. Kubernetes' generated types implement it.
type Object interface {
	runtime.Object
	metav1.Object
}

// Resource describes one served resource; it is a row of the [Table]. Functions that a resource
// does not need may be nil. They are called with objects of the type that New returns, and may
// modify only obj. old is nil for a create.
//
// A create runs Default, PrepareCreate, Validate and Allocate. An update runs Default,
// PrepareUpdate, Validate and Allocate. The object is then written together with its Claims.
type Resource struct {
	Group, Version, Kind string
	ListKind             string // empty: Kind + "List"
	Name                 string // plural, as in the path: "pods"
	Singular             string
	ShortNames           []string
	Categories           []string // such as "all"
	Namespaced           bool

	// Remote marks a resource of an aggregated API server, which is listed only for discovery. Of
	// the fields below it sets only Verbs and Actions. If its Kind is empty, it has only
	// subresources.
	Remote bool
	// Stale marks a placeholder for an aggregated API whose discovery has failed. It has only Group
	// and Version.
	Stale bool

	// Prefix is the key prefix below /registry/, as in Kubernetes ("pods", "minions",
	// "services/specs").
	Prefix string
	// StoreAs and FromStore convert between the served type and the stored type where they differ
	// (events.k8s.io/v1 is stored as v1). The result of StoreAs has its kind set.
	StoreAs   func(Object) (Object, error)
	FromStore func(Object) (Object, error)

	New     func() Object
	NewList func() runtime.Object
	// Unmarshal decodes JSON into an object from New. It is set for custom resources, whose Go type
	// does not define their fields. strict lists the unknown and duplicate fields.
	Unmarshal func(data []byte, obj Object) (strict []error, err error)
	// Types returns the type converter that tells server-side apply which lists are maps or sets.
	// If it is nil, client-go's schema of the built-in types is used.
	Types func() (managedfields.TypeConverter, error)
	// Schema returns the OpenAPI schema of a custom resource. OpenAPI v2 can express less than v3.
	Schema func(version int) *spec.Schema

	// Default applies defaults. It runs on every decoded object, including those read from the
	// store.
	Default func(obj Object)
	// PrepareCreate clears the fields that a client may not set on create, such as the status, and
	// sets the first generation. It runs before Validate.
	PrepareCreate func(obj Object)
	// Author records the requesting user in a new object. It runs after PrepareCreate.
	Author func(obj Object, user *authn.User)
	// PrepareUpdate restores the fields that an update of the main resource may not change, such as
	// the status, and increments the generation if the spec has changed.
	PrepareUpdate func(obj, old Object)
	// Validate validates everything except ObjectMeta, which package write validates for every
	// resource, using ValidName for the name.
	Validate func(obj, old Object) field.ErrorList
	// ValidName returns the errors in a name; prefix is true for a generateName. Nil requires a DNS
	// subdomain.
	ValidName func(name string, prefix bool) []string
	// BareFinalizers allows finalizer names without a domain, as custom resources do.
	BareFinalizers bool
	// Warnings are sent to the client in Warning headers.
	Warnings func(obj, old Object) []string
	// Deprecated is a deprecation warning that is sent with every request for this version.
	Deprecated string

	// Claims returns an object's exclusive allocations, such as a Service's cluster IPs and node
	// ports, as keys below /registry/. At most one object holds each key. They are acquired and
	// released in the transaction that writes the object.
	Claims func(obj Object) []string
	// Allocate fills in the values that the server allocates on create or update (cluster IPs,
	// ports). taken reports whether a key of Claims is held. Allocate is called again if another
	// writer takes a key first.
	Allocate func(obj, old Object, taken func(claim string) bool) *field.Error

	// GracePeriod returns the grace period of a deletion in seconds; asked is the client's value,
	// or nil. A result of 0, or a nil function, means immediate deletion.
	GracePeriod func(obj Object, asked *int64) int64

	// Fields returns the fields that field selectors can use, besides metadata.name and
	// metadata.namespace.
	Fields func(obj Object) fields.Set

	// Columns and Cells define the Table that `kubectl get` prints. Cells returns one value per
	// column, including the columns of priority 1 (-o wide). Ages are relative to now.
	Columns []metav1.TableColumnDefinition
	Cells   func(obj Object, now time.Time) []any

	// Status enables the status subresource. It must reset everything in obj except the status to
	// old.
	Status         func(obj, old Object)
	ValidateStatus func(obj, old Object) field.ErrorList
	// Scale enables the scale subresource.
	Scale *Scale
	// Parts are further subresources that work like status.
	Parts []Part
	// Actions are the subresources with their own behaviour. Package rest implements each by name;
	// they are declared here for discovery.
	Actions []Action
	// Verbs lists the supported verbs (for bindings, only "create"). Nil means all.
	Verbs metav1.Verbs

	// Finalize enables the finalize subresource. Like Status, it must reset everything except the
	// finalizers in the spec to old.
	Finalize func(obj, old Object)
	// Held reports whether such finalizers (a namespace's spec.finalizers) still block the
	// deletion. Nil means never.
	Held func(obj Object) bool
	// LeavesDependents makes Orphan the default propagation policy of a deletion. It is set for
	// resources that predate owner references.
	LeavesDependents bool
	// Terminating updates an object whose deletion has begun but is blocked, for example a
	// namespace's phase.
	Terminating func(obj Object)

	// Cleanup is a finalizer that is added on every deletion, so that a controller can clean up
	// first.
	Cleanup string
	// Ending is set while the resource's CRD is terminating. It is the message with which creates
	// are rejected.
	Ending string

	// CreateOnUpdate allows a PUT to create the object. RequireVersion rejects an update without a
	// resourceVersion.
	CreateOnUpdate, RequireVersion bool
	// ReturnDeleted makes a delete respond with the object instead of a Status.
	ReturnDeleted bool
	// Large marks a kind whose objects take megabytes when decoded and are seldom read. The watch
	// cache keeps only their stored bytes, and decodes them on demand.
	Large bool
	// Opaque marks a kind that is mostly users' data. Its largest objects are treated as with Large.
	Opaque bool
	// DefaultsMetadata says that Default may add labels or annotations to those that are stored.
	DefaultsMetadata bool
	// Expire is the TTL of objects after their last update (an hour for events). 0 means none.
	Expire time.Duration
	// Index is a field by which the watch cache indexes objects and watchers, because many watchers
	// select one value each ("spec.nodeName"). An event then wakes only the matching watchers.
	Index string
	// IndexPath holds the protobuf field numbers of the indexed field, so that it can be read
	// without decoding the object. It is required with Index.
	IndexPath []protowire.Number
}

// Scale maps a resource to autoscaling/v1 Scale.
type Scale struct {
	// Path is the path of the desired replica count. Nil means spec.replicas.
	Path []string
	// Unset reports whether that field is missing. Nil means that it is always present.
	Unset    func(obj Object) bool
	Replicas func(obj Object) (spec, status int32, selector string)
	Set      func(obj Object, replicas int32)
}

// Part is a subresource that, like status, returns the whole object and updates a part of it.
type Part struct {
	Name string
	// Prepare must reset everything in obj except that part to old.
	Prepare  func(obj, old Object)
	Validate func(obj, old Object) field.ErrorList
}

// Part returns the named subresource from Parts, or nil.
func (r *Resource) Part(name string) *Part {
	for i := range r.Parts {
		if r.Parts[i].Name == name {
			return &r.Parts[i]
		}
	}
	return nil
}

// Action is a subresource with its own behaviour, such as pods/log.
type Action struct {
	Name string
	// Group, Version and Kind are those of the request body, or of the resource if there is no
	// body.
	Group, Version, Kind string
	Verbs                metav1.Verbs
}

// proxied returns the proxy subresource.
func proxied(kind string) Action {
	return Action{Name: "proxy", Version: "v1", Kind: kind, Verbs: metav1.Verbs{"create", "delete", "get", "patch", "update"}}
}

// GroupVersion returns the resource's API group and version.
func (r *Resource) GroupVersion() schema.GroupVersion {
	return schema.GroupVersion{Group: r.Group, Version: r.Version}
}

// List returns the resource's list kind.
func (r *Resource) List() string {
	if r.ListKind != "" {
		return r.ListKind
	}
	return r.Kind + "List"
}

// Convert converts an object between two versions of a resource that share their storage.
func Convert(obj Object, from, to *Resource) (_ Object, err error) {
	if from.StoreAs != nil {
		if obj, err = from.StoreAs(obj.DeepCopyObject().(Object)); err != nil {
			return nil, err
		}
	}
	if to.FromStore != nil {
		if obj, err = to.FromStore(obj); err != nil {
			return nil, err
		}
	}
	obj.GetObjectKind().SetGroupVersionKind(schema.GroupVersionKind{})
	return obj, nil
}

// Named returns a shallow copy of an object with its kind and apiVersion set. Objects from the
// watch cache have neither.
func Named(obj Object, kind schema.GroupVersionKind) Object {
	shallow := reflect.New(reflect.TypeOf(obj).Elem())
	shallow.Elem().Set(reflect.ValueOf(obj).Elem())
	named := shallow.Interface().(Object)
	if says := named.GetObjectKind(); says.GroupVersionKind() != kind {
		// An unstructured object keeps it in a shared map.
		says.SetGroupVersionKind(kind)
	}
	return named
}
