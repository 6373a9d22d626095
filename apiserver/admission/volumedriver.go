package admission

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"path"
	"slices"

	snapshotv1 "github.com/kubernetes-csi/external-snapshotter/client/v8/apis/volumesnapshot/v1"
	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/json"
	storagehelpers "k8s.io/component-helpers/storage/volume"
	"k8s.io/utils/ptr"

	"github.com/xebec-io/xebec/api/semantic"
	"github.com/xebec-io/xebec/apiserver/registry"
	"github.com/xebec-io/xebec/internal/apis/volumeapi"
	"github.com/xebec-io/xebec/internal/kube/storageclass"
	"github.com/xebec-io/xebec/internal/wellknown/volumeid"
)

const (
	volumeDriverUser = "system:serviceaccount:kube-system:xebec-volumes"
	// nodeNameExtra names the node of the pod that a token is bound to.
	nodeNameExtra    = "authentication.kubernetes.io/node-name"
	contentFinalizer = "snapshot.storage.kubernetes.io/volumesnapshotcontent-bound-protection"
)

// driverWrite is a request of the volume driver on one node.
type driverWrite struct {
	*Attributes
	cluster Cluster
	node    string
}

// restrictVolumeDriver is NodeRestriction for the built-in volume driver, whose token is on every
// node. Whoever may write any PersistentVolume can read any Secret through the node authorizer, and
// attract any pod that has a claim. So it admits only the writes of addons/volumes/internal/sidecar,
// in this release and the previous one. A stale lookup may reject one, which the driver retries.
func restrictVolumeDriver(ctx context.Context, a *Attributes, cluster Cluster) error {
	if a.User == nil || a.User.Name != volumeDriverUser || a.reinvocation.changed {
		return nil
	}
	nodes := a.User.Extra[nodeNameExtra]
	if len(nodes) != 1 {
		return forbidden(a, "the volume driver needs a token that is bound to a pod on a node")
	}
	w := driverWrite{a, cluster, nodes[0]}
	switch o := cmp.Or(a.Object, a.Old).(type) {
	case *corev1.PersistentVolume:
		if a.Operation == Create {
			return w.createVolume(ctx, o)
		}
		return w.changeVolume(ctx, o, a.Old.(*corev1.PersistentVolume))
	case *corev1.PersistentVolumeClaim:
		if a.Operation != Update {
			return w.only("update claims")
		} else if a.Subresource == "status" {
			return w.expandClaim(ctx, o, a.Old.(*corev1.PersistentVolumeClaim))
		}
		return w.selectNode(ctx, o, a.Old.(*corev1.PersistentVolumeClaim))
	case *storagev1.CSIStorageCapacity:
		return w.reportCapacity(ctx, o)
	}
	if a.Resource.Group == snapshotv1.GroupName {
		return w.changeContent()
	}
	return nil
}

func (w driverWrite) only(what string) error {
	return forbidden(w.Attributes, "the volume driver of node %q may only %s", w.node, what)
}

func (w driverWrite) createVolume(ctx context.Context, pv *corev1.PersistentVolume) error {
	claim, err := w.claimOf(ctx, pv)
	if err != nil {
		return err
	}
	if claim.Spec.VolumeName != "" || claim.Annotations[storagehelpers.AnnSelectedNode] != w.node {
		return w.only("create a volume for an unbound claim that has selected this node")
	}
	class, err := w.class(ctx, storagehelpers.GetPersistentVolumeClaimClass(claim))
	if err != nil {
		return err
	}
	id := volumeid.ID{Name: "pvc-" + string(claim.UID), Node: w.node}
	want := corev1.PersistentVolumeSpec{
		Capacity: pv.Spec.Capacity, ClaimRef: pv.Spec.ClaimRef, AccessModes: claim.Spec.AccessModes, VolumeMode: claim.Spec.VolumeMode,
		StorageClassName: class.Name, MountOptions: class.MountOptions,
		PersistentVolumeReclaimPolicy: ptr.Deref(class.ReclaimPolicy, corev1.PersistentVolumeReclaimDelete),
	}
	if p := class.Parameters; p["type"] == "nfs" && p["server"] != "" {
		id = volumeid.ID{Name: id.Name, Server: p["server"], Share: path.Clean(p["share"])}
	} else {
		want.NodeAffinity = &corev1.VolumeNodeAffinity{Required: &corev1.NodeSelector{NodeSelectorTerms: []corev1.NodeSelectorTerm{{
			MatchExpressions: []corev1.NodeSelectorRequirement{{Key: volumeid.TopologyKey, Operator: corev1.NodeSelectorOpIn, Values: []string{w.node}}},
		}}}}
	}
	want.CSI = &corev1.CSIPersistentVolumeSource{Driver: volumeid.Driver, VolumeHandle: id.String()}
	if ptr.Deref(want.VolumeMode, "") != corev1.PersistentVolumeBlock {
		want.CSI.FSType = class.Parameters["csi.storage.k8s.io/fstype"]
	}
	// Annotations can set the class and the mount options too, and an owner can delete the volume.
	meta := metav1.ObjectMeta{Annotations: map[string]string{storagehelpers.AnnDynamicallyProvisioned: volumeid.Driver, volumeid.CreatorAnnotation: w.node}}
	if pv.Name != id.Name || !semantic.Equal(pv.Spec, want) || !sameMeta(pv.ObjectMeta, meta, storagehelpers.PVDeletionProtectionFinalizer) {
		return w.only("create the volume that the claim and its class describe")
	}
	return nil
}

// changeVolume admits reclaiming and expansion. Any node may do both for an NFS volume, but only
// when they are due.
func (w driverWrite) changeVolume(ctx context.Context, pv, old *corev1.PersistentVolume) error {
	const finalizer = storagehelpers.PVDeletionProtectionFinalizer
	id, reachable := w.reaches(old)
	deletesData := old.Spec.PersistentVolumeReclaimPolicy == corev1.PersistentVolumeReclaimDelete &&
		old.Annotations[storagehelpers.AnnDynamicallyProvisioned] == volumeid.Driver
	released := old.Status.Phase == corev1.VolumeReleased
	reclaimed := old.DeletionTimestamp != nil && (released || old.Spec.ClaimRef == nil)
	spec := pv.Spec
	spec.Capacity = old.Spec.Capacity
	switch {
	case !reachable:
		return w.only("change the volumes of its own node, and NFS volumes")
	case w.Operation == Delete && !(deletesData && released):
		return w.only("delete a released volume whose reclaim policy is Delete")
	case !semantic.Equal(spec, old.Spec) || !sameMeta(pv.ObjectMeta, old.ObjectMeta, finalizer):
		return w.only("change the capacity of a volume, and its own finalizer")
	case deletesData && !reclaimed && slices.Contains(old.Finalizers, finalizer) && !slices.Contains(pv.Finalizers, finalizer):
		return w.only("remove its finalizer from a volume that is no longer in use")
	case !id.OnNFS() || semantic.Equal(pv.Spec.Capacity, old.Spec.Capacity):
		return nil
	}
	claim, err := w.claimOf(ctx, old)
	if err == nil && !growsAsRequested(pv.Spec.Capacity, old.Spec.Capacity, claim) {
		return w.only("expand an NFS volume to the size that its claim requests")
	}
	return err
}

// selectNode admits that a node takes a claim with immediate binding, gives its own claim back, or
// passes it on to the node of its data source.
func (w driverWrite) selectNode(ctx context.Context, claim, old *corev1.PersistentVolumeClaim) error {
	const key = storagehelpers.AnnSelectedNode
	from, to := old.Annotations[key], claim.Annotations[key]
	is, was := claim.ObjectMeta.DeepCopy(), old.ObjectMeta.DeepCopy()
	delete(is.Annotations, key)
	delete(was.Annotations, key)
	if old.Spec.VolumeName != "" || !semantic.Equal(claim.Spec, old.Spec) || !sameMeta(*is, *was, "") {
		return w.only("change the selected node of an unbound claim")
	}
	class, err := w.class(ctx, storagehelpers.GetPersistentVolumeClaimClass(old))
	if err != nil || from == w.node && (to == "" || old.Spec.DataSourceRef != nil) {
		return err
	}
	if from != "" || to != w.node || ptr.Deref(class.VolumeBindingMode, "") != storagev1.VolumeBindingImmediate {
		return w.only("give up its own claim, or take one with immediate binding that has no node")
	}
	node, err := w.cluster.Get(ctx, schema.GroupResource{Resource: "nodes"}, "", w.node)
	if err == nil && (node == nil || !storageclass.Allows(class.AllowedTopologies, node.GetLabels())) {
		return w.only("take a claim if the allowedTopologies of its class include the node")
	}
	return err
}

func (w driverWrite) expandClaim(ctx context.Context, claim, old *corev1.PersistentVolumeClaim) error {
	is, was := &claim.Status, &old.Status
	if old.Spec.VolumeName == "" || old.Spec.Resources.Requests.Storage().Cmp(*was.Capacity.Storage()) <= 0 {
		return w.only("change the status of a claim that awaits expansion")
	}
	found, err := w.cluster.Get(ctx, schema.GroupResource{Resource: "persistentvolumes"}, "", old.Spec.VolumeName)
	if err != nil {
		return err
	}
	pv, _ := found.(*corev1.PersistentVolume)
	switch id, reachable := w.reaches(pv); {
	case !reachable || pv.Spec.ClaimRef == nil || pv.Spec.ClaimRef.UID != old.UID:
		return w.only("expand the volumes of its own node, and NFS volumes")
	case !is.AllocatedResources.Storage().Equal(*old.Spec.Resources.Requests.Storage()), // It counts against the quota.
		id.OnNFS() && !semantic.Equal(is.Capacity, was.Capacity) && !growsAsRequested(is.Capacity, was.Capacity, old):
		return w.only("report the size that the claim requests")
	}
	return restrictClaim(w.Attributes, w.node, claim)
}

// reportCapacity also checks the name, because a node that took the names of the others would get
// all new claims.
func (w driverWrite) reportCapacity(ctx context.Context, c *storagev1.CSIStorageCapacity) error {
	here := &metav1.LabelSelector{MatchLabels: map[string]string{volumeid.TopologyKey: w.node}}
	if c.Labels[volumeid.TopologyKey] != w.node ||
		w.Operation != Delete && (c.Name != volumeid.CapacityName(w.node, c.StorageClassName) || !semantic.Equal(c.NodeTopology, here)) {
		return w.only("report the capacity of its own node")
	}
	if w.Operation != Create {
		return nil
	}
	_, err := w.class(ctx, c.StorageClassName)
	return err
}

// changeContent admits the finalizer and the status of a VolumeSnapshotContent. One whose source
// names no node can only fail, and any node may say so.
func (w driverWrite) changeContent() error {
	c, err := asContent(w.Object)
	old, oldErr := asContent(w.Old)
	if err := errors.Join(err, oldErr); err != nil {
		return forbidden(w.Attributes, "not a VolumeSnapshotContent: %v", err)
	}
	source, status := old.Spec.Source, ptr.Deref(c.Status, snapshotv1.VolumeSnapshotContentStatus{})
	id, _ := volumeid.Parse(ptr.Deref(source.VolumeHandle, ptr.Deref(source.SnapshotHandle, "")))
	handle := ptr.Deref(source.SnapshotHandle, volumeid.ID{Name: "snapshot-" + string(old.Spec.VolumeSnapshotRef.UID), Node: w.node}.String())
	switch {
	case old.Spec.Driver != volumeid.Driver || id.Node != w.node && id.Node != "":
		return w.only("change the snapshots of its own node")
	case !semantic.Equal(c.Spec, old.Spec) || !sameMeta(c.ObjectMeta, old.ObjectMeta, contentFinalizer):
		return w.only("change the status of a snapshot, and its own finalizer")
	case w.Subresource != "status", status.SnapshotHandle == nil && !ptr.Deref(status.ReadyToUse, false):
		return nil
	case id.Node == "" || ptr.Deref(status.SnapshotHandle, "") != handle:
		return w.only("report the snapshot that it was asked for")
	}
	return nil
}

func asContent(o registry.Object) (c snapshotv1.VolumeSnapshotContent, err error) {
	text, err := json.Marshal(o)
	if err == nil {
		err = json.Unmarshal(text, &c)
	}
	return c, err
}

// reaches reports whether a volume is the driver's, and on this node or on an NFS server.
func (w driverWrite) reaches(pv *corev1.PersistentVolume) (volumeid.ID, bool) {
	id, ok := volumeid.Parse(volumeapi.HandleOf(pv))
	return id, ok && (id.Node == w.node || id.OnNFS())
}

func (w driverWrite) claimOf(ctx context.Context, pv *corev1.PersistentVolume) (*corev1.PersistentVolumeClaim, error) {
	if ref := pv.Spec.ClaimRef; ref != nil {
		found, err := w.cluster.Get(ctx, schema.GroupResource{Resource: "persistentvolumeclaims"}, ref.Namespace, ref.Name)
		if claim, ok := found.(*corev1.PersistentVolumeClaim); err != nil || ok && claim.UID == ref.UID {
			return claim, err
		}
	}
	return nil, w.only("write a volume whose claim exists")
}

func (w driverWrite) class(ctx context.Context, name string) (*storagev1.StorageClass, error) {
	found, err := w.cluster.Get(ctx, schema.GroupResource{Group: storagev1.GroupName, Resource: "storageclasses"}, "", name)
	if class, ok := found.(*storagev1.StorageClass); err != nil || ok && class.Provisioner == volumeid.Driver {
		return class, err
	}
	return nil, w.only("serve the classes of " + volumeid.Driver)
}

func growsAsRequested(is, was corev1.ResourceList, claim *corev1.PersistentVolumeClaim) bool {
	return is.Storage().Cmp(*was.Storage()) > 0 && is.Storage().Value() == claim.Spec.Resources.Requests.Storage().Value()
}

// sameMeta compares the metadata that a client can change, apart from one finalizer.
func sameMeta(a, b metav1.ObjectMeta, finalizer string) bool {
	others := func(list []string) []string {
		return slices.DeleteFunc(slices.Clone(list), func(f string) bool { return f == finalizer })
	}
	return maps.Equal(a.Labels, b.Labels) && maps.Equal(a.Annotations, b.Annotations) &&
		semantic.Equal(a.OwnerReferences, b.OwnerReferences) && slices.Equal(others(a.Finalizers), others(b.Finalizers))
}
