package rest

import (
	"fmt"
	"net/http"
	"strings"

	autoscalingv1 "k8s.io/api/autoscaling/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	metav1validation "k8s.io/apimachinery/pkg/apis/meta/v1/validation"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/xebec-io/xebec/apiserver/admission"
	"github.com/xebec-io/xebec/apiserver/cache"
	"github.com/xebec-io/xebec/apiserver/ownership"
	"github.com/xebec-io/xebec/apiserver/registry"
	"github.com/xebec-io/xebec/apiserver/write"
)

var (
	scaleKind  = autoscalingv1.SchemeGroupVersion.WithKind("Scale")
	scaleVerbs = map[string]handler{"get": (*call).getScale, "update": (*call).updateScale, "patch": (*call).patchScale}
)

// scaleOf returns the Scale of an object.
func (c *call) scaleOf(obj registry.Object) *autoscalingv1.Scale {
	wanted, present, selector := c.resource.Scale.Replicas(obj)
	return &autoscalingv1.Scale{
		ObjectMeta: metav1.ObjectMeta{
			Name: obj.GetName(), Namespace: obj.GetNamespace(), UID: obj.GetUID(),
			ResourceVersion: obj.GetResourceVersion(), CreationTimestamp: obj.GetCreationTimestamp(),
		},
		Spec:   autoscalingv1.ScaleSpec{Replicas: wanted},
		Status: autoscalingv1.ScaleStatus{Replicas: present, Selector: selector},
	}
}

func (c *call) getScale() error {
	o, err := c.api.Writer.Get(c.context(), c.resource, c.Namespace, c.Name)
	if err != nil {
		return err
	}
	obj, err := o.Decoded()
	if err != nil {
		return err
	}
	if c.resource.Scale.Unset != nil && c.resource.Scale.Unset(obj) {
		return apierrors.NewInternalError(fmt.Errorf("the spec replicas field %q does not exist", "."+strings.Join(c.resource.Scale.Path, ".")))
	}
	return c.scale(o)
}

func (c *call) scale(o *cache.Object) error {
	obj, err := o.Decoded()
	if err != nil {
		return err
	}
	return c.value(http.StatusOK, c.scaleOf(obj), scaleKind)
}

func (c *call) updateScale() error {
	o := &metav1.UpdateOptions{}
	if err := decodeOptions(c.query, o, metav1validation.ValidateUpdateOptions); err != nil {
		return err
	}
	wanted := &autoscalingv1.Scale{}
	if err := c.decode(wanted, scaleKind, o.FieldValidation); err != nil {
		return err
	}
	return c.changeScale(o.DryRun, func(old *autoscalingv1.Scale) (*autoscalingv1.Scale, error) {
		wanted := wanted.DeepCopy() // the update may be retried
		c.api.Ledger.Update(ownership.ScalePart, old, wanted, c.manager(o.FieldManager))
		return wanted, nil
	})
}

func (c *call) patchScale() error {
	p, o, err := c.readPatch()
	if err != nil {
		return err
	}
	return c.changeScale(o.DryRun, func(old *autoscalingv1.Scale) (*autoscalingv1.Scale, error) {
		if p.kind == types.ApplyYAMLPatchType {
			applied, err := c.applied(ownership.ScalePart, old, p)
			if err != nil {
				return nil, err
			}
			return applied.(*autoscalingv1.Scale), nil
		}
		wanted := &autoscalingv1.Scale{}
		if err := p.apply(old, wanted, scaleKind); err != nil {
			return nil, err
		}
		c.api.Ledger.Update(ownership.ScalePart, old, wanted, p.manager)
		return wanted, nil
	})
}

// changeScale writes the replica count and its field ownership to the parent object, as a regular
// update.
func (c *call) changeScale(dryRun []string, desired func(*autoscalingv1.Scale) (*autoscalingv1.Scale, error)) error {
	t := c.target(dryRun, "")
	t.Subresource, t.Admitted = "", true
	o, _, err := c.api.Writer.Update(c.context(), t, func(old registry.Object) (registry.Object, error) {
		if old == nil {
			return nil, apierrors.NewNotFound(c.groupResource(), c.Name)
		}
		account, before := ownership.Replicas(old.GetManagedFields(), c.resource), c.scaleOf(old)
		var err error
		if before.ManagedFields, err = account.ToSubresource(); err != nil {
			return nil, err
		}
		wanted, err := desired(before)
		if err != nil {
			return nil, err
		}
		sent := write.Sent{Operation: admission.Update, Kind: scaleKind, Object: wanted, Old: before}
		if err := c.api.Writer.AdmitSent(c.context(), c.target(dryRun, ""), sent); err != nil {
			return nil, err
		}
		if wanted.Name != c.Name {
			return nil, apierrors.NewBadRequest("the name of the object (" + wanted.Name + ") does not match the name on the URL (" + c.Name + ")")
		}
		if n := wanted.Spec.Replicas; n < 0 {
			return nil, apierrors.NewInvalid(scaleKind.GroupKind(), c.Name, field.ErrorList{
				field.Invalid(field.NewPath("spec", "replicas"), n, "must be greater than or equal to 0"),
			})
		}
		obj := old.DeepCopyObject().(registry.Object)
		c.resource.Scale.Set(obj, wanted.Spec.Replicas)
		obj.SetResourceVersion(wanted.ResourceVersion)
		entries, err := account.ToParent(wanted.ManagedFields)
		if err != nil {
			return nil, err
		}
		obj.SetManagedFields(entries)
		return obj, nil
	})
	if err != nil {
		return err
	}
	return c.scale(o)
}
