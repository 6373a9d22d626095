package history

import (
	"strconv"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/xebec-io/xebec/apiserver/codec"
	"github.com/xebec-io/xebec/apiserver/internal/changelog"
	"github.com/xebec-io/xebec/internal/apis/historyapi"
)

// objectKey identifies an object in the log. Without a name, it is its whole stream.
type objectKey struct {
	changelog.Stream
	name string
}

func keyOf(e changelog.Entry) objectKey { return objectKey{e.Stream, e.Name} }

func (a *api) objectOf(e changelog.Entry) historyapi.Object {
	resource := a.resourceOf(e.Prefix)
	o := historyapi.Object{Group: resource.Group, Resource: resource.Resource, Kind: e.Kind, Name: e.Name}
	if !o.IsNamespace() {
		o.Namespace = e.Namespace
	}
	return o
}

var verbNames = [...]historyapi.Verb{changelog.Create: historyapi.Created, changelog.Update: historyapi.Updated, changelog.Delete: historyapi.Deleted}

func (a *api) changeOf(e changelog.Entry) historyapi.Change {
	return historyapi.Change{
		Object: a.objectOf(e), Revision: int64(e.Revision), Time: e.Time.UTC(), Verb: verbNames[e.Verb],
		User: e.User, Manager: e.Manager, Automatic: e.Automatic, Owner: e.Owner,
	}
}

// before returns an object before a change, or nil if that is not known.
func (r *request) before(e changelog.Entry) (*unstructured.Unstructured, error) {
	value, err := r.view.Before(r.ctx, e)
	return r.decode(e.Prefix, value), err
}

// current returns an object as it is, or nil.
func (r *request) current(key objectKey) (*unstructured.Unstructured, error) {
	pair, err := r.view.Current(r.ctx, key.Stream, key.name)
	o := r.decode(key.Prefix, pair.Value)
	if o != nil {
		o.SetResourceVersion(strconv.FormatInt(int64(pair.ModRevision), 10))
	}
	return o, err
}

// decode returns nil for a value that is absent or cannot be read. A custom resource stays in its
// stored version, so neither its definition nor a conversion webhook is needed.
func (r *request) decode(prefix string, value []byte) *unstructured.Unstructured {
	o, resource := &unstructured.Unstructured{}, r.builtIn[prefix]
	if resource == nil {
		if o.UnmarshalJSON(value) != nil {
			return nil
		}
		return o
	}
	typed, err := codec.Load(resource, value)
	if err != nil {
		return nil
	}
	if !r.wholeObjects {
		typed.SetManagedFields(nil) // Converting them is half of the work.
	}
	if o.Object, err = runtime.DefaultUnstructuredConverter.ToUnstructured(typed); err != nil {
		return nil
	}
	o.SetGroupVersionKind(resource.GroupVersion().WithKind(resource.Kind))
	return o
}

// isExcluded is excluded for a result of decode.
func (a *api) isExcluded(prefix string, o *unstructured.Unstructured) bool {
	if a.builtIn[prefix] == nil {
		return false
	}
	typed := a.builtIn[prefix].New()
	return runtime.DefaultUnstructuredConverter.FromUnstructured(o.Object, typed) == nil && excluded(typed)
}

// useServedVersion converts the states of a custom resource whose version is no longer served, so
// that they can be written again. It calls no webhook, which could hold up all other objects.
func (r *request) useServedVersion(id historyapi.Object, states ...*unstructured.Unstructured) error {
	table, resource := r.Table.View(), id.GroupResource()
	served := table.Named(resource)
	for _, o := range states {
		if o == nil || served == nil || table.Kind(o.GroupVersionKind()) != nil {
			continue
		}
		definition, err := r.current(objectKey{changelog.Stream{Prefix: "apiextensions.k8s.io/customresourcedefinitions"}, resource.String()})
		if definition == nil {
			return err
		}
		if strategy, _, _ := unstructured.NestedString(definition.Object, "spec", "conversion", "strategy"); strategy == "None" {
			o.SetAPIVersion(served.GroupVersion().String())
		}
	}
	return nil
}
