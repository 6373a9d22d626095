package devicetaint

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	resourcev1 "k8s.io/api/resource/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/sets"
	corelisters "k8s.io/client-go/listers/core/v1"
	resourcelisters "k8s.io/client-go/listers/resource/v1"
	"k8s.io/client-go/tools/cache"
	"k8s.io/dynamic-resource-allocation/resourceclaim"

	"github.com/xebec-io/xebec/controllers/internal/evict"
	"github.com/xebec-io/xebec/controllers/pod"
	"github.com/xebec-io/xebec/controllers/reconcile"
	"github.com/xebec-io/xebec/internal/kube/informer"
)

const (
	workers = 4
	// reportAfter batches the updates of a rule's status.
	reportAfter = 5 * time.Second
	// byPool indexes slices, and allocated claims, by driver and pool.
	byPool = "devicetaint"
	// conditionMessage is the text that clients expect in the DisruptionTarget condition. The pod's
	// event names the device and the taint.
	conditionMessage = "Device Taint manager: deleting due to NoExecute taint"
)

// key names a claim, or a rule if it has no namespace.
type key = cache.ObjectName

// Controller evicts pods for the taints of their devices.
type Controller struct {
	reconcile.Config
	loop                   *reconcile.Loop[key]
	pods                   corelisters.PodLister
	claims                 resourcelisters.ResourceClaimLister
	rules                  resourcelisters.DeviceTaintRuleLister
	claimIndex, sliceIndex cache.Indexer

	mu      sync.Mutex
	evicted map[types.UID]sets.Set[types.UID] // the pods, by rule
}

// New registers the controller with the informers.
func New(cfg reconcile.Config) (*Controller, error) {
	pods, api := cfg.Informers.Core().V1().Pods(), cfg.Informers.Resource().V1()
	claims, published := api.ResourceClaims().Informer(), api.ResourceSlices().Informer()
	c := &Controller{
		Config: cfg, pods: pods.Lister(), claims: api.ResourceClaims().Lister(), rules: api.DeviceTaintRules().Lister(),
		claimIndex: claims.GetIndexer(), sliceIndex: published.GetIndexer(), evicted: map[types.UID]sets.Set[types.UID]{},
	}
	if err := errors.Join(informer.AddIndex(claims, byPool, poolsOf), informer.AddIndex(published, byPool, poolOf)); err != nil {
		return nil, err
	}
	c.loop = reconcile.NewLoop(cfg, "device-taint-eviction", workers, c.reconcile)
	return c, errors.Join(
		reconcile.Watch(c.loop, pods.Informer(), func(old, new *corev1.Pod) {
			p := cmp.Or(new, old)
			for name := range resourceclaim.PodClaims(p) {
				c.loop.Add(cache.NewObjectName(p.Namespace, name))
			}
		}),
		reconcile.Watch(c.loop, claims, func(old, new *resourcev1.ResourceClaim) { c.loop.Add(cache.MetaObjectToName(cmp.Or(new, old))) }),
		reconcile.Watch(c.loop, published, func(old, new *resourcev1.ResourceSlice) {
			c.enqueue(informer.ByIndex[resourcev1.ResourceClaim](c.claimIndex, byPool, poolOf(cmp.Or(new, old))[0]))
		}),
		reconcile.Watch(c.loop, api.DeviceTaintRules().Informer(), c.ruleChanged),
	)
}

// Run works until ctx ends.
func (c *Controller) Run(ctx context.Context) error { return c.loop.Run(ctx) }

func poolOf(slice *resourcev1.ResourceSlice) []string {
	return []string{slice.Spec.Driver + "/" + slice.Spec.Pool.Name}
}

func poolsOf(claim *resourcev1.ResourceClaim) (keys []string) {
	if allocation := claim.Status.Allocation; allocation != nil {
		for _, d := range allocation.Devices.Results {
			keys = append(keys, d.Driver+"/"+d.Pool)
		}
	}
	return keys
}

func (c *Controller) ruleChanged(old, new *resourcev1.DeviceTaintRule) {
	if new == nil {
		c.mu.Lock()
		delete(c.evicted, old.UID)
		c.mu.Unlock()
	} else if old == nil || old.Generation != new.Generation {
		c.loop.Add(cache.MetaObjectToName(new))
		c.enqueue(c.allocatedClaims())
	}
}

func (c *Controller) enqueue(claims []*resourcev1.ResourceClaim) {
	for _, claim := range claims {
		c.loop.Add(cache.MetaObjectToName(claim))
	}
}

func (c *Controller) allocatedClaims() []*resourcev1.ResourceClaim {
	all, _ := c.claims.List(labels.Everything()) // a cache does not fail
	return slices.DeleteFunc(all, func(claim *resourcev1.ResourceClaim) bool { return claim.Status.Allocation == nil })
}

// published returns the slices of the newest generation of a pool.
func (c *Controller) published(driver, pool string) []*resourcev1.ResourceSlice {
	list, newest := informer.ByIndex[resourcev1.ResourceSlice](c.sliceIndex, byPool, driver+"/"+pool), int64(0)
	for _, slice := range list {
		newest = max(newest, slice.Spec.Pool.Generation)
	}
	return slices.DeleteFunc(list, func(slice *resourcev1.ResourceSlice) bool { return slice.Spec.Pool.Generation != newest })
}

// consumers returns the running pods that a claim is reserved for.
func (c *Controller) consumers(claim *resourcev1.ResourceClaim) (pods []*corev1.Pod) {
	for _, ref := range claim.Status.ReservedFor {
		if p, err := c.pods.Pods(claim.Namespace).Get(ref.Name); err == nil && p.UID == ref.UID && p.Spec.NodeName != "" && pod.Active(p) {
			pods = append(pods, p)
		}
	}
	return pods
}

func (c *Controller) reconcile(ctx context.Context, k key) (failures error) {
	if k.Namespace == "" {
		return c.report(ctx, k.Name)
	}
	rules, _ := c.rules.List(labels.Everything()) // a cache does not fail
	for _, rule := range rules {
		c.loop.AddAfter(cache.MetaObjectToName(rule), reportAfter)
	}
	claim, err := c.claims.ResourceClaims(k.Namespace).Get(k.Name)
	if err != nil || claim.Status.Allocation == nil {
		return nil
	}
	why, pods := earliest(claim, rules, c.published), c.consumers(claim)
	if why == nil || len(pods) == 0 {
		return nil
	}
	if wait := time.Until(why.at); wait > 0 {
		c.loop.AddAfter(k, wait)
		return nil
	}
	if err := c.confirm(ctx, claim, why.source); err != nil {
		return err
	}
	for _, p := range pods {
		if err := evict.Pod(ctx, c.Client, p, "DeletionByDeviceTaintManager", conditionMessage); err != nil {
			failures = errors.Join(failures, fmt.Errorf("pod %s: %w", p.Name, err))
			continue
		}
		c.Recorder.Eventf(p, corev1.EventTypeNormal, "DeviceTaintManagerEviction", "Marking for deletion: device %s has the NoExecute taint %s", why.device, why.taint.Key)
		if rule, ok := why.source.(*resourcev1.DeviceTaintRule); ok {
			c.mu.Lock()
			if c.evicted[rule.UID] == nil {
				c.evicted[rule.UID] = sets.New[types.UID]()
			}
			c.evicted[rule.UID].Insert(p.UID)
			c.mu.Unlock()
		}
	}
	return failures
}

// confirm checks with the API server that the claim still has the device, and that the taint has not
// been removed.
func (c *Controller) confirm(ctx context.Context, claim *resourcev1.ResourceClaim, source metav1.Object) error {
	api := c.Client.ResourceV1()
	liveClaim, err := api.ResourceClaims(claim.Namespace).Get(ctx, claim.Name, metav1.GetOptions{})
	var live metav1.Object
	if _, isRule := source.(*resourcev1.DeviceTaintRule); err == nil && isRule {
		live, err = api.DeviceTaintRules().Get(ctx, source.GetName(), metav1.GetOptions{})
	} else if err == nil {
		live, err = api.ResourceSlices().Get(ctx, source.GetName(), metav1.GetOptions{})
	}
	if apierrors.IsNotFound(err) || err == nil && (liveClaim.ResourceVersion != claim.ResourceVersion || live.GetResourceVersion() != source.GetResourceVersion()) {
		return reconcile.ErrStale
	}
	if err != nil {
		return fmt.Errorf("confirm the taint: %w", err)
	}
	return nil
}

// report updates the status of a rule.
func (c *Controller) report(ctx context.Context, name string) error {
	rule, err := c.rules.Get(name)
	if err != nil {
		return nil // a cache fails only with NotFound
	}
	status := *rule.Status.DeepCopy()
	meta.SetStatusCondition(&status.Conditions, progress(rule, c.reachOf(rule)))
	of := func(r *resourcev1.DeviceTaintRule) *resourcev1.DeviceTaintRuleStatus { return &r.Status }
	return reconcile.Report(ctx, rule, status, of, c.Client.ResourceV1().DeviceTaintRules().UpdateStatus)
}

func (c *Controller) reachOf(rule *resourcev1.DeviceTaintRule) (r reach) {
	for _, obj := range c.sliceIndex.List() {
		if slice := obj.(*resourcev1.ResourceSlice); slices.Contains(c.published(slice.Spec.Driver, slice.Spec.Pool.Name), slice) {
			for _, device := range slice.Spec.Devices {
				if selects(rule, slice.Spec.Driver, slice.Spec.Pool.Name, device.Name) {
					r.published++
				}
			}
		}
	}
	taint := rule.Spec.Taint
	taint.Effect = resourcev1.DeviceTaintEffectNoExecute
	pods, namespaces := sets.New[types.UID](), sets.New[string]()
	for _, claim := range c.allocatedClaims() {
		for _, d := range claim.Status.Allocation.Devices.Results {
			if !selects(rule, d.Driver, d.Pool, d.Device) {
				continue
			}
			r.allocated++
			if _, evicts := due(taint, d.Tolerations); evicts {
				for _, p := range c.consumers(claim) {
					pods.Insert(p.UID)
					namespaces.Insert(p.Namespace)
				}
			}
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	r.pods, r.namespaces, r.evicted = len(pods), len(namespaces), len(c.evicted[rule.UID])
	return r
}
