package cache

import (
	"strings"

	"k8s.io/apimachinery/pkg/fields"

	"github.com/xebec-io/xebec/apiserver/codec"
	"github.com/xebec-io/xebec/apiserver/registry"
)

// FieldsOf returns the selectable fields of an object.
func FieldsOf(r *registry.Resource, obj registry.Object) fields.Set {
	set := fields.Set{}
	if r.Fields != nil {
		set = r.Fields(obj)
	}
	set["metadata.name"] = obj.GetName()
	if r.Namespaced {
		set["metadata.namespace"] = obj.GetNamespace()
	}
	return set
}

// Field returns the value of a selectable field. Every node selects by the name and by the indexed
// field, so those are read without decoding the object.
func (o *Object) Field(name string) (string, error) {
	switch name {
	case "metadata.name":
		return o.Key[strings.LastIndexByte(o.Key, '/')+1:], nil
	case o.resource.Index:
		if value, ok := codec.Text(o.Value, o.resource.IndexPath); ok {
			return value, nil
		}
	}
	set, err := o.forms().fields.get(false, func() (fields.Set, error) {
		obj, err := o.Decoded()
		if err != nil {
			return nil, err
		}
		return FieldsOf(o.resource, obj), nil
	})
	return set[name], err
}
