// Package historyapi has the types and the client of the change history that the API server keeps.
// docs/reference/format/history.md describes the requests.
package historyapi

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
)

// The paths on the API port. Their handlers authorize by the resources that a response shows.
const (
	ChangesPath = "/xebec/v1/history/changes"
	StatesPath  = "/xebec/v1/history/states"
)

// UndoManager is the field manager by which the history shows an undo.
const UndoManager = "xebec-undo"

// RestoresClaim is the annotation with the UID of the deleted claim that a claim replaces.
const RestoresClaim = "xebec.io/restores-claim"

// Object identifies an API object, whatever its UID.
type Object struct {
	Group     string `json:"group,omitempty"`
	Resource  string `json:"resource"`
	Kind      string `json:"kind"`
	Namespace string `json:"namespace,omitempty"`
	Name      string `json:"name"`
}

// String returns the object as kubectl writes it, without the namespace: "deployment/web".
func (o Object) String() string { return strings.ToLower(o.Kind) + "/" + o.Name }

// GroupResource returns the object's resource.
func (o Object) GroupResource() schema.GroupResource {
	return schema.GroupResource{Group: o.Group, Resource: o.Resource}
}

// IsNamespace reports whether the object is a Namespace.
func (o Object) IsNamespace() bool { return o.Group == "" && o.Resource == "namespaces" }

// Defines returns the resource that the object defines, if it is a CustomResourceDefinition.
func (o Object) Defines() (_ schema.GroupResource, ok bool) {
	return schema.ParseGroupResource(o.Name), o.Group == "apiextensions.k8s.io" && o.Resource == "customresourcedefinitions"
}

// Contains reports whether o is the namespace or the definition of another object, which is then
// deleted with it.
func (o Object) Contains(other Object) bool {
	defined, ok := o.Defines()
	return ok && defined == other.GroupResource() || o.IsNamespace() && o.Name == other.Namespace
}

// Verb says what a change did. An object counts as deleted from the start of its deletion.
type Verb string

// The verbs.
const (
	Created Verb = "created"
	Updated Verb = "updated"
	Deleted Verb = "deleted"
)

// Change is one write to an object.
type Change struct {
	Object   Object    `json:"object"`
	Revision int64     `json:"revision"` // the resourceVersion that it gave the object
	Time     time.Time `json:"time"`
	Verb     Verb      `json:"verb"`
	User     string    `json:"user"`
	Manager  string    `json:"manager,omitempty"` // the field manager; a deletion has none
	// Automatic is set for what the cluster's components did, and operators to the objects they own.
	Automatic bool `json:"automatic,omitempty"`
	// Owner is the object's controller, or else its first owner, as KIND/NAME.
	Owner string `json:"owner,omitempty"`
	// Fields are the first differences of an update, and MoreFields counts the rest. An update has
	// none if the state before or after it is no longer kept.
	Fields     []Field `json:"fields,omitempty"`
	MoreFields int     `json:"moreFields,omitempty"`
	// Consequences are the automatic changes that followed from this one, oldest first.
	Consequences []Change `json:"consequences,omitempty"`
}

// Author returns the user, and the program if that is known.
func (c Change) Author() string {
	if c.Manager == "" || c.Automatic {
		return c.User
	}
	return c.User + " (" + c.Manager + ")"
}

// Replaces reports whether c creates an object that its user has deleted within the minute before, as
// `kubectl replace --force` does. To that user, the two are one change.
func (c Change) Replaces(earlier Change) bool {
	return c.Verb == Created && earlier.Verb == Deleted && c.Object == earlier.Object && c.User == earlier.User &&
		earlier.Revision < c.Revision && c.Time.Sub(earlier.Time) < time.Minute
}

// Changes is the response of ChangesPath.
type Changes struct {
	Coverage
	// Items are the changes of people, newest first, followed by the automatic changes that are no
	// consequence of one.
	Items []Change `json:"items"`
	// More and MoreAutomatic are set if Query.Limit left out older changes.
	More          bool `json:"more,omitempty"`
	MoreAutomatic bool `json:"moreAutomatic,omitempty"`
}

// Flat returns the items and their consequences, newest first.
func (c *Changes) Flat() (all []Change) {
	for _, item := range c.Items {
		all, item.Consequences = append(all, item.Consequences...), nil
		all = append(all, item)
	}
	slices.SortFunc(all, func(a, b Change) int { return cmp.Compare(b.Revision, a.Revision) })
	return all
}

// Coverage says how complete a response is.
type Coverage struct {
	Revision int64     `json:"revision"` // of the store when it was read
	Begins   time.Time `json:"begins"`   // nothing is known of earlier changes
	// Missing describes changes in the requested period that are no longer kept.
	Missing []string `json:"missing,omitempty"`
	// Restricted is set if there are kinds in the request's scope that the user may not list.
	Restricted bool `json:"restricted,omitempty"`
}

// State is an object at an earlier point and now. A nil state means that it did not exist.
type State struct {
	Object Object                     `json:"object"`
	Then   *unstructured.Unstructured `json:"then,omitempty"`
	Now    *unstructured.Unstructured `json:"now,omitempty"`
	// Final is the object just before its latest deletion since, unless that is Then.
	Final *unstructured.Unstructured `json:"final,omitempty"`
	// Unknown is set if the earlier state is no longer kept.
	Unknown bool `json:"unknown,omitempty"`
	// Last is the latest change since that was not automatic, without its fields.
	Last *Change `json:"last,omitempty"`
}

// States is the response of StatesPath: the named object, or else those that have changed since the
// point, except the pods of controllers.
type States struct {
	Coverage
	Items []State `json:"items"`
}

// Purged is the response to a DELETE of StatesPath.
type Purged struct {
	States int `json:"states"`
}
