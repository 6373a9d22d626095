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

// Object is an API object of any kind: what Kubernetes' generated types are by themselves.
type Object interface {
	runtime.Object
	metav1.Object
}

// Resource is one row. The functions may be nil where a kind needs nothing. They are called with objects of the type that
// New returns, and may change only the object named obj. Where obj is being created, old is nil.
//
// A creation passes Default, PrepareCreate, Validate, Allocate; an update Default, PrepareUpdate, Validate, Allocate. Then the object
// is written together with its Claims.
type Resource struct {
	Group, Version, Kind string
	ListKind             string // empty: the kind with "List" behind it
	Name                 string // plural, as in the path: "pods"
	Singular             string
	ShortNames           []string
	Categories           []string // "all"
	Namespaced           bool

	// Remote kinds are served by another API server: the row is there so that discovery tells of them. It has nothing of what follows but Verbs and Actions. Without a kind it only has those.
	Remote bool
	// Stale marks a remote row that has only Group and Version: which kinds there are is not known now.
	Stale bool

	// Prefix is where Kubernetes keeps the kind below /registry/ ("pods", "minions", "services/specs").
	Prefix string
	// StoreAs and FromStore convert between the served type and the stored one where they differ (events.k8s.io/v1 is stored as v1). What StoreAs returns says its kind.
	StoreAs   func(Object) (Object, error)
	FromStore func(Object) (Object, error)

	New     func() Object
	NewList func() runtime.Object
	// Unmarshal reads JSON into an object that New returned, where its Go type does not tell which fields there are. Strict errors are about fields that are unknown or come twice.
	Unmarshal func(data []byte, obj Object) (strict []error, err error)
	// Types tells which lists of the kind are maps or sets, for server-side apply. Nil: client-go knows it.
	Types func() (managedfields.TypeConverter, error)
	// Schema describes a kind in OpenAPI whose Go type does not. Version 2 can say less than 3.
	Schema func(version int) *spec.Schema

	// Default fills in what the client left out. It runs on every decoded object, also on those read from the store.
	Default func(obj Object)
	// PrepareCreate drops what a client may not set at creation, such as the status, and sets the first generation. It runs before Validate.
	PrepareCreate func(obj Object)
	// Author writes into a new object who made it. It runs after PrepareCreate.
	Author func(obj Object, user *authn.User)
	// PrepareUpdate keeps what an update of the main resource may not touch, such as the status, and raises the generation when the wish (spec) changed.
	PrepareUpdate func(obj, old Object)
	// Validate checks everything but ObjectMeta, which the machinery checks for every kind (ValidName decides on the name).
	Validate func(obj, old Object) field.ErrorList
	// ValidName returns what is wrong with a name; prefix is true for a generateName. Nil: a DNS subdomain.
	ValidName func(name string, prefix bool) []string
	// BareFinalizers lets finalizers have names without a domain, as those of custom kinds may.
	BareFinalizers bool
	// Warnings are sent to the client in Warning headers.
	Warnings func(obj, old Object) []string
	// Deprecated is a warning for everybody who uses this version of the kind.
	Deprecated string

	// Claims are names that at most one object may hold at a time, as keys below /registry/ (a service's addresses and node ports). They are
	// taken and given back in the transaction that writes the object.
	Claims func(obj Object) []string
	// Allocate fills in what the server chooses at creation or update (addresses, ports). taken reports whether a claim is held. It is called again when another
	// writer took a claim first.
	Allocate func(obj, old Object, taken func(claim string) bool) *field.Error

	// GracePeriod is how long (in seconds) a deletion waits for the object's owner to finish; asked is what the client wants, or nil. 0 deletes at once. Nil: always at once.
	GracePeriod func(obj Object, asked *int64) int64

	// Fields are the values that field selectors can ask for, beside metadata.name and metadata.namespace.
	Fields func(obj Object) fields.Set

	// Columns and Cells make `kubectl get`; Cells returns one value a column, also for those of priority 1 (-o wide). Ages are counted to now.
	Columns []metav1.TableColumnDefinition
	Cells   func(obj Object, now time.Time) []any

	// Status, when set, serves the status subresource: it gets an update in obj and must bring everything but the status back to old.
	Status         func(obj, old Object)
	ValidateStatus func(obj, old Object) field.ErrorList
	// Scale, when set, serves the scale subresource.
	Scale *Scale
	// Parts are other subresources of this sort.
	Parts []Part
	// Actions are the subresources that do something with the object. The machinery knows each by its name; here they are declared for discovery.
	Actions []Action
	// Verbs are those that the resource has ("create" only for bindings). Nil: all of them.
	Verbs metav1.Verbs

	// Finalize, when set, serves the finalize subresource, as Status does: everything but the kind's own finalizers comes back from old.
	Finalize func(obj, old Object)
	// Held reports whether such a finalizer still keeps a deleted object (a namespace's spec.finalizers). Nil: never.
	Held func(obj Object) bool
	// LeavesDependents: a deletion that does not say what becomes of the objects that belong to this one leaves them alone. It is so for kinds that were there before owner references.
	LeavesDependents bool
	// Terminating marks an object whose deletion has begun and waits for others (a namespace's phase).
	Terminating func(obj Object)

	// Cleanup is a finalizer that every deletion adds: somebody has to tidy up first.
	Cleanup string
	// Ending says why nothing new of this kind can be created, if so.
	Ending string

	// CreateOnUpdate lets a PUT create the object; RequireVersion refuses an update that does not say which resourceVersion it is based on.
	CreateOnUpdate, RequireVersion bool
	// ReturnDeleted answers a deletion with the object instead of a Status.
	ReturnDeleted bool
	// Large marks a kind whose objects take megabytes when decoded and are seldom read. The watch
	// cache keeps only their stored bytes, and decodes them on demand.
	Large bool
	// Expire removes objects this long after their last change (events: an hour). 0: never.
	Expire time.Duration
	// Index is the field selector that many watchers use, each with one value ("spec.nodeName"). They are woken only by what concerns them.
	Index string
	// IndexPath has the protobuf numbers of the fields that lead to it, so that no object is decoded for it. It comes with every Index.
	IndexPath []protowire.Number
}

// Scale connects a kind with autoscaling/v1 Scale.
type Scale struct {
	// Path is where the wished number stands in the object. Nil: spec.replicas.
	Path []string
	// Unset reports whether it stands there. Nil: always.
	Unset    func(obj Object) bool
	Replicas func(obj Object) (spec, status int32, selector string)
	Set      func(obj Object, replicas int32)
}

// Part is a subresource that shows the whole object and changes some of it, as status does.
type Part struct {
	Name string
	// Prepare gets an update in obj and must bring everything else back to old.
	Prepare  func(obj, old Object)
	Validate func(obj, old Object) field.ErrorList
}

// Part returns the part of this name, or nil.
func (r *Resource) Part(name string) *Part {
	for i := range r.Parts {
		if r.Parts[i].Name == name {
			return &r.Parts[i]
		}
	}
	return nil
}

// Action is a subresource with a behaviour of its own, such as pods/log.
type Action struct {
	Name string
	// Group, Version and Kind are of the object that a client sends, or of the resource where it sends none.
	Group, Version, Kind string
	Verbs                metav1.Verbs
}

// proxied passes any request on to the object itself.
func proxied(kind string) Action {
	return Action{Name: "proxy", Version: "v1", Kind: kind, Verbs: metav1.Verbs{"create", "delete", "get", "patch", "update"}}
}

// GroupVersion is the row's API group and version.
func (r *Resource) GroupVersion() schema.GroupVersion {
	return schema.GroupVersion{Group: r.Group, Version: r.Version}
}

// List is the kind of a list of the row's objects.
func (r *Resource) List() string {
	if r.ListKind != "" {
		return r.ListKind
	}
	return r.Kind + "List"
}

// Convert returns an object as another version of its kind, both of which are stored in the same place.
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

// Named is a copy of an object that says its kind, which those of the cache do not. What it points to is shared.
func Named(obj Object, kind schema.GroupVersionKind) Object {
	shallow := reflect.New(reflect.TypeOf(obj).Elem())
	shallow.Elem().Set(reflect.ValueOf(obj).Elem())
	named := shallow.Interface().(Object)
	if says := named.GetObjectKind(); says.GroupVersionKind() != kind { // an unstructured one says it in a map, which is shared
		says.SetGroupVersionKind(kind)
	}
	return named
}
