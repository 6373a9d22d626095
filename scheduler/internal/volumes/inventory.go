// Package volumes has the plugins that place pods by their PersistentVolumeClaims: VolumeBinding,
// VolumeZone, NodeVolumeLimits and VolumeRestrictions. They read the storage objects of the cluster
// from an [Inventory].
//
// A claim whose class waits for the first consumer is bound as part of scheduling. VolumeBinding
// either sets the claimRef of an existing volume, or names the node in an annotation of the claim
// for the provisioner. The binder controller completes the binding, and only then is the pod bound.
// Each write carries the resourceVersion that the choice was made from, so a stale cache or a
// second scheduler causes a retry and never a double binding.
package volumes

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes"
	corelisters "k8s.io/client-go/listers/core/v1"
	storagelisters "k8s.io/client-go/listers/storage/v1"
	"k8s.io/client-go/tools/cache"
	"k8s.io/client-go/tools/record"
	helpers "k8s.io/component-helpers/storage/volume"

	"github.com/xebec-io/xebec/internal/kube/consumers"
	"github.com/xebec-io/xebec/internal/kube/informer"
	"github.com/xebec-io/xebec/scheduler/framework"
)

// The names of the plugins in a profile.
const (
	RestrictionsName = "VolumeRestrictions"
	LimitsName       = "NodeVolumeLimits"
	BindingName      = "VolumeBinding"
	ZoneName         = "VolumeZone"
)

// Config connects an [Inventory] to the scheduler.
type Config struct {
	Client    kubernetes.Interface
	Informers informers.SharedInformerFactory // started by the caller, after New
	// Wake retries the unschedulable pods that wait for an event.
	Wake func(framework.Event)
	// Retry retries one pod, after its back-off unless atOnce is set.
	Retry func(pod types.UID, atOnce bool)
	// NominatedNode returns the node that a pending pod is expected on, or "".
	NominatedNode func(pod types.UID) string
}

// Inventory is the scheduler's view of claims, volumes and drivers. All profiles share one.
type Inventory struct {
	Config
	consumers consumers.Index
	nodes     corelisters.NodeLister
	claims    corelisters.PersistentVolumeClaimLister
	volumes   corelisters.PersistentVolumeLister
	classes   storagelisters.StorageClassLister
	drivers   storagelisters.CSIDriverLister
	csiNodes  storagelisters.CSINodeLister
	// These have the index indexName: by claim or class, by class, and by node.
	volumeIndex, capacities, attachments cache.Indexer

	mu sync.Mutex
	// held has the reservations by the UIDs of their claims and volumes. Until the cache shows the
	// writes of a reservation, the next pod sees these objects as they are going to be.
	held map[types.UID][]*reservation
}

const indexName = "volumes"

// New registers with the informers until ctx ends.
func New(ctx context.Context, cfg Config) (*Inventory, error) {
	core, storage := cfg.Informers.Core().V1(), cfg.Informers.Storage().V1()
	volumes, capacities, attachments := core.PersistentVolumes().Informer(), storage.CSIStorageCapacities().Informer(), storage.VolumeAttachments().Informer()
	pods, err := consumers.NewIndex(core.Pods().Informer())
	inv := &Inventory{
		Config: cfg, consumers: pods, nodes: core.Nodes().Lister(),
		claims: core.PersistentVolumeClaims().Lister(), volumes: core.PersistentVolumes().Lister(),
		classes: storage.StorageClasses().Lister(), drivers: storage.CSIDrivers().Lister(), csiNodes: storage.CSINodes().Lister(),
		volumeIndex: volumes.GetIndexer(), capacities: capacities.GetIndexer(), attachments: attachments.GetIndexer(),
		held: map[types.UID][]*reservation{},
	}
	return inv, errors.Join(err,
		informer.AddIndex(volumes, indexName, volumeKeys),
		informer.AddIndex(capacities, indexName, func(c *storagev1.CSIStorageCapacity) []string { return []string{c.StorageClassName} }),
		informer.AddIndex(attachments, indexName, func(a *storagev1.VolumeAttachment) []string { return []string{a.Spec.NodeName} }),
		watch(ctx, core.PersistentVolumeClaims().Informer(), inv.claimChanged),
		watch(ctx, volumes, inv.volumeChanged),
		watch(ctx, storage.StorageClasses().Informer(), func(_, _ *storagev1.StorageClass) { cfg.Wake(framework.Volumes) }),
		watch(ctx, storage.CSIDrivers().Informer(), func(_, _ *storagev1.CSIDriver) { cfg.Wake(framework.Volumes) }),
		watch(ctx, storage.CSINodes().Informer(), func(_, _ *storagev1.CSINode) { cfg.Wake(framework.Volumes) }),
		watch(ctx, capacities, func(_, _ *storagev1.CSIStorageCapacity) { cfg.Wake(framework.Volumes) }),
		watch(ctx, attachments, func(_, new *storagev1.VolumeAttachment) {
			if new == nil {
				cfg.Wake(framework.Volumes)
			}
		}),
	)
}

// watch does not wait for its handler to sync: the plugins read only the informers' caches.
func watch[T any](ctx context.Context, i cache.SharedInformer, handler func(old, new *T)) error {
	_, err := informer.Watch(ctx, i, handler)
	return err
}

// Plugins returns the plugins for one profile, in the order of kube-scheduler.
func (inv *Inventory) Plugins(args Args, recorder record.EventRecorder) []framework.Plugin {
	return []framework.Plugin{inv.restrictions(), inv.limits(), inv.binding(args, recorder), inv.zone()}
}

// claimChanged retries the pods of a claim. A pod is often created together with its claim, and its
// first attempts fail only because the claim has yet to appear or to be bound. Each happens once per
// claim, and skips the back-off.
func (inv *Inventory) claimChanged(old, new *corev1.PersistentVolumeClaim) {
	claim := cmp.Or(new, old)
	inv.notify(claim.UID)
	inv.retryConsumers(claim.Namespace, claim.Name, old == nil || !isBound(old) && isBound(claim))
	if new == nil {
		inv.Wake(framework.Volumes) // it no longer counts for a node's limit
	}
}

func (inv *Inventory) volumeChanged(old, new *corev1.PersistentVolume) {
	volume := cmp.Or(new, old)
	inv.notify(volume.UID)
	if ref := volume.Spec.ClaimRef; ref != nil {
		inv.notify(ref.UID)
		inv.retryConsumers(ref.Namespace, ref.Name, old == nil) // the claim's binding may have appeared first
	}
	if volume.Spec.ClaimRef == nil || old != nil && old.Spec.ClaimRef == nil {
		inv.Wake(framework.Volumes)
	}
}

func (inv *Inventory) retryConsumers(namespace, claim string, atOnce bool) {
	for _, pod := range inv.consumers.Of(namespace, claim) {
		if pod.Spec.NodeName == "" {
			inv.Retry(pod.UID, atOnce)
		}
	}
}

// notify tells the reservations that hold an object that it has changed.
func (inv *Inventory) notify(uid types.UID) {
	inv.mu.Lock()
	defer inv.mu.Unlock()
	for _, r := range inv.held[uid] {
		select {
		case r.changed <- struct{}{}:
		default:
		}
	}
}

func isBound(claim *corev1.PersistentVolumeClaim) bool {
	return claim.Spec.VolumeName != "" && metav1.HasAnnotation(claim.ObjectMeta, helpers.AnnBindCompleted)
}

func volumeKeys(volume *corev1.PersistentVolume) []string {
	if ref := volume.Spec.ClaimRef; ref != nil {
		return []string{ref.Namespace + "/" + ref.Name}
	}
	return []string{helpers.GetPersistentVolumeClass(volume)} // has no slash
}

// selectedNode returns the node that a volume is being provisioned on for a claim, or "".
func (inv *Inventory) selectedNode(claim *corev1.PersistentVolumeClaim) string {
	inv.mu.Lock()
	defer inv.mu.Unlock()
	for _, r := range inv.held[claim.UID] {
		if slices.ContainsFunc(r.choices, func(c choice) bool { return c.claim.UID == claim.UID && c.volume == nil }) {
			return r.node
		}
	}
	node, err := inv.nodes.Get(claim.Annotations[helpers.AnnSelectedNode])
	if err != nil {
		return "" // a provisioner that ran on a deleted node cannot ask for another
	}
	return node.Name
}

// candidates returns the volumes that an unbound claim may get: those of its class that are free,
// and those that are reserved for it.
func (inv *Inventory) candidates(claim *corev1.PersistentVolumeClaim) (volumes []*corev1.PersistentVolume) {
	// In this order, a volume that moves from the first key to the second is not missed.
	cached := slices.Concat(
		informer.ByIndex[corev1.PersistentVolume](inv.volumeIndex, indexName, helpers.GetPersistentVolumeClaimClass(claim)),
		informer.ByIndex[corev1.PersistentVolume](inv.volumeIndex, indexName, claim.Namespace+"/"+claim.Name),
	)
	inv.mu.Lock()
	defer inv.mu.Unlock()
	for _, volume := range cached {
		for _, r := range inv.held[volume.UID] {
			for _, c := range r.choices {
				if c.volume != nil && c.volume.UID == volume.UID && c.volume.ResourceVersion == volume.ResourceVersion {
					volume = c.volume
				}
			}
		}
		if helpers.CheckAccessModes(claim, volume) && (volume.Spec.ClaimRef == nil || helpers.IsVolumeBoundToClaim(volume, claim)) {
			volumes = append(volumes, volume)
		}
	}
	slices.SortFunc(volumes, func(a, b *corev1.PersistentVolume) int { return cmp.Compare(a.Name, b.Name) })
	return volumes
}
