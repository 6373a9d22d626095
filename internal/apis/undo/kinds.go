package undo

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/xebec-io/xebec/internal/apis/historyapi"
	"github.com/xebec-io/xebec/internal/apis/volumeapi"
)

const (
	claims       = "persistentvolumeclaims"
	volumes      = "persistentvolumes"
	jobs         = "jobs.batch"
	statefulSets = "statefulsets.apps"
	otherKinds   = "*"
)

// order lists resources before those that need them. A Secret or claim also precedes its owner, whose
// controller would generate a new password or an empty volume.
var order = []string{
	"namespaces", "customresourcedefinitions.apiextensions.k8s.io", "limitranges", "networkpolicies.networking.k8s.io", "serviceaccounts",
	"clusterroles.rbac.authorization.k8s.io", "clusterrolebindings.rbac.authorization.k8s.io", "roles.rbac.authorization.k8s.io", "rolebindings.rbac.authorization.k8s.io",
	"secrets", "configmaps", volumes, claims, "services", "daemonsets.apps", "deployments.apps", statefulSets, otherKinds,
	"pods", jobs, "cronjobs.batch", "ingresses.networking.k8s.io", "resourcequotas",
	"mutatingwebhookconfigurations.admissionregistration.k8s.io", "validatingwebhookconfigurations.admissionregistration.k8s.io",
}

// replaceable resources lose no data when they are deleted and created again.
var replaceable = []string{
	"configmaps", "secrets", "services", "pods", "deployments.apps", "daemonsets.apps",
	"rolebindings.rbac.authorization.k8s.io", "clusterrolebindings.rbac.authorization.k8s.io", "storageclasses.storage.k8s.io",
}

// notRecreated has the resources for which a new object does not mean what the old one did.
var notRecreated = map[string]string{
	"certificatesigningrequests.certificates.k8s.io": "it would be a new request, in your name",
	"volumeattachments.storage.k8s.io":               "the cluster attaches volumes when pods need them",
	"volumesnapshots.snapshot.storage.k8s.io":        "creating it would take a new snapshot",
	"volumesnapshotcontents.snapshot.storage.k8s.io": "creating it would take a new snapshot",
	"volumebackups.volumes.xebec.io":                 "creating it would take a new backup",
	"volumemoves.volumes.xebec.io":                   "creating it would move the volume again",
}

func resourceOf(o historyapi.Object) string { return o.GroupResource().String() }

// rank puts deletions last, and in reverse order. A Service or workload is replaced only after its
// dependents have dropped their references to it.
func (s Step) rank() int {
	rank := slices.Index(order, resourceOf(s.Object))
	if rank < 0 {
		rank = slices.Index(order, otherKinds)
	}
	switch s.Action {
	case Replace:
		if rank >= slices.Index(order, "services") {
			return len(order)
		}
	case Delete:
		return 2*len(order) - rank
	case Skip:
		return 3 * len(order)
	}
	return rank
}

// derived reports whether a controller creates the object from another one, with nothing lost.
func derived(o *unstructured.Unstructured) bool {
	owner := metav1.GetControllerOf(o)
	switch o.GroupVersionKind().GroupKind().String() {
	case "Pod", "ReplicaSet.apps", "ControllerRevision.apps", "EndpointSlice.discovery.k8s.io", "Job.batch":
		return owner != nil
	case "PersistentVolumeClaim": // A pod also owns the claim of a StatefulSet that is scaled down.
		return owner != nil && owner.Kind == "Pod" && strings.HasPrefix(o.GetName(), owner.Name+"-")
	case "ConfigMap":
		return o.GetName() == "kube-root-ca.crt"
	case "VolumeStandby.volumes.xebec.io":
		return true
	}
	return owner != nil && owner.APIVersion == "v1" && owner.Kind == "Pod"
}

// final returns a deleted object as it was last. For a claim that had no volume yet, that includes
// the claims with which undos have replaced it.
func final(s historyapi.State) *unstructured.Unstructured {
	if s.Final == nil {
		return s.Then
	}
	restored := s.Final.GetAnnotations()[historyapi.RestoresClaim] != ""
	if s.Final.GetUID() == s.Then.GetUID() || restored && text(s.Then, "spec", "volumeName") == "" {
		return s.Final
	}
	return s.Then
}

func text(o *unstructured.Unstructured, path ...string) string {
	value, _, _ := unstructured.NestedString(o.Object, path...) // empty if it is absent or no string
	return value
}

// items returns the objects in a list field. They are not copies.
func items(o *unstructured.Unstructured, path ...string) (found []map[string]any) {
	value, _, _ := unstructured.NestedFieldNoCopy(o.Object, path...) // nil if it is absent
	list, _ := value.([]any)
	for _, item := range list {
		if fields, ok := item.(map[string]any); ok {
			found = append(found, fields)
		}
	}
	return found
}

// obstacle returns why an action must not or cannot be taken, or "".
func (in situation) obstacle(s historyapi.State, action Action) string {
	switch resource := resourceOf(s.Object); {
	case resource == "nodes" && action != Update:
		return "nodes are added with `xebec join` and removed with `xebec remove`"
	case resource == claims && action != Delete:
		return in.claimObstacle(s)
	case resource == jobs && action == Update && wasDeleted(s) && !sameJob(s):
		return "another Job has its name now"
	case resource == volumes && action == Update && deletesData(s.Then) && !deletesData(s.Now) && unclaimed(s.Now):
		return "it has no claim, so its earlier reclaim policy would delete its data: undo the claim's deletion first"
	case action != Create && action != Replace:
		return ""
	case resource == volumes && deletesData(final(s)):
		return "its data was deleted with it"
	case finished(s.Then) || s.Final != nil && finished(s.Final):
		return "it had finished, and would run again"
	}
	return notRecreated[resourceOf(s.Object)]
}

func deletesData(volume *unstructured.Unstructured) bool {
	return text(volume, "spec", "persistentVolumeReclaimPolicy") == string(corev1.PersistentVolumeReclaimDelete)
}

func unclaimed(volume *unstructured.Unstructured) bool {
	phase := corev1.PersistentVolumePhase(text(volume, "status", "phase"))
	return phase == corev1.VolumeReleased || phase == corev1.VolumeFailed
}

func (in situation) claimObstacle(s historyapi.State) string {
	name := text(final(s), "spec", "volumeName")
	volume, read := in.volumes[name]
	switch now := live(s); {
	case now != nil && name != "" && name != text(now, "spec", "volumeName"):
		return "a new claim with another volume has its name: stop its pods, delete it, and repeat this undo"
	case now != nil && s.Last != nil && text(now, "spec", "resources", "requests", "storage") != text(final(s), "spec", "resources", "requests", "storage"):
		return "its volume was expanded, and cannot shrink"
	case now != nil || !read:
		return ""
	case volume == nil || volume.DeletionTimestamp != nil || reclaimedElsewhere(volume):
		return fmt.Sprintf("its volume %s was deleted, and a new claim will be empty: `xebec volume restore` reads a backup", name)
	case volume.Spec.ClaimRef != nil && volume.Spec.ClaimRef.UID != "" && !slices.Contains(deletedUIDs(s), volume.Spec.ClaimRef.UID):
		return fmt.Sprintf("its volume %s belongs to another claim", name)
	}
	return ""
}

// reclaimedElsewhere reports whether another provisioner deletes a released volume's data. Those do
// that before they delete the object.
func reclaimedElsewhere(volume *corev1.PersistentVolume) bool {
	return volume.Spec.PersistentVolumeReclaimPolicy == corev1.PersistentVolumeReclaimDelete && volumeapi.HandleOf(volume) == "" && volume.Status.Phase != corev1.VolumeFailed
}

// claimOf reports whether an object is a claim from one of a StatefulSet's templates.
func claimOf(set historyapi.State, o historyapi.Object) bool {
	return resourceOf(set.Object) == statefulSets && resourceOf(o) == claims &&
		slices.ContainsFunc(items(set.Then, "spec", "volumeClaimTemplates"), func(template map[string]any) bool {
			ordinal, ok := strings.CutPrefix(o.Name, text(&unstructured.Unstructured{Object: template}, "metadata", "name")+"-"+set.Object.Name+"-")
			return ok && strings.Trim(ordinal, "0123456789") == ""
		})
}

// tokenOf reports whether an object was a service account's token, which is deleted with the account.
func tokenOf(account, s historyapi.State) bool {
	return resourceOf(account.Object) == "serviceaccounts" && resourceOf(s.Object) == "secrets" &&
		s.Then != nil && s.Then.GetAnnotations()[corev1.ServiceAccountUIDKey] == string(account.Then.GetUID())
}

// stuckRollout warns of a StatefulSet that waits for a broken pod even after its template is mended.
func stuckRollout(s Step) []string {
	if resourceOf(s.Object) == statefulSets && slices.ContainsFunc(s.Fields, inTemplate) {
		return []string{"it does not replace a pod that is not ready: delete that pod afterwards"}
	}
	return nil
}

func inTemplate(f historyapi.Field) bool { return strings.HasPrefix(f.Path, "spec.template") }

// midRelease warns of a point within an operation of Helm.
func midRelease(o *unstructured.Unstructured) []string {
	if o == nil || text(o, "type") != "helm.sh/release.v1" {
		return nil
	}
	if status := o.GetLabels()["status"]; strings.HasPrefix(status, "pending-") || status == "uninstalling" {
		return []string{"the release would stay " + status + ", which blocks Helm: choose a point before that operation began"}
	}
	return nil
}

// finished recognizes pods, Jobs, and the custom resources of Tekton, Velero and Argo Workflows.
func finished(o *unstructured.Unstructured) bool {
	switch o.GroupVersionKind().GroupKind().String() {
	case "Pod":
		return slices.Contains([]string{"Succeeded", "Failed"}, text(o, "status", "phase"))
	case "Job.batch":
		return slices.ContainsFunc(items(o, "status", "conditions"), func(c map[string]any) bool { return c["type"] != "Suspended" && c["status"] == "True" })
	}
	return cmp.Or(text(o, "status", "completionTime"), text(o, "status", "completionTimestamp"), text(o, "status", "finishedAt")) != ""
}

func consequencesOfDeleting(o historyapi.Object) []string {
	switch {
	case o.IsNamespace():
		return []string{"it did not exist then; this deletes everything in it"}
	case isContainer(o):
		return []string{"it did not exist then; this deletes all objects of its kind"}
	case resourceOf(o) == claims || resourceOf(o) == volumes:
		return []string{"this can delete the volume's data"}
	}
	return nil
}

// syncers are the tools that keep objects equal to a source, by the prefixes of their labels,
// annotations and field managers.
var syncers = []struct{ mark, name string }{
	{"argocd", "Argo CD"}, {"kustomize.toolkit.fluxcd.io/", "Flux"}, {"helm.toolkit.fluxcd.io/", "Flux"}, {"fleetagent", "Fleet"},
	{"xebec-manifests", "The manifests add-on"}, {"xebec-addons", "An upgrade of Xebec"},
}

// reverters says who may take a step back.
func (in situation) reverters(s Step) []string {
	o := cmp.Or(s.now, s.desired)
	var marks []string
	for _, set := range []map[string]string{o.GetLabels(), o.GetAnnotations()} {
		for key := range set {
			marks = append(marks, key)
		}
	}
	for _, entry := range o.GetManagedFields() {
		marks = append(marks, entry.Manager)
	}
	for _, tool := range syncers {
		if slices.ContainsFunc(marks, func(m string) bool { return strings.HasPrefix(m, tool.mark) }) {
			return []string{tool.name + " will revert this, unless its source says the same"}
		}
	}
	// The undo of a namespace includes Helm's own records.
	if release := o.GetAnnotations()["meta.helm.sh/release-name"]; release != "" && s.Action != Create && !in.target.IsNamespace() {
		return []string{"the next `helm upgrade` of release " + release + " will revert this, unless the chart says the same"}
	}
	if owner := metav1.GetControllerOf(o); owner != nil && s.Object == in.target {
		return []string{fmt.Sprintf("the controller of %s may revert this", historyapi.Object{Kind: owner.Kind, Name: owner.Name})}
	}
	return nil
}

// isContainer reports whether an object is a namespace or a definition.
func isContainer(o historyapi.Object) bool {
	_, definition := o.Defines()
	return definition || o.IsNamespace()
}
