// Package manifest reads the manifests that are built into Xebec: those of the add-ons and of the
// federation. Their kinds all have regular plurals, so it needs no discovery.
package manifest

import (
	"errors"
	"io"
	"strings"

	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/yaml"
	"k8s.io/client-go/dynamic"
)

// Parse returns the objects of a manifest. The variables are pairs of a name and its value.
func Parse(text []byte, variables ...string) (objects []*unstructured.Unstructured, err error) {
	decoder := yaml.NewYAMLOrJSONDecoder(strings.NewReader(strings.NewReplacer(variables...).Replace(string(text))), 4096)
	for {
		o := &unstructured.Unstructured{}
		if err := decoder.Decode(o); errors.Is(err, io.EOF) {
			return objects, nil
		} else if err != nil {
			return nil, err
		}
		objects = append(objects, o)
	}
}

// Resource returns the resource of an object.
func Resource(o *unstructured.Unstructured) schema.GroupVersionResource {
	resource, _ := meta.UnsafeGuessKindToResource(o.GroupVersionKind())
	return resource
}

// Client returns the client for an object's resource and namespace.
func Client(client dynamic.Interface, o *unstructured.Unstructured) dynamic.ResourceInterface {
	return client.Resource(Resource(o)).Namespace(o.GetNamespace())
}
