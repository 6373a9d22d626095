package cache

import (
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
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
	set, err := o.forms().fields.get(o.large(), func() (fields.Set, error) {
		obj, err := o.Decoded()
		if err != nil {
			return nil, err
		}
		return FieldsOf(o.resource, obj), nil
	})
	return set[name], err
}

// Labels returns the object's labels, which are shared and must not be modified.
func (o *Object) Labels() (map[string]string, error) {
	if o.large() {
		return o.forms().labels.get(true, func() (map[string]string, error) { return labelsOf(o.Metadata()) })
	}
	return labelsOf(o.Decoded())
}

func labelsOf(obj metav1.Object, err error) (map[string]string, error) {
	if err != nil {
		return nil, err
	}
	return obj.GetLabels(), nil
}
