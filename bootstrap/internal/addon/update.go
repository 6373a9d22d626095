package addon

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/util/csaupgrade"

	"github.com/xebec-io/xebec/bootstrap/internal/phase"
	"github.com/xebec-io/xebec/internal/apis/federationapi"
	"github.com/xebec-io/xebec/internal/apis/federationmanifest"
	"github.com/xebec-io/xebec/internal/kube/manifest"
	"github.com/xebec-io/xebec/internal/kube/onmasters"
	"github.com/xebec-io/xebec/internal/release"
	"github.com/xebec-io/xebec/internal/wellknown/volumeid"
)

// Update moves the installed add-ons and the federation to this program, unless they run one of the
// builds. It keeps the user's changes, and saves each pod template for Restore. It installs no add-on
// that is missing. The result describes the rollouts that are not complete; call Update until it is
// empty.
func Update(ctx context.Context, config *rest.Config, c phase.Cluster, builds []string) (pending string, err error) {
	// Most calls only wait for rollouts, and need no manifest.
	parse := sync.OnceValues(func() ([][]*unstructured.Unstructured, error) { return manifestsWithPods(c) })
	return eachWorkload(ctx, config, func(client dynamic.Interface, w *workload) error {
		if slices.Contains(builds, w.build()) {
			return nil
		}
		manifests, err := parse()
		if err != nil {
			return err
		}
		before := saved{Template: w.template(), Available: w.incomplete() == ""}
		for _, objects := range manifests {
			if i := slices.IndexFunc(objects, w.is); i >= 0 {
				return w.updateFrom(ctx, client, objects[i], objects, before)
			}
		}
		// A workload without a manifest only gets the image.
		for _, container := range w.ownContainers() {
			container["image"] = release.Image()
		}
		stamp(w.Unstructured)
		save(w.Unstructured, before)
		return w.update(ctx)
	})
}

func manifestsWithPods(c phase.Cluster) ([][]*unstructured.Unstructured, error) {
	var manifests [][]*unstructured.Unstructured
	for _, a := range Standard() {
		if a == LoadBalancer || a == GatewayAPI || a == HelmCharts {
			continue // They have no pods.
		}
		objects, err := a.Objects(c, 1)
		if err != nil {
			return nil, err
		}
		manifests = append(manifests, objects)
	}
	hub, hubErr := federationmanifest.Hub(release.Image())
	member, memberErr := federationmanifest.Member(release.Image())
	return append(manifests, hub, member), errors.Join(hubErr, memberErr)
}

// Restore undoes Update for the add-ons that run none of the builds. Roles and admission policies stay,
// so those of a release must also suit the pods of the one before.
func Restore(ctx context.Context, config *rest.Config, builds []string) (pending string, err error) {
	return eachWorkload(ctx, config, func(_ dynamic.Interface, w *workload) error {
		before := w.saved()
		if before.Template == nil || slices.Contains(builds, w.build()) {
			return nil
		}
		if !hasField(w.Object, unusedPath...) { // The first Ingress has been created since.
			unstructured.RemoveNestedField(before.Template, unusedPath[2:]...)
		}
		if err := unstructured.SetNestedMap(w.Object, before.Template, "spec", "template"); err != nil {
			return err
		}
		save(w.Unstructured, saved{Available: before.Available})
		return w.update(ctx)
	})
}

// wideBindings grant so much that an administrator may have replaced them with narrower ones.
var wideBindings = []string{"xebec:federation:read-members", "xebec:federation:agent", "xebec:federation:hub"}

var unusedPath = []string{"spec", "template", "spec", "nodeSelector", unusedSelector}

// updateFrom applies the workload's manifest, after the objects that its new pods may need.
func (w *workload) updateFrom(ctx context.Context, client dynamic.Interface, own *unstructured.Unstructured, all []*unstructured.Unstructured, before saved) error {
	for _, o := range all {
		var err error
		switch kind := o.GetKind(); {
		case isRole(o):
			err = addRules(ctx, client, o)
		case strings.HasPrefix(kind, "ValidatingAdmissionPolicy"):
			err = setPolicy(ctx, client, o)
		case kind == "CustomResourceDefinition" && strings.HasSuffix(o.GetName(), "."+federationapi.Group):
			// With the old schema, the API server would drop the fields that the new pods write.
			_, err = manifest.Client(client, o).Apply(ctx, o.GetName(), o, metav1.ApplyOptions{FieldManager: federationapi.FieldManager, Force: true})
		case kind == "StorageClass":
			err = addKeepPeriod(ctx, client, o)
		case isWorkload(o), strings.HasSuffix(kind, "Class"), slices.Contains(wideBindings, o.GetName()):
			// A missing one was deleted on purpose.
		default:
			err = create(ctx, client, o)
		}
		if err != nil {
			return fmt.Errorf("%s %s: %w", o.GetKind(), o.GetName(), err)
		}
	}

	// The fields of whoever installed the workload move to the manager that applies, so that those
	// which the manifest no longer has are removed. The library moves only those of plain requests.
	managers := w.GetManagedFields()
	for i, m := range managers {
		if m.Manager == federationapi.FieldManager {
			managers[i].Operation = metav1.ManagedFieldsOperationUpdate
		}
	}
	w.SetManagedFields(managers)
	patch, err := csaupgrade.UpgradeManagedFieldsPatch(w.Unstructured, w.installers(), fieldManager)
	if err == nil && patch != nil {
		w.Unstructured, err = w.client.Patch(ctx, w.GetName(), types.JSONPatchType, patch, metav1.PatchOptions{})
	}
	if err != nil {
		return err
	}
	want := own.DeepCopy()
	// These are the state of ScalePairs and StartIngress.
	for _, path := range [][]string{unusedPath, {"metadata", "annotations", scaleAnnotation}} {
		if !hasField(w.Object, path...) {
			unstructured.RemoveNestedField(want.Object, path...)
		}
	}
	for _, m := range w.GetManagedFields() {
		var fields map[string]any
		if m.Manager != fieldManager && m.FieldsV1 != nil && json.Unmarshal(m.FieldsV1.GetRawBytes(), &fields) == nil {
			removeFields(want.Object, fields)
		}
	}
	if replicas, ok := w.spec()["replicas"].(int64); ok {
		if replicas > 0 || onmasters.In(w.Unstructured) { // One that the user has scaled to zero stays off.
			onmasters.Move(want)
		}
		// A rollback restores only the template, so an idle pod stays until Finalize.
		want.Object["spec"].(map[string]any)["replicas"] = replicas
	}
	stamp(want)
	save(want, before)
	want.SetResourceVersion(w.GetResourceVersion())
	w.Unstructured, err = w.client.Apply(ctx, w.GetName(), want, metav1.ApplyOptions{FieldManager: fieldManager, Force: true})
	return err
}

// addKeepPeriod gives a built-in class the manifest's time to keep deleted volumes, if it has none.
func addKeepPeriod(ctx context.Context, client dynamic.Interface, o *unstructured.Unstructured) error {
	return ignoreNotFound(edit(ctx, client, o, func(class *unstructured.Unstructured) {
		path := []string{"metadata", "annotations", volumeid.KeepDeleted}
		if class.Object["provisioner"] == volumeid.Driver && !hasField(class.Object, path...) {
			_ = unstructured.SetNestedField(class.Object, o.GetAnnotations()[volumeid.KeepDeleted], path...) // Annotations are a map.
		}
	}))
}

// installers returns the field managers that stand for this package. Older releases used the name of
// their program, and are known by the selector, which cannot be changed after the creation.
func (w *workload) installers() sets.Set[string] {
	names := sets.New(fieldManager)
	for _, m := range w.GetManagedFields() {
		if m.Operation == metav1.ManagedFieldsOperationUpdate && m.FieldsV1 != nil && !strings.HasPrefix(m.Manager, "kubectl") &&
			strings.Contains(string(m.FieldsV1.GetRawBytes()), `"f:selector"`) {
			names.Insert(m.Manager)
		}
	}
	return names
}

// removeFields deletes the leaves of a set of managed fields from an object.
func removeFields(object any, fields map[string]any) {
	for key, below := range fields {
		below, _ := below.(map[string]any)
		switch o := object.(type) {
		case map[string]any:
			if name, ok := strings.CutPrefix(key, "f:"); ok && len(below) == 0 {
				delete(o, name)
			} else if ok {
				removeFields(o[name], below)
			}
		case []any:
			var id map[string]any
			if text, ok := strings.CutPrefix(key, "k:"); ok && json.Unmarshal([]byte(text), &id) == nil {
				removeFromItem(o, id, below)
			}
		}
	}
}

// removeFromItem is removeFields for the item of a list that has the key id. The key stays.
func removeFromItem(list []any, id, fields map[string]any) {
	for name := range id {
		delete(fields, "f:"+name)
	}
	for _, item := range list {
		item, _ := item.(map[string]any)
		matches := true
		for name, value := range id {
			matches = matches && (item[name] == nil || fmt.Sprint(item[name]) == fmt.Sprint(value)) // nil: defaulted
		}
		if matches {
			removeFields(item, fields)
		}
	}
}

func hasField(object map[string]any, path ...string) bool {
	_, found, _ := unstructured.NestedFieldNoCopy(object, path...)
	return found
}
