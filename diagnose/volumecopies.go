package diagnose

import (
	"fmt"
	"reflect"
	"time"

	snapshotv1 "github.com/kubernetes-csi/external-snapshotter/client/v8/apis/volumesnapshot/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/json"
	"k8s.io/utils/ptr"

	"github.com/xebec-io/xebec/internal/apis/volumeapi"
	"github.com/xebec-io/xebec/internal/wellknown/volumeid"
)

var (
	volumeBackups  = customResource(volumeapi.Resource(volumeapi.BackupKind), volumeapi.BackupKind, true)
	volumeMoves    = customResource(volumeapi.Resource(volumeapi.MoveKind), volumeapi.MoveKind, true)
	volumeStandbys = customResource(volumeapi.Resource(volumeapi.StandbyKind), volumeapi.StandbyKind, true)
	snapshots      = customResource(snapshotv1.SchemeGroupVersion.WithResource("volumesnapshots"), "VolumeSnapshot", true)
	contents       = customResource(snapshotv1.SchemeGroupVersion.WithResource("volumesnapshotcontents"), "VolumeSnapshotContent", false)
)

// customResource returns a surveyed resource that a cluster need not have.
func customResource(r schema.GroupVersionResource, kind string, namespaced bool) *resource {
	return &resource{
		GroupVersionResource: r, kind: kind, item: reflect.TypeFor[unstructured.Unstructured](), list: reflect.TypeFor[unstructured.UnstructuredList](),
		namespaced: namespaced, surveyed: true, optional: true,
	}
}

// as converts a custom object. What does not fit its type stays zero.
func as[T any](o object) *T {
	typed := new(T)
	text, _ := json.Marshal(o)
	_ = json.Unmarshal(text, typed)
	return typed
}

// volumeCopy explains snapshots, backups, moves and standby copies. It returns false for other kinds.
func (q *inquiry) volumeCopy(o object) (_ []*cause, ok bool) {
	switch id := identify(o); resourceNamed(id.Group, id.Kind) {
	case volumeBackups:
		return q.backup(o), true
	case volumeMoves:
		return q.move(o), true
	case volumeStandbys:
		return q.standby(o), true
	case snapshots:
		return q.snapshot(o), true
	case contents:
		return q.content(o), true
	}
	return nil, false
}

func volumeCommand(namespace, verb, name string) string {
	return fmt.Sprintf("xebec volume %s -n %s %s", verb, namespace, name)
}

// copiesOf returns the objects of a resource that are about a claim.
func (q *inquiry) copiesOf(r *resource, namespace, claim string) (list []object) {
	for _, o := range q.list(r, namespace).items {
		if name, _, _ := unstructured.NestedString(o.(*unstructured.Unstructured).Object, "spec", "claim"); name == claim || r == volumeStandbys && o.GetName() == claim {
			list = append(list, o)
		}
	}
	return list
}

func (q *inquiry) lastBackup(namespace, claim string) *volumeapi.Backup {
	var list []*volumeapi.Backup
	for _, o := range q.copiesOf(volumeBackups, namespace, claim) {
		list = append(list, as[volumeapi.Backup](o))
	}
	return volumeapi.Newest(list, func(volumeapi.Stored) bool { return true })
}

// waysBack names the commands that give a claim its data back without its node.
func (q *inquiry) waysBack(namespace, claim string) (ways []string) {
	add := func(what, verb string, m volumeapi.Moment) {
		if !m.Time.IsZero() {
			ways = append(ways, fmt.Sprintf("to continue from the %s of %s, run %s", what, m.Time.UTC().Format(time.RFC3339), volumeCommand(namespace, verb, claim)))
		}
	}
	for _, o := range q.copiesOf(volumeStandbys, namespace, claim) {
		add("standby copy", "promote", as[volumeapi.Standby](o).Status.Moment)
	}
	if b := q.lastBackup(namespace, claim); b != nil {
		add("backup", "restore", b.Status.Backup.Moment)
	}
	return ways
}

// protection explains what keeps a claim from being backed up or moved. That is not why its pods fail,
// so only a question about the claim or a whole namespace finds it.
func (q *inquiry) protection(claim *corev1.PersistentVolumeClaim) (causes []*cause) {
	for _, r := range []*resource{volumeBackups, volumeStandbys, volumeMoves} {
		for _, o := range q.copiesOf(r, claim.Namespace, claim.Name) {
			causes = append(causes, q.explain(o)...)
		}
	}
	return causes
}

// awaitedRestore explains a pending claim by the backup that is its data source, if it can.
func (q *inquiry) awaitedRestore(claim *corev1.PersistentVolumeClaim) (_ []*cause, ok bool) {
	source := claim.Spec.DataSourceRef
	if source == nil || source.Kind != volumeapi.BackupKind || claim.Spec.VolumeName != "" {
		return nil, false
	}
	f := Finding{Code: "ProvisioningFailed", Object: identify(claim), Next: kubectlIn(claim.Namespace, "get", "volumebackups")}
	if _, found := q.get(volumeBackups, claim.Namespace, source.Name); found == missing {
		f.Cause = fmt.Sprintf("VolumeBackup %s, the data source of claim %s, does not exist.", source.Name, claim.Name)
		return q.certain(f), true
	}
	m, found := q.get(volumeMoves, claim.Namespace, volumeapi.MoveName(claim, "restore", ""))
	if found != present {
		return nil, false
	} else if s := as[volumeapi.Move](m).Status; s.Phase == volumeapi.Failed {
		f.Cause, f.Evidence = fmt.Sprintf("Claim %s cannot be restored. To change it, delete it and create it again.", claim.Name), []string{about(m, s.Message)}
		return q.certain(f), true
	}
	return q.explain(m), true
}

// unfinished explains a backup or move that has not ended.
func (q *inquiry) unfinished(o object, p volumeapi.Progress, code string) []*cause {
	f := Finding{Code: code, Severity: Warning, Object: identify(o), Next: kubectl("describe", identify(o))}
	switch {
	case p == volumeapi.Progress{} && q.lasted(o.GetCreationTimestamp(), slow):
		f.Cause, f.Next = fmt.Sprintf("No master has taken up %s.", identify(o)), "xebec status"
	case p.Failures > 0 && p.Message != "":
		f.Cause, f.Evidence = fmt.Sprintf("%s fails, and is being retried.", identify(o)), []string{about(o, p.Message)}
	default:
		return q.underWay("%s is under way. %s", identify(o), p.Message)
	}
	return q.certain(f)
}

func (q *inquiry) backup(o object) []*cause {
	b := as[volumeapi.Backup](o)
	if !b.Status.Phase.Final() {
		return q.unfinished(o, b.Status.Progress, "VolumeBackupStuck")
	} else if b.Status.Message == "" && b.Status.Backup.Consistency != volumeapi.Inconsistent {
		return nil
	}
	last := q.lastBackup(b.Namespace, b.Spec.Claim)
	superseded := last != nil && last.CreationTimestamp.After(b.CreationTimestamp.Time)
	f := Finding{Severity: Warning, Object: identify(o), Evidence: []string{about(o, b.Status.Message)}, Next: volumeCommand(b.Namespace, "backup", b.Spec.Claim)}
	if _, found := get[*corev1.PersistentVolumeClaim](q, b.Namespace, b.Spec.Claim); superseded || found == missing {
		f.Next = volumeCommand(b.Namespace, "delete-backup", b.Name)
	}
	switch {
	case b.Status.Phase == volumeapi.Damaged:
		f.Code, f.Cause = "VolumeBackupDamaged", fmt.Sprintf("Backup %s is damaged, and cannot be restored.", b.Name)
	case superseded && !q.asked(o):
		return nil
	case b.Status.Phase == volumeapi.Failed:
		f.Code, f.Cause = "VolumeBackupFailed", fmt.Sprintf("Backup %s has failed. Remove the cause below, and back up again.", b.Name)
	case b.Status.Message != "":
		f.Code, f.Cause, f.Next = "VolumeBackupStuck", fmt.Sprintf("Backup %s is complete, but work on the target is left.", b.Name), kubectl("describe", identify(o))
	default:
		f.Code, f.Cause = "VolumeBackupInconsistent", fmt.Sprintf("The files in backup %s were written to while they were read.", b.Name)
		f.Evidence, f.Next = []string{"pause the writers with the pod annotation " + volumeapi.BeforeBackup + ", or use a file system of class local-fixed"}, kubectl("describe", identify(o))
	}
	return q.certain(f)
}

func (q *inquiry) move(o object) []*cause {
	s := as[volumeapi.Move](o).Status
	if !s.Phase.Final() {
		return q.unfinished(o, s.Progress, "VolumeMoveStuck")
	} else if s.Phase == volumeapi.Completed || !q.asked(o) {
		return nil
	}
	return q.certain(Finding{
		Code: "VolumeMoveFailed", Severity: Warning, Object: identify(o), Cause: fmt.Sprintf("%s has failed.", identify(o)),
		Evidence: []string{about(o, s.Message)}, Next: kubectl("describe", identify(o)),
	})
}

func (q *inquiry) standby(o object) []*cause {
	s := as[volumeapi.Standby](o).Status
	if s.Message == "" {
		return nil
	}
	f := Finding{Code: "StandbyStale", Severity: Warning, Object: identify(o), Evidence: []string{about(o, s.Message)}, Next: kubectl("describe", identify(o))}
	if f.Cause = fmt.Sprintf("Claim %s has no standby copy.", o.GetName()); !s.Time.IsZero() {
		f.Cause = fmt.Sprintf("The standby copy of claim %s has not been refreshed since %s.", o.GetName(), s.Time.UTC().Format(time.RFC3339))
	}
	return q.certain(f)
}

func (q *inquiry) snapshot(o object) (causes []*cause) {
	s := as[snapshotv1.VolumeSnapshot](o)
	status := ptr.Deref(s.Status, snapshotv1.VolumeSnapshotStatus{})
	if name := status.BoundVolumeSnapshotContentName; name != nil {
		if content, found := q.get(contents, "", *name); found == present {
			if !ptr.Deref(status.ReadyToUse, false) && q.hasOtherVolume(s, as[snapshotv1.VolumeSnapshotContent](content)) {
				return q.certain(Finding{
					Code: "SnapshotFailed", Object: identify(o), Next: kubectl("delete", identify(o)),
					Cause: fmt.Sprintf("The volume was moved or replaced before snapshot %s was taken. Create a new snapshot.", s.Name),
				})
			}
			causes = q.explain(content)
		}
	}
	switch {
	case causes != nil, ptr.Deref(status.ReadyToUse, false):
		return causes
	case status.Error != nil && q.lasted(s.CreationTimestamp, brief):
		return q.certain(Finding{
			Code: "SnapshotFailed", Object: identify(o), Cause: fmt.Sprintf("Snapshot %s cannot be taken.", s.Name),
			Evidence: []string{about(o, ptr.Deref(status.Error.Message, ""))}, Next: kubectl("describe", identify(o)),
		})
	case q.lasted(s.CreationTimestamp, patience):
		return q.unknownCause(o, "The snapshot is not ready")
	}
	return q.underWay("%s is being taken.", identify(o))
}

func (q *inquiry) hasOtherVolume(s *snapshotv1.VolumeSnapshot, c *snapshotv1.VolumeSnapshotContent) bool {
	claim, _ := get[*corev1.PersistentVolumeClaim](q, s.Namespace, ptr.Deref(s.Spec.Source.PersistentVolumeClaimName, ""))
	if claim == nil {
		return false
	}
	v, _ := get[*corev1.PersistentVolume](q, "", claim.Spec.VolumeName)
	return volumeapi.HandleOf(v) != "" && volumeapi.HandleOf(v) != ptr.Deref(c.Spec.Source.VolumeHandle, "")
}

// content explains a built-in snapshot by its node.
func (q *inquiry) content(o object) []*cause {
	c := as[snapshotv1.VolumeSnapshotContent](o)
	id, _ := volumeid.Parse(ptr.Deref(c.Spec.Source.VolumeHandle, ptr.Deref(c.Spec.Source.SnapshotHandle, "")))
	if c.Spec.Driver != volumeid.Driver || id.Node == "" {
		return nil
	}
	if node, found := get[*corev1.Node](q, "", id.Node); found == present {
		return q.nodeDown(node)
	} else if found != missing {
		return nil
	}
	giveUp := kubectl("patch", identify(o), "--type=merge", "-p", `{"metadata":{"finalizers":null}}`)
	if ref := c.Spec.VolumeSnapshotRef; c.DeletionTimestamp == nil {
		giveUp = kubectlIn(ref.Namespace, "delete", "--wait=false", "volumesnapshot/"+ref.Name) + ", and ask again"
	}
	return q.certain(Finding{
		Code: "VolumeNodeGone", Severity: Warning, Object: identify(o), Next: kubectl("describe", identify(o)),
		Cause:    fmt.Sprintf("The data of snapshot %s is on node %s, which is not in the cluster.", c.Spec.VolumeSnapshotRef.Name, id.Node),
		Evidence: []string{"to get the data back, join that host again under the same name", "to give it up, run " + giveUp},
	})
}
