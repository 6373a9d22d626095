package write

import (
	"context"
	"fmt"
	"strconv"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	apivalidation "k8s.io/apimachinery/pkg/api/validation"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/xebec-io/xebec/apiserver/admission"
	"github.com/xebec-io/xebec/apiserver/cache"
	"github.com/xebec-io/xebec/apiserver/ownership"
	"github.com/xebec-io/xebec/apiserver/registry"
)

// Update updates an object, or creates it if the resource allows create-on-update or t.Upsert is
// set.
//
// desired returns the desired object given the current one, which is nil if there is none. It may
// be called more than once and must not modify old. Update takes ownership of its result.
func (w *Writer) Update(ctx context.Context, t Target, desired func(old registry.Object) (registry.Object, error)) (o *cache.Object, created bool, err error) {
	var emptied registry.Object // the final state, if this update completes a deletion
	o, removed, err := w.change(ctx, &t, func(old *cache.Object) (verdict, error) {
		created, emptied = old == nil, nil
		if old == nil {
			return w.createByUpdate(ctx, &t, desired)
		}
		before, err := old.Decoded()
		if err != nil {
			return verdict{}, err
		}
		obj, err := desired(before)
		if err != nil {
			return verdict{}, err
		}
		w.trackFields(&t, before, obj)
		if err := w.prepareUpdate(ctx, &t, obj, before); err != nil {
			return verdict{}, err
		}
		ownership.IgnoreTimestampChanges(obj, before)
		if deletionDone(t.Resource, obj, before) {
			emptied = obj
			return verdict{}, nil
		}
		return verdict{object: obj}, nil
	})
	if err != nil {
		return nil, false, err
	}
	if removed && emptied != nil { // respond with the object as the client updated it
		o = cache.NewObject(t.Resource, o.Key, o.Revision, o.Value, emptied)
	}
	return o, created, nil
}

func (w *Writer) createByUpdate(ctx context.Context, t *Target, desired func(registry.Object) (registry.Object, error)) (verdict, error) {
	if !t.Resource.CreateOnUpdate && !t.Upsert || t.Subresource != "" {
		return verdict{}, apierrors.NewNotFound(t.groupResource(), t.Name)
	}
	obj, err := desired(nil)
	if err != nil {
		return verdict{}, err
	}
	if uid := obj.GetUID(); uid != "" {
		return verdict{}, conflict(t, "Precondition failed: UID in precondition: %v, UID in object meta: ", uid)
	}
	if err := matchName(t, obj); err != nil {
		return verdict{}, err
	}
	clearSystemFields(obj)
	obj.SetResourceVersion("")
	w.trackFields(t, nil, obj)
	if err := admission.Admit(ctx, t.attributes(admission.Create, obj, nil), cluster{w}); err != nil {
		return verdict{}, err
	}
	if err := matchName(t, obj); err != nil { // a webhook may have changed it
		return verdict{}, err
	}
	w.fillSystemFields(obj)
	if t.Resource.PrepareCreate != nil {
		t.Resource.PrepareCreate(obj)
	}
	if t.Resource.Author != nil && t.User != nil {
		t.Resource.Author(obj, t.User)
	}
	return verdict{object: obj}, w.finishCreate(ctx, t, obj)
}

// prepareUpdate turns the requested object into the one to store, or rejects it. It checks
// preconditions, then runs mutating admission, the resource's update strategy, validation,
// allocation and validating admission.
func (w *Writer) prepareUpdate(ctx context.Context, t *Target, obj, old registry.Object) error {
	if err := matchName(t, obj); err != nil {
		return err
	}
	if uid := obj.GetUID(); uid != "" && uid != old.GetUID() {
		return conflict(t, "Precondition failed: UID in precondition: %v, UID in object meta: %v", uid, old.GetUID())
	}
	if err := matchVersion(t, obj, old); err != nil {
		return err
	}
	r := t.Resource
	prepare, validate := r.PrepareUpdate, r.Validate
	switch t.Subresource {
	case "status":
		prepare, validate = r.Status, r.ValidateStatus
	case "finalize":
		prepare = r.Finalize
	default:
		if part := r.Part(t.Subresource); part != nil {
			prepare, validate = part.Prepare, part.Validate
		}
	}
	dropDuplicateOwners(t, obj)
	if err := admission.Admit(ctx, t.attributes(admission.Update, obj, old), cluster{w}); err != nil {
		return err
	}
	obj.SetGeneration(old.GetGeneration())
	if prepare != nil {
		prepare(obj, old)
	}
	keepSystemFields(obj, old)
	path := field.NewPath("metadata")
	errs := apivalidation.ValidateObjectMetaAccessor(obj, r.Namespaced, apivalidation.ValidateNameFunc(anyName), path)
	errs = append(errs, apivalidation.ValidateObjectMetaAccessorUpdate(obj, old, path)...)
	errs = append(errs, newFinalizers(r, obj, old.GetFinalizers())...)
	if movesVolume(t) {
		errs = append(errs, validate(obj, nil)...)
	} else if validate != nil {
		errs = append(errs, validate(obj, old)...)
	}
	if len(errs) > 0 {
		return invalid(t, errs)
	}
	if t.Subresource == "" {
		if err := w.allocate(ctx, t, obj, old); err != nil {
			return err
		}
	}
	if err := admission.Validate(ctx, t.attributes(admission.Update, obj, old), cluster{w}); err != nil {
		return err
	}
	if t.Subresource == "" {
		w.warnOf(t, obj, old)
	}
	return nil
}

// anyName accepts every name. The name of an existing object was validated at its creation,
// possibly under older rules.
func anyName(string, bool) []string { return nil }

func matchName(t *Target, obj registry.Object) error {
	if err := matchNamespace(t, obj); err != nil {
		return err
	}
	if obj.GetName() == "" {
		return apierrors.NewBadRequest(fmt.Sprintf("the name of the object (%s based on URL) was undeterminable: name must be provided", t.Name))
	}
	if obj.GetName() != t.Name {
		return apierrors.NewBadRequest(fmt.Sprintf("the name of the object (%s) does not match the name on the URL (%s)", obj.GetName(), t.Name))
	}
	return nil
}

// matchVersion checks the resourceVersion precondition: an update that carries a resourceVersion
// fails with Conflict unless that is the current one.
func matchVersion(t *Target, obj, old registry.Object) error {
	version := obj.GetResourceVersion()
	switch {
	case version == old.GetResourceVersion():
		return nil
	case version == "" || version == "0":
		if !t.Resource.RequireVersion {
			obj.SetResourceVersion(old.GetResourceVersion()) // an unconditional update
			return nil
		}
		// Kubernetes names the resource in this error, not the kind.
		resource := schema.GroupKind{Group: t.Resource.Group, Kind: t.Resource.Name}
		return apierrors.NewInvalid(resource, t.Name, field.ErrorList{
			field.Invalid(field.NewPath("metadata", "resourceVersion"), 0, "must be specified for an update"),
		})
	}
	if _, err := strconv.ParseUint(version, 10, 64); err != nil {
		return apierrors.NewInvalid(t.groupKind(), t.Name, field.ErrorList{
			field.Invalid(field.NewPath("metadata", "resourceVersion"), version, err.Error()),
		})
	}
	return conflict(t, "the object has been modified; please apply your changes to the latest version and try again")
}

// keepSystemFields preserves the metadata that an update cannot change.
func keepSystemFields(obj, old registry.Object) {
	obj.SetUID(old.GetUID())
	obj.SetSelfLink("")
	if created := old.GetCreationTimestamp(); !created.IsZero() {
		obj.SetCreationTimestamp(created)
	}
	if old.GetDeletionTimestamp() != nil {
		obj.SetDeletionTimestamp(old.GetDeletionTimestamp())
	}
	if old.GetDeletionGracePeriodSeconds() != nil && obj.GetDeletionGracePeriodSeconds() == nil {
		obj.SetDeletionGracePeriodSeconds(old.GetDeletionGracePeriodSeconds())
	}
}

// Act applies a server-side modification to an existing object, such as binding a pod, and retries
// on conflict. It skips admission and validation. change receives a copy of the current object and
// may be called more than once.
func (w *Writer) Act(ctx context.Context, t Target, change func(obj registry.Object) error) error {
	_, _, err := w.change(ctx, &t, func(old *cache.Object) (verdict, error) {
		if old == nil {
			return verdict{}, apierrors.NewNotFound(t.groupResource(), t.Name)
		}
		before, err := old.Decoded()
		if err != nil {
			return verdict{}, err
		}
		obj := before.DeepCopyObject().(registry.Object)
		return verdict{object: obj}, change(obj)
	})
	return err
}
