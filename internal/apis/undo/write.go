package undo

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/client-go/dynamic"

	"github.com/xebec-io/xebec/internal/apis/historyapi"
	"github.com/xebec-io/xebec/internal/kube/notfound"
)

var errUnbound = apierrors.NewBadRequest("it was created, but is not bound to its volume: `xebec why` has the reason")

func (c *Client) resource(s Step) dynamic.ResourceInterface {
	version := cmp.Or(s.desired, s.now).GroupVersionKind().Version
	return c.dynamic.Resource(s.Object.GroupResource().WithVersion(version)).Namespace(s.Object.Namespace)
}

// over returns a copy of o that updates present, provided that this has not changed.
func over(o, present *unstructured.Unstructured) *unstructured.Unstructured {
	o = o.DeepCopy()
	adopt(o, present, []string{"status"}, []string{"metadata", "uid"}, []string{"metadata", "resourceVersion"}, []string{"metadata", "managedFields"})
	return o
}

// write takes a step. It can be repeated, also after a request whose response was lost. References to
// owners that do not exist yet are left for finish.
func (r *run) write(ctx context.Context, s Step) error {
	if s.Action == Delete || s.Action == Replace {
		if err := r.delete(ctx, s); err != nil || s.Action == Delete {
			return err
		}
	}
	desired := r.owners.rewrite(s.desired, false)
	present, err := r.resource(s).Get(ctx, s.Object.Name, metav1.GetOptions{})
	switch {
	case apierrors.IsNotFound(err) && s.Action == Update:
		return errChanged
	case apierrors.IsNotFound(err):
		present, err = r.create(ctx, s, desired)
	case err != nil:
	case present.GetDeletionTimestamp() != nil:
		return errTerminating
	default:
		err = r.update(ctx, s, desired, present)
	}
	if err != nil {
		return err
	}
	r.owners[s.desired.GetUID()] = present.GetUID()
	return r.rebind(ctx, s, present)
}

// plannedFor reports whether an object has not changed since the plan. The plan has a custom resource
// as it is stored, without the defaults that its definition has gained since.
func (s Step) plannedFor(present *unstructured.Unstructured) bool {
	return present.GetResourceVersion() == s.now.GetResourceVersion() || len(historyapi.Diff(present, s.now, false)) == 0
}

func (r *run) delete(ctx context.Context, s Step) error {
	present, err := r.resource(s).Get(ctx, s.Object.Name, metav1.GetOptions{})
	if err == nil && present.GetUID() == s.now.GetUID() && present.GetDeletionTimestamp() == nil {
		if !s.plannedFor(present) {
			return errChanged
		}
		options := metav1.NewRVDeletionPrecondition(present.GetResourceVersion())
		options.PropagationPolicy = new(metav1.DeletePropagationBackground)
		err = r.resource(s).Delete(ctx, s.Object.Name, *options)
	}
	if notfound.Object(err) {
		return nil
	}
	return err
}

// update also serves a creation that a controller has anticipated, as of the default service account.
func (r *run) update(ctx context.Context, s Step, desired, present *unstructured.Unstructured) error {
	state := historyapi.State{Object: s.Object, Then: desired, Now: present}
	if why := (situation{}).obstacle(state, Update); why != "" {
		return apierrors.NewBadRequest(why)
	}
	desired = reverted(state)
	if len(historyapi.Diff(present, desired, false)) == 0 {
		return nil
	}
	expected := ownsFields(present) || metav1.GetControllerOf(present) != nil || s.Object.String() == "serviceaccount/default"
	if s.Action == Update {
		expected = s.plannedFor(present)
	}
	if !expected {
		return errChanged
	}
	_, err := r.resource(s).Update(ctx, over(desired, present), metav1.UpdateOptions{FieldManager: historyapi.UndoManager})
	return err
}

func (r *run) create(ctx context.Context, s Step, o *unstructured.Unstructured) (*unstructured.Unstructured, error) {
	o.SetManagedFields(nil)
	for {
		created, err := r.resource(s).Create(ctx, o, metav1.CreateOptions{FieldManager: historyapi.UndoManager})
		if apierrors.IsAlreadyExists(err) {
			return nil, apierrors.NewConflict(s.Object.GroupResource(), s.Object.Name, err)
		}
		// In the first round, a Service that is about to be deleted may hold the address.
		if resourceOf(s.Object) != "services" || !apierrors.IsInvalid(err) || r.round == 0 {
			return created, err
		}
		lost := dropAddress(o, err)
		if lost == "" {
			return nil, err
		}
		r.remarks = append(r.remarks, Remark{s.Object, "it gets " + lost})
	}
}

// dropAddress removes from a Service what an error says it cannot have, and describes that.
func dropAddress(service *unstructured.Unstructured, err error) (lost string) {
	if strings.Contains(err.Error(), "spec.clusterIP") && hasAddress(service) {
		adopt(service, &unstructured.Unstructured{}, serviceAddress...)
		return "a new cluster IP, because its own is taken"
	}
	for i, port := range items(service, "spec", "ports") {
		if number := port["nodePort"]; number != nil && strings.Contains(err.Error(), fmt.Sprintf("spec.ports[%d].nodePort", i)) {
			delete(port, "nodePort")
			return fmt.Sprintf("a new node port, because %v is taken", number)
		}
	}
	if number, found, _ := unstructured.NestedInt64(service.Object, "spec", "healthCheckNodePort"); found && strings.Contains(err.Error(), "spec.healthCheckNodePort") {
		unstructured.RemoveNestedField(service.Object, "spec", "healthCheckNodePort")
		return fmt.Sprintf("a new port for health checks, because %d is taken", number)
	}
	return ""
}

// rebind gives a claim the volume that the history shows its predecessor to have had. For a user
// who may not, the binder does it, provided that the namespace is still the same.
func (r *run) rebind(ctx context.Context, s Step, claim *unstructured.Unstructured) error {
	name := text(claim, "spec", "volumeName")
	if resourceOf(s.Object) != claims || name == "" || s.deleted == nil {
		return nil
	}
	volume, err := r.typed.CoreV1().PersistentVolumes().Get(ctx, name, metav1.GetOptions{})
	if err == nil && volume.DeletionTimestamp == nil && volume.Spec.ClaimRef != nil && slices.Contains(s.deleted, volume.Spec.ClaimRef.UID) {
		volume.Spec.ClaimRef.UID = claim.GetUID()
		_, err = r.typed.CoreV1().PersistentVolumes().Update(ctx, volume, metav1.UpdateOptions{FieldManager: historyapi.UndoManager})
	}
	if apierrors.IsForbidden(err) {
		return nil
	}
	return err
}

// finish sets the owners, and gives the fields back to their earlier managers. Otherwise the next
// server-side apply, as by Helm, would conflict with the undo.
func (r *run) finish(ctx context.Context, s Step) error {
	o, err := r.resource(s).Get(ctx, s.Object.Name, metav1.GetOptions{})
	if notfound.Object(err) {
		return apierrors.NewBadRequest("it was restored, but has been deleted again: `xebec history` shows by whom")
	} else if err != nil {
		return err
	}
	refs := o.GetOwnerReferences()
	for _, ref := range r.owners.rewrite(s.desired, false).GetOwnerReferences() {
		if !slices.ContainsFunc(refs, func(has metav1.OwnerReference) bool { return has.UID == ref.UID }) {
			refs = append(refs, ref)
		}
	}
	if len(refs) > len(o.GetOwnerReferences()) {
		o.SetOwnerReferences(refs)
		if o, err = r.resource(s).Update(ctx, o, metav1.UpdateOptions{FieldManager: historyapi.UndoManager}); err != nil {
			return err
		}
	}
	if ownsFields(o) {
		o.SetManagedFields(earlierManagers(s.desired, o))
		if _, err := r.resource(s).Update(ctx, o, metav1.UpdateOptions{FieldManager: historyapi.UndoManager}); err != nil {
			return err
		}
	}
	if resourceOf(s.Object) == claims && s.Action == Create && text(o, "spec", "volumeName") != "" && text(o, "status", "phase") != string(corev1.ClaimBound) {
		return errUnbound
	}
	return nil
}

// earlierManagers returns those of the earlier object, with the present ones of the status. The undo
// must own fields of present. An entry that it has changed gets the undo's time: by that, `xebec why`
// knows which pods have started with other values.
func earlierManagers(earlier, present *unstructured.Unstructured) []metav1.ManagedFieldsEntry {
	now := present.GetManagedFields()
	entries := slices.DeleteFunc(earlier.GetManagedFields(), func(e metav1.ManagedFieldsEntry) bool { return e.Subresource == "status" || isOurs(e) })
	for i := range entries {
		if !slices.ContainsFunc(now, func(e metav1.ManagedFieldsEntry) bool { return equality.Semantic.DeepEqual(e, entries[i]) }) {
			entries[i].Time = now[slices.IndexFunc(now, isOurs)].Time
		}
	}
	entries = append(entries, slices.DeleteFunc(now, func(e metav1.ManagedFieldsEntry) bool { return e.Subresource != "status" })...)
	if len(entries) == 0 {
		return []metav1.ManagedFieldsEntry{{}} // An empty list would leave them unchanged.
	}
	return entries
}
