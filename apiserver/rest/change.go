package rest

import (
	"errors"
	"net/http"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	metav1validation "k8s.io/apimachinery/pkg/apis/meta/v1/validation"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/xebec-io/xebec/apiserver/audit"
	"github.com/xebec-io/xebec/apiserver/authn"
	"github.com/xebec-io/xebec/apiserver/authz"
	"github.com/xebec-io/xebec/apiserver/codec"
	"github.com/xebec-io/xebec/apiserver/registry"
	"github.com/xebec-io/xebec/apiserver/write"
)

func (c *call) create() error {
	o := &metav1.CreateOptions{}
	if err := decodeOptions(c.query, o, metav1validation.ValidateCreateOptions); err != nil {
		return err
	}
	obj, err := c.sent(o.FieldValidation)
	if err != nil {
		return err
	}
	if err := c.mayGrant(obj, nil); err != nil {
		return err
	}
	created, err := c.api.Writer.Create(c.context(), c.target(o.DryRun, c.manager(o.FieldManager)), obj)
	if err != nil {
		return err
	}
	return c.object(http.StatusCreated, created)
}

// sent reads an object of the row's kind from the body.
func (c *call) sent(validation string) (registry.Object, error) {
	obj := c.row.New()
	return obj, c.decode(obj, c.kind(), validation)
}

func (c *call) update() error {
	o := &metav1.UpdateOptions{}
	if err := decodeOptions(c.query, o, metav1validation.ValidateUpdateOptions); err != nil {
		return err
	}
	obj, err := c.sent(o.FieldValidation)
	if err != nil {
		return err
	}
	return c.change(c.target(o.DryRun, c.manager(o.FieldManager)), func(old registry.Object) (registry.Object, error) {
		if old == nil {
			if err := c.api.MayCreate(c.r); err != nil {
				return nil, err
			}
		}
		return obj.DeepCopyObject().(registry.Object), nil
	})
}

func (c *call) change(t write.Target, wish func(old registry.Object) (registry.Object, error)) error {
	obj, created, err := c.api.Writer.Update(c.context(), t, func(old registry.Object) (registry.Object, error) {
		obj, err := wish(old)
		if err == nil {
			err = c.mayGrant(obj, old)
		}
		return obj, err
	})
	switch {
	case err != nil:
		return err
	case created:
		return c.object(http.StatusCreated, obj)
	}
	return c.object(http.StatusOK, obj)
}

// mayGrant refuses what would give somebody more rights than its author has: roles, their bindings, and policies that read objects.
func (c *call) mayGrant(obj, old registry.Object) error {
	user, _ := authn.InProcess(c.r)
	err := authz.Grant{User: user, Namespace: c.Namespace, Object: obj, Old: old}.Check(c.api.Policy)
	switch {
	case apierrors.IsNotFound(err):
		return err
	case err != nil:
		return apierrors.NewForbidden(c.groupResource(), obj.GetName(), err)
	}
	return c.mayReadParams(obj, old)
}

func (c *call) delete() error {
	o, err := c.deleteOptions()
	if err != nil {
		return err
	}
	c.warnOfOrphans(o)
	obj, removed, err := c.api.Writer.Delete(c.context(), c.target(o.DryRun, ""), o)
	if err != nil {
		return err
	}
	if !removed || c.row.ReturnDeleted {
		return c.object(http.StatusOK, obj)
	}
	last, err := obj.Decoded()
	if err != nil {
		return err
	}
	return c.value(http.StatusOK, success(&metav1.StatusDetails{Name: c.Name, Group: c.row.Group, Kind: c.row.Name, UID: last.GetUID()}), statusKind)
}

// warnOfOrphans tells who deletes a job without a word about its pods that they stay.
func (c *call) warnOfOrphans(o *metav1.DeleteOptions) {
	//lint:ignore SA1019 old clients still say it this way
	silent := o.PropagationPolicy == nil && o.OrphanDependents == nil
	if silent && c.row.LeavesDependents && c.row.Kind == "Job" {
		c.warn("child pods are preserved by default when jobs are deleted; " +
			"set propagationPolicy=Background to remove them or set propagationPolicy=Orphan to suppress this warning")
	}
}

// deleteOptions come in the body or, without one, in the query.
func (c *call) deleteOptions() (*metav1.DeleteOptions, error) {
	o := &metav1.DeleteOptions{}
	data, err := c.body()
	if err != nil {
		return nil, err
	}
	if len(data) == 0 {
		return o, decodeOptions(c.query, o, metav1validation.ValidateDeleteOptions)
	}
	format, err := bodyFormat(c.r.Header.Get("Content-Type"))
	if err != nil {
		return nil, err
	}
	body := codec.Body{Format: format, Data: data, Validation: metav1.FieldValidationIgnore}
	if _, err := body.Decode(o, metav1.SchemeGroupVersion.WithKind("DeleteOptions")); err != nil {
		return nil, err
	}
	audit.From(c.context()).Sent(o, schema.GroupVersionKind{Version: "v1", Kind: "DeleteOptions"})
	return o, invalidOptions(o, metav1validation.ValidateDeleteOptions(o))
}

// deleteCollection deletes what a list with the same options returns, one by one.
func (c *call) deleteCollection() error {
	o, err := c.deleteOptions()
	if err != nil {
		return err
	}
	c.warnOfOrphans(o)
	p, err := c.selectPage()
	if err != nil {
		return err
	}
	deleted := &page{ListMeta: p.ListMeta}
	for _, object := range p.objects {
		obj, err := object.Decoded()
		if err != nil {
			return err
		}
		t := c.target(o.DryRun, "")
		t.Namespace, t.Name = obj.GetNamespace(), obj.GetName()
		last, _, err := c.api.Writer.Delete(c.context(), t, o.DeepCopy())
		if apierrors.IsNotFound(err) {
			continue
		}
		if err != nil {
			return err
		}
		deleted.objects = append(deleted.objects, last)
	}
	return c.page(deleted)
}

// stored returns the newest state of an object of the core group.
func (c *call) stored(resource, namespace, name string) (registry.Object, error) {
	row := c.api.core(resource)
	if row == nil {
		return nil, errors.New("no resource " + resource + " is served")
	}
	o, err := c.api.Writer.Get(c.context(), row, namespace, name)
	if err != nil {
		return nil, err
	}
	return o.Decoded()
}
