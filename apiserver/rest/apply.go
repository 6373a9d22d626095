package rest

import (
	"errors"
	"net/http"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	kjson "sigs.k8s.io/json"
	"sigs.k8s.io/yaml"

	"github.com/xebec-io/xebec/apiserver/bounds"
	"github.com/xebec-io/xebec/apiserver/codec"
	"github.com/xebec-io/xebec/apiserver/ownership"
	"github.com/xebec-io/xebec/apiserver/registry"
)

// apply implements server-side apply. The client sends all fields that it manages, and the object
// is created if it does not exist. managedFields records which manager owns which field.
func (c *call) apply(p *patch, dryRun []string) error {
	t := c.target(dryRun, "")
	t.Upsert, t.Applier = true, p.manager
	part := ownership.Part{GroupVersionKind: c.kind(), Subresource: c.Subresource}
	return c.change(t, func(old registry.Object) (registry.Object, error) {
		if old == nil && c.Subresource == "" {
			if err := c.api.MayCreate(c.r); err != nil {
				return nil, err
			}
		}
		obj, err := c.applied(part, old, p)
		if err == nil && c.resource.Default != nil {
			c.resource.Default(obj)
		}
		return obj, err
	})
}

// applied returns the result of applying a patch's configuration to old.
func (c *call) applied(part ownership.Part, old registry.Object, p *patch) (registry.Object, error) {
	data, err := bounds.YAML(p.data)
	if err != nil {
		return nil, apierrors.NewBadRequest("error decoding patch: error converting YAML to JSON: " + err.Error())
	}
	if err := bounds.JSON(data, c.resource.New()); err != nil {
		return nil, err
	}
	desired := map[string]any{}
	if err := kjson.UnmarshalCaseSensitivePreserveInts(data, &desired); err != nil {
		return nil, apierrors.NewBadRequest("error decoding patch: " + err.Error())
	}
	obj, err := c.api.Ledger.Apply(part, old, desired, p.manager, p.force)
	if err != nil {
		if known := apierrors.APIStatus(nil); errors.As(err, &known) {
			return nil, err
		}
		// This is an unknown field, for which Kubernetes also returns 500.
		return nil, statusError(http.StatusInternalServerError, "", err.Error())
	}
	if p.validation == metav1.FieldValidationIgnore {
		return obj, nil
	}
	if _, err := yaml.YAMLToJSONStrict(p.data); err != nil {
		if p.validation == metav1.FieldValidationStrict {
			return nil, apierrors.NewBadRequest("error strict decoding patch: " + err.Error())
		}
		for _, text := range codec.StrictWarnings([]error{err}) {
			c.warn(text)
		}
	}
	return obj, nil
}
