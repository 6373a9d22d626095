package rest

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"sync/atomic"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	metav1validation "k8s.io/apimachinery/pkg/apis/meta/v1/validation"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/xebec-io/xebec/apiserver/audit"
	"github.com/xebec-io/xebec/apiserver/authn"
	"github.com/xebec-io/xebec/apiserver/authz"
	"github.com/xebec-io/xebec/apiserver/cache"
	"github.com/xebec-io/xebec/apiserver/codec"
	"github.com/xebec-io/xebec/apiserver/registry"
	"github.com/xebec-io/xebec/apiserver/write"
	"github.com/xebec-io/xebec/internal/component"
)

func (c *call) create() error {
	o := &metav1.CreateOptions{}
	if err := decodeOptions(c.query, o, metav1validation.ValidateCreateOptions); err != nil {
		return err
	}
	obj, err := c.decodeObject(o.FieldValidation)
	if err != nil {
		return err
	}
	if err := c.checkEscalation(obj, nil); err != nil {
		return err
	}
	created, err := c.api.Writer.Create(c.context(), c.target(o.DryRun, c.manager(o.FieldManager)), obj)
	if err != nil {
		return err
	}
	return c.object(http.StatusCreated, created)
}

// decodeObject decodes an object of the resource's kind from the request body.
func (c *call) decodeObject(validation string) (registry.Object, error) {
	obj := c.resource.New()
	return obj, c.decode(obj, c.kind(), validation)
}

func (c *call) update() error {
	o := &metav1.UpdateOptions{}
	if err := decodeOptions(c.query, o, metav1validation.ValidateUpdateOptions); err != nil {
		return err
	}
	obj, err := c.decodeObject(o.FieldValidation)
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

func (c *call) change(t write.Target, desired func(old registry.Object) (registry.Object, error)) error {
	obj, created, err := c.api.Writer.Update(c.context(), t, func(old registry.Object) (registry.Object, error) {
		obj, err := desired(old)
		if err == nil {
			err = c.checkEscalation(obj, old)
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

// checkEscalation rejects an object that would grant more permissions than its author has: a role,
// a role binding, or an admission policy that reads param objects.
func (c *call) checkEscalation(obj, old registry.Object) error {
	user := authn.UserFrom(c.context())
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
	if !removed || c.resource.ReturnDeleted {
		return c.object(http.StatusOK, obj)
	}
	last, err := obj.Decoded()
	if err != nil {
		return err
	}
	return c.value(http.StatusOK, success(&metav1.StatusDetails{Name: c.Name, Group: c.resource.Group, Kind: c.resource.Name, UID: last.GetUID()}), statusKind)
}

// warnOfOrphans warns a client that deletes a Job without a propagation policy that its pods will
// remain.
func (c *call) warnOfOrphans(o *metav1.DeleteOptions) {
	//lint:ignore SA1019 old clients still say it this way
	silent := o.PropagationPolicy == nil && o.OrphanDependents == nil
	if silent && c.resource.LeavesDependents && c.resource.Kind == "Job" {
		c.warn("child pods are preserved by default when jobs are deleted; " +
			"set propagationPolicy=Background to remove them or set propagationPolicy=Orphan to suppress this warning")
	}
}

// deleteOptions decodes DeleteOptions from the body or, if that is empty, from the query.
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

// deleteWorkers is the number of a collection's objects that are deleted at once. Their writes share
// an fsync.
const deleteWorkers = 16

// deleteCollection deletes the objects that a list with the same options returns. It starts no
// further deletion after one has failed.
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
	deleted := make([]*cache.Object, len(p.objects))
	var next atomic.Int64
	workers, failed := component.WithContext(c.context())
	for range min(deleteWorkers, len(deleted)) {
		workers.Go(func() (err error) {
			for i := int(next.Add(1)) - 1; i < len(deleted) && err == nil; i = int(next.Add(1)) - 1 {
				if err = context.Cause(failed); err == nil {
					deleted[i], err = c.deleteListed(p.objects[i], o)
				}
			}
			return err
		})
	}
	if err := workers.Wait(); err != nil {
		return err
	}
	return c.page(&page{ListMeta: p.ListMeta, objects: slices.DeleteFunc(deleted, func(o *cache.Object) bool { return o == nil })})
}

// deleteListed returns nil if the object is gone already.
func (c *call) deleteListed(listed *cache.Object, o *metav1.DeleteOptions) (*cache.Object, error) {
	obj, err := listed.Decoded()
	if err != nil {
		return nil, err
	}
	t := c.target(o.DryRun, "")
	t.Namespace, t.Name = obj.GetNamespace(), obj.GetName()
	options := o.DeepCopy()
	if o.Preconditions == nil { // A newer object of that name was never selected.
		options.Preconditions = metav1.NewUIDPreconditions(string(obj.GetUID()))
	}
	last, _, err := c.api.Writer.Delete(c.context(), t, options)
	if apierrors.IsNotFound(err) || o.Preconditions == nil && apierrors.IsConflict(err) {
		return nil, nil
	}
	return last, err
}

// stored reads an object of the core group from the store.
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
