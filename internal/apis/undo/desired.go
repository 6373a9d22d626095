package undo

import (
	"bytes"
	"cmp"
	"maps"
	"slices"
	"strings"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/xebec-io/xebec/internal/apis/addresspool"
	"github.com/xebec-io/xebec/internal/apis/historyapi"
)

// assigned are the prefixes of the annotations that tie an object to its UID, address or volume. An
// update leaves them as they are now, and a new object starts without them.
var assigned = []string{
	"pv.kubernetes.io/bind-completed", "pv.kubernetes.io/bound-by-controller", "volume.kubernetes.io/", "volume.beta.kubernetes.io/storage-provisioner",
	"deployment.kubernetes.io/revision", "deprecated.daemonset.template.generation", corev1.ServiceAccountUIDKey, historyapi.RestoresClaim, addresspool.PreferredAnnotation,
	restoresNamespace,
}

// restoresNamespace is the annotation with the origin of a namespace that an undo has created.
const restoresNamespace = "xebec.io/restores-namespace"

// origin returns the UID that a namespace had before any undo. Unlike its name, it tells tenants apart.
func origin(namespace *unstructured.Unstructured) string {
	return cmp.Or(namespace.GetAnnotations()[restoresNamespace], string(namespace.GetUID()))
}

var serviceAddress = [][]string{{"spec", "clusterIP"}, {"spec", "clusterIPs"}}

var jobIdentity = [][]string{
	{"spec", "selector"},
	{"metadata", "labels", "controller-uid"}, {"spec", "template", "metadata", "labels", "controller-uid"},
	{"metadata", "labels", batchv1.ControllerUidLabel}, {"spec", "template", "metadata", "labels", batchv1.ControllerUidLabel},
}

// recreated returns the object to create in place of a deleted one.
func recreated(s historyapi.State) *unstructured.Unstructured {
	o, none := s.Then.DeepCopy(), &unstructured.Unstructured{}
	adopt(o, none, []string{"status"}, []string{"metadata", "creationTimestamp"}, []string{"metadata", "generation"})
	adoptAssigned(o, none, s.Object)
	switch resourceOf(s.Object) {
	case "namespaces":
		annotate(o, restoresNamespace, origin(s.Then))
	case claims: // It may have been bound or expanded after the point.
		adopt(o, final(s), []string{"spec"})
		o.SetOwnerReferences(slices.DeleteFunc(o.GetOwnerReferences(), func(r metav1.OwnerReference) bool { return r.Kind == "Pod" }))
		last := final(s)
		if s.Final != nil && text(s.Final, "spec", "volumeName") == text(o, "spec", "volumeName") {
			last = s.Final
		}
		annotate(o, historyapi.RestoresClaim, string(last.GetUID()))
	case volumes:
		adopt(o, none, []string{"spec", "claimRef", "uid"})
	case "services":
		var addresses []string
		for _, in := range items(final(s), "status", "loadBalancer", "ingress") {
			if ip, ok := in["ip"].(string); ok {
				addresses = append(addresses, ip)
			}
		}
		annotate(o, addresspool.PreferredAnnotation, strings.Join(addresses, ","))
	case "pods":
		adopt(o, none, []string{"spec", "ephemeralContainers"})
		pinned := func(e metav1.ManagedFieldsEntry) bool {
			return e.FieldsV1 != nil && bytes.Contains(e.FieldsV1.GetRawBytes(), []byte(`"f:nodeName"`))
		}
		if !slices.ContainsFunc(o.GetManagedFields(), pinned) {
			adopt(o, none, []string{"spec", "nodeName"})
		}
	}
	return o
}

// reverted returns what to write over the present object.
func reverted(s historyapi.State) *unstructured.Unstructured {
	o := s.Then.DeepCopy()
	adoptAssigned(o, s.Now, s.Object)
	finalizers := s.Now.GetFinalizers() // A controller relies on those that it has added.
	for _, f := range o.GetFinalizers() {
		if !slices.Contains(finalizers, f) {
			finalizers = append(finalizers, f)
		}
	}
	o.SetFinalizers(finalizers)
	switch resourceOf(s.Object) {
	case claims, "namespaces":
		adopt(o, s.Now, []string{"spec"})
	case volumes:
		adopt(o, s.Now, []string{"spec"}, []string{"metadata", "annotations"})
		adopt(o, s.Then, []string{"spec", "persistentVolumeReclaimPolicy"}, []string{"spec", "mountOptions"})
	case "pods":
		adopt(o, s.Now, []string{"spec", "nodeName"}, []string{"spec", "ephemeralContainers"})
	case "services":
		if hasAddress(o) && hasAddress(s.Now) {
			adopt(o, s.Now, serviceAddress...)
		}
	case "nodes":
		adopt(o, s.Now, []string{"spec"}, []string{"metadata", "annotations"})
		adopt(o, s.Then, []string{"spec", "unschedulable"})
		unstructured.RemoveNestedField(o.Object, "spec", "taints")
		if list := append(taints(s.Then, false), taints(s.Now, true)...); list != nil {
			set(o, list, "spec", "taints")
		}
	}
	return o
}

func hasAddress(service *unstructured.Unstructured) bool {
	return !slices.Contains([]string{"", corev1.ClusterIPNone}, text(service, "spec", "clusterIP"))
}

// taints returns those that report a node's state, or the others.
func taints(node *unstructured.Unstructured, ofState bool) (found []any) {
	for _, taint := range items(node, "spec", "taints") {
		if key, _ := taint["key"].(string); strings.HasPrefix(key, "node.kubernetes.io/") == ofState {
			found = append(found, taint)
		}
	}
	return found
}

// sameJob reports whether the present Job runs what the earlier one did.
func sameJob(s historyapi.State) bool {
	return !slices.ContainsFunc(historyapi.Diff(s.Now, reverted(s), false), inTemplate)
}

// adoptAssigned takes from another object what the cluster assigns to each new one.
func adoptAssigned(o, from *unstructured.Unstructured, id historyapi.Object) {
	for _, key := range slices.AppendSeq(slices.Collect(maps.Keys(o.GetAnnotations())), maps.Keys(from.GetAnnotations())) {
		if slices.ContainsFunc(assigned, func(prefix string) bool { return strings.HasPrefix(key, prefix) }) {
			adopt(o, from, []string{"metadata", "annotations", key})
		}
	}
	if manual, _, _ := unstructured.NestedBool(o.Object, "spec", "manualSelector"); resourceOf(id) == jobs && !manual {
		adopt(o, from, jobIdentity...)
	}
	if resourceOf(id) == "secrets" && text(o, "type") == string(corev1.SecretTypeServiceAccountToken) {
		adopt(o, from, []string{"data"}) // A token that was revoked stays so.
	}
}

// adopt makes fields of o equal to those of another object, or absent like them.
func adopt(o, from *unstructured.Unstructured, paths ...[]string) {
	for _, path := range paths {
		if value, found, _ := unstructured.NestedFieldNoCopy(from.Object, path...); found {
			set(o, value, path...)
		} else {
			unstructured.RemoveNestedField(o.Object, path...)
		}
	}
}

func set(o *unstructured.Unstructured, value any, path ...string) {
	_ = unstructured.SetNestedField(o.Object, value, path...) // In a valid object, these paths lead through maps.
}

func annotate(o *unstructured.Unstructured, key, value string) {
	if value != "" {
		set(o, value, "metadata", "annotations", key)
	}
}

// ownsFields reports whether an undo was interrupted before it gave the fields back to their managers.
func ownsFields(o *unstructured.Unstructured) bool {
	return slices.ContainsFunc(o.GetManagedFields(), isOurs)
}

func isOurs(e metav1.ManagedFieldsEntry) bool { return e.Manager == historyapi.UndoManager }
