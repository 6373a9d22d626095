package cluster

import (
	"cmp"
	"context"
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/xebec-io/xebec/internal/apis/manifestapi"
)

const maxCreations = 100

// Manifest is YAML with any number of documents.
type Manifest struct {
	YAML      string `json:"yaml"`
	Namespace string `json:"namespace"` // for the objects that name none
}

// Creation is the outcome for one object of a Manifest.
type Creation struct {
	Ref
	Error string `json:"error,omitempty"`
}

// Create creates the objects in order. As with kubectl create, one that is rejected does not stop
// the others, and none that exists is changed.
func (c *Client) Create(ctx context.Context, m Manifest) ([]Creation, error) {
	objects, err := manifestapi.File{Name: "YAML", Text: m.YAML}.Objects()
	if err != nil {
		return nil, badRequest("%v", err)
	} else if len(objects) == 0 || len(objects) > maxCreations {
		return nil, badRequest("the YAML has %d objects: give 1 to %d", len(objects), maxCreations)
	}
	kinds, err := c.Kinds(ctx)
	if err != nil {
		return nil, err
	}
	results := make([]Creation, len(objects))
	for i, o := range objects {
		o.SetNamespace(cmp.Or(o.GetNamespace(), m.Namespace))
		if results[i].Ref, err = c.create(ctx, kinds, o); err != nil {
			results[i].Error = err.Error()
		}
	}
	return results, nil
}

func (c *Client) create(ctx context.Context, kinds []Kind, o *unstructured.Unstructured) (Ref, error) {
	gvk := o.GroupVersionKind()
	i := slices.IndexFunc(kinds, func(k Kind) bool { return k.Group == gvk.Group && k.Kind == gvk.Kind })
	if i < 0 {
		return Ref{Kind: gvk.Kind, Name: o.GetName()}, badRequest("the cluster has no kind %s; if its definition is new, try again in 10 seconds", gvk.GroupKind())
	}
	kind := kinds[i]
	kind.Version = gvk.Version
	o.SetNamespace(kind.scope(o.GetNamespace()))
	options := metav1.CreateOptions{FieldManager: fieldManager, FieldValidation: metav1.FieldValidationStrict}
	_, err := c.dynamic.Resource(kind.gvr()).Namespace(o.GetNamespace()).Create(ctx, o, options)
	return Ref{kind.ID, o.GetNamespace(), o.GetName()}, err
}
