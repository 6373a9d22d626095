// Package devices is the DynamicResources plugin: it allocates devices for a pod's ResourceClaims.
//
// The search for devices is the structured allocator of k8s.io/dynamic-resource-allocation. This
// package feeds it from an [Inventory], and writes its results to the claims before the pod is
// bound. A device counts as taken from the moment a node is chosen until the watch shows the claim
// as allocated, or until the API server confirms that the allocation was not stored.
//
// Claims are made from templates, and released when their pods end, by the resource claim controller.
package devices

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	resourcev1 "k8s.io/api/resource/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes"
	resourcelisters "k8s.io/client-go/listers/resource/v1"
	"k8s.io/client-go/tools/cache"
	"k8s.io/dynamic-resource-allocation/cel"
	"k8s.io/dynamic-resource-allocation/resourceslice/tracker"
	"k8s.io/dynamic-resource-allocation/structured"
	"k8s.io/utils/ptr"

	"github.com/xebec-io/xebec/internal/kube/informer"
	"github.com/xebec-io/xebec/scheduler/framework"
)

// features are those that Kubernetes 1.37 enables by default.
var features = structured.Features{
	AdminAccess: true, PrioritizedList: true, PartitionableDevices: true, DeviceTaints: true,
	DeviceBindingAndStatus: true, ConsumableCapacity: true, FractionalCapacityRange: true,
}

const (
	// requestTimeout limits each exchange with the API server about one claim.
	requestTimeout = 30 * time.Second
	// verifyAfter is how long a write that got no response may still take effect.
	verifyAfter = time.Minute
	// compiledSelectors is the size of the cache of CEL expressions.
	compiledSelectors = 64
)

// Inventory knows the devices of the cluster and which of them are taken. All profiles share one.
type Inventory struct {
	client    kubernetes.Interface
	wake      func(framework.Event)
	classes   classLister
	slices    *tracker.Tracker // applies DeviceTaintRules to the ResourceSlices
	selectors *cel.Cache
	synced    cache.InformerSynced // of claims

	// mu guards both maps, so that an allocation moves from pending to claims in one step.
	mu      sync.Mutex
	claims  map[cache.ObjectName]*resourcev1.ResourceClaim
	pending sets.Set[*pending]
}

// pending is an allocation that the watch does not show yet. Inventory.mu guards its fields.
type pending struct {
	claim      *resourcev1.ResourceClaim // has no UID until a claim for extended resources is created
	allocation *resourcev1.AllocationResult
	released   time.Time // when its binding attempt ended; zero until then
}

// Open registers with the informers, which the caller starts. wake is called after each change that
// may make a pod schedulable.
func Open(ctx context.Context, client kubernetes.Interface, factory informers.SharedInformerFactory, wake func(framework.Event)) (*Inventory, error) {
	api := factory.Resource().V1()
	tainted, err := tracker.StartTracker(ctx, tracker.Options{
		EnableDeviceTaintRules: true, EnableConsumableCapacity: features.ConsumableCapacity,
		SliceInformer: api.ResourceSlices(), TaintInformer: api.DeviceTaintRules(),
	})
	if err != nil {
		return nil, fmt.Errorf("watch ResourceSlices: %w", err)
	}
	inv := &Inventory{
		client: client, wake: wake, classes: classLister{api.DeviceClasses().Lister()}, slices: tainted,
		selectors: cel.NewCache(compiledSelectors, cel.Features{EnableConsumableCapacity: features.ConsumableCapacity}),
		claims:    map[cache.ObjectName]*resourcev1.ResourceClaim{}, pending: sets.New[*pending](),
	}
	_, slicesErr := tainted.AddEventHandler(cache.ResourceEventHandlerFuncs{
		AddFunc:    func(any) { wake(framework.Devices) },
		UpdateFunc: func(_, _ any) { wake(framework.Devices) },
		DeleteFunc: func(any) { wake(framework.Devices) }, // may complete a pool
	})
	_, classesErr := informer.Watch(ctx, api.DeviceClasses().Informer(), func(_, _ *resourcev1.DeviceClass) {
		wake(framework.Devices | framework.NodeResources) // a class can provide an extended resource
	})
	inv.synced, err = informer.Watch(ctx, api.ResourceClaims().Informer(), inv.claimChanged)
	if err := errors.Join(err, slicesErr, classesErr); err != nil {
		inv.Close()
		return nil, err
	}
	return inv, nil
}

// HasSynced reports whether the inventory has seen all claims and slices that existed at the start.
func (inv *Inventory) HasSynced() bool { return inv.synced() && inv.slices.HasSynced() }

// Close stops following the ResourceSlices.
func (inv *Inventory) Close() { inv.slices.Stop() }

func (inv *Inventory) claimChanged(old, new *resourcev1.ResourceClaim) {
	defer inv.wake(framework.Devices)
	inv.mu.Lock()
	defer inv.mu.Unlock()
	claim := cmp.Or(new, old)
	if new == nil {
		delete(inv.claims, cache.MetaObjectToName(claim))
	} else {
		inv.claims[cache.MetaObjectToName(claim)] = claim
	}
	if new == nil || new.Status.Allocation != nil {
		maps.DeleteFunc(inv.pending, func(p *pending, _ sets.Empty) bool { return p.claim.UID == claim.UID })
	}
}

// Verify frees the devices of allocations that may or may not have been stored, once the API server
// says that they were not. Call it periodically.
func (inv *Inventory) Verify(ctx context.Context) {
	var due []*pending
	inv.mu.Lock()
	for p := range inv.pending {
		if !p.released.IsZero() && time.Since(p.released) > verifyAfter {
			due = append(due, p)
		}
	}
	inv.mu.Unlock()

	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	for _, p := range due {
		// After any other error, the next call asks again.
		if live, err := inv.readClaim(ctx, p.claim); apierrors.IsNotFound(err) || err == nil && live.Status.Allocation == nil {
			inv.drop(p)
		}
	}
}

func (inv *Inventory) drop(p *pending) {
	inv.mu.Lock()
	inv.pending.Delete(p)
	inv.mu.Unlock()
	inv.wake(framework.Devices)
}

// claim returns a claim from the cache, or nil, and whether an allocation for it is pending.
func (inv *Inventory) claim(namespace, name string) (claim *resourcev1.ResourceClaim, allocating bool) {
	inv.mu.Lock()
	defer inv.mu.Unlock()
	if claim = inv.claims[cache.NewObjectName(namespace, name)]; claim == nil {
		return nil, false
	}
	for p := range inv.pending {
		allocating = allocating || p.claim.UID == claim.UID
	}
	return claim, allocating
}

// allocator returns an allocator for the devices that are free now.
func (inv *Inventory) allocator(ctx context.Context) (structured.Allocator, error) {
	all, err := inv.slices.ListPatchedResourceSlices()
	if err != nil {
		return nil, err
	}
	return structured.NewAllocator(ctx, features, inv.taken(), inv.classes, all, inv.selectors)
}

func (inv *Inventory) taken() structured.AllocatedState {
	state := structured.AllocatedState{
		AllocatedDevices:         sets.New[structured.DeviceID](),
		AllocatedSharedDeviceIDs: sets.New[structured.SharedDeviceID](),
		AggregatedCapacity:       structured.NewConsumedCapacityCollection(),
	}
	count := func(allocation *resourcev1.AllocationResult) {
		for _, result := range allocation.Devices.Results {
			switch id := structured.MakeDeviceID(result.Driver, result.Pool, result.Device); {
			case ptr.Deref(result.AdminAccess, false): // leaves the device to others
			case result.ShareID == nil:
				state.AllocatedDevices.Insert(id)
			default:
				state.AllocatedSharedDeviceIDs.Insert(structured.MakeSharedDeviceID(id, result.ShareID))
				state.AggregatedCapacity.Insert(structured.NewDeviceConsumedCapacity(id, result.ConsumedCapacity))
			}
		}
	}
	inv.mu.Lock()
	defer inv.mu.Unlock()
	for _, claim := range inv.claims {
		if claim.Status.Allocation != nil {
			count(claim.Status.Allocation)
		}
	}
	for p := range inv.pending {
		count(p.allocation)
	}
	return state
}

// classLister adapts a lister to the allocator's interface.
type classLister struct {
	resourcelisters.DeviceClassLister
}

func (l classLister) List() ([]*resourcev1.DeviceClass, error) {
	return l.DeviceClassLister.List(labels.Everything())
}

func reservedFor(claim *resourcev1.ResourceClaim, pod types.UID) bool {
	return slices.ContainsFunc(claim.Status.ReservedFor, func(r resourcev1.ResourceClaimConsumerReference) bool { return r.UID == pod })
}
