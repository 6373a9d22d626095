package devices

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	resourcev1 "k8s.io/api/resource/v1"
	"k8s.io/client-go/tools/cache"
	"k8s.io/client-go/tools/record"
	corev1helpers "k8s.io/component-helpers/scheduling/corev1"
	"k8s.io/dynamic-resource-allocation/resourceclaim"
	"k8s.io/dynamic-resource-allocation/structured"

	"github.com/xebec-io/xebec/scheduler/framework"
)

// Name is the plugin's name in a profile.
const Name = "DynamicResources"

// Args are the plugin's arguments in a profile.
type Args struct {
	FilterTimeout  time.Duration // limits the search on one node; 0 for no limit
	BindingTimeout time.Duration // limits the wait for the devices' binding conditions
}

type plugin struct {
	*Inventory
	Args
	ctx      context.Context
	recorder record.EventRecorder
}

// Plugin returns the plugin for one profile. ctx ends its searches.
func (inv *Inventory) Plugin(ctx context.Context, args Args, recorder record.EventRecorder) framework.Plugin {
	p := &plugin{inv, args, ctx, recorder}
	return framework.Plugin{
		Name:   Name,
		Weight: 2,
		Wakes:  framework.NodeAdded | framework.NodeLabels | framework.NodeResources | framework.Devices,
		PreFilter: func(pod *framework.Pod, _ *framework.Snapshot) ([]string, error) {
			_, err := p.newSearch(pod)
			return nil, err
		},
		Filter:     p.filter,
		PostFilter: p.postFilter,
		Score:      p.score,
		Reserve:    p.reserve,
	}
}

// search looks for the devices of one pod. Each step of the cycle makes its own, so that Reserve
// works with the latest state and the plugin keeps nothing between the steps.
type search struct {
	*plugin
	pod                    *framework.Pod
	allocated, unallocated []*resourcev1.ResourceClaim
	extended               map[corev1.ResourceName]string // the classes behind the pod's extended resources
	leftover               *resourcev1.ResourceClaim      // for those, from an attempt that failed

	allocator structured.Allocator // made on demand
	failure   error                // ends the search on all further nodes
}

// newSearch returns nil for a pod that needs no devices, and an error for one that no node can take.
func (p *plugin) newSearch(pod *framework.Pod) (*search, error) {
	extended := p.extendedResources(pod)
	if len(pod.Spec.ResourceClaims)+len(extended) == 0 {
		return nil, nil
	}
	s := &search{plugin: p, pod: pod, extended: extended}
	if len(extended) > 0 {
		var allocating bool
		if s.leftover, allocating = p.extendedClaimOf(pod); allocating {
			return nil, errors.New("the claim for extended resources is in the process of being allocated")
		}
	}
	seen := map[string]bool{}
	for i := range pod.Spec.ResourceClaims {
		name, generated, err := resourceclaim.Name(pod.Pod, &pod.Spec.ResourceClaims[i])
		if err != nil {
			return nil, err
		}
		if name == nil || seen[*name] {
			continue
		}
		seen[*name] = true
		claim, err := p.usableClaim(pod, *name, generated)
		if err != nil {
			return nil, err
		}
		if claim.Status.Allocation != nil {
			s.allocated = append(s.allocated, claim)
		} else {
			s.unallocated = append(s.unallocated, claim)
		}
	}
	return s, nil
}

func (p *plugin) usableClaim(pod *framework.Pod, name string, generated bool) (*resourcev1.ResourceClaim, error) {
	claim, allocating := p.claim(pod.Namespace, name)
	switch key := cache.NewObjectName(pod.Namespace, name); {
	case claim == nil:
		return nil, fmt.Errorf("could not find ResourceClaim %q", key)
	case claim.DeletionTimestamp != nil:
		return nil, fmt.Errorf("resourceclaim %q is being deleted", name)
	case allocating:
		return nil, fmt.Errorf("resource claim %s is in the process of being allocated", key)
	case len(claim.Status.ReservedFor) >= resourcev1.ResourceClaimReservedForMaxSize && !reservedFor(claim, pod.UID):
		return nil, errors.New("resourceclaim in use")
	}
	if generated {
		if err := resourceclaim.IsForPod(pod.Pod, claim, false); err != nil {
			return nil, err
		}
	}
	if claim.Status.Allocation != nil {
		return claim, nil
	}
	for _, request := range claim.Spec.Devices.Requests {
		var classes []string
		if request.Exactly != nil {
			classes = append(classes, request.Exactly.DeviceClassName)
		}
		for _, alternative := range request.FirstAvailable {
			classes = append(classes, alternative.DeviceClassName)
		}
		for _, class := range classes {
			if _, err := p.classes.Get(class); err != nil {
				return nil, fmt.Errorf("request %s: device class %s does not exist", request.Name, class)
			}
		}
	}
	return claim, nil
}

// available reports whether a pod on node can use a claim that is allocated already.
func (s *search) available(claim *resourcev1.ResourceClaim, node *framework.Node) bool {
	if selector := claim.Status.Allocation.NodeSelector; selector != nil {
		if matches, err := corev1helpers.MatchNodeSelectorTerms(node.Node, selector); err != nil || !matches {
			return false
		}
	}
	_, err := devicesReady(claim, s.BindingTimeout, time.Now())
	return err == nil
}

// allocate returns the allocations for the pod on node, and the requests behind them if there is one
// for extended resources. The error is the reason why the pod does not fit.
func (s *search) allocate(node *framework.Node) (allocations []*pending, mappings []corev1.ContainerExtendedResourceRequest, err error) {
	if s.leftover != nil {
		return nil, nil, errors.New("cannot schedule extended resource claim")
	}
	if slices.ContainsFunc(s.allocated, func(claim *resourcev1.ResourceClaim) bool { return !s.available(claim, node) }) {
		return nil, nil, errors.New("resourceclaim not available on the node")
	}
	claims := s.unallocated
	extended, mappings := newExtendedClaim(s.pod, node, s.extended)
	if extended != nil {
		claims = append(slices.Clip(claims), extended)
	}
	if len(claims) == 0 {
		return nil, nil, nil
	}
	results, err := s.runAllocator(node, claims)
	if err != nil {
		return nil, nil, err
	}
	if len(results) != len(claims) {
		return nil, nil, errors.New("cannot allocate all claims")
	}
	for i, claim := range claims {
		allocations = append(allocations, &pending{claim: claim, allocation: &results[i]})
	}
	return allocations, mappings, nil
}

func (s *search) runAllocator(node *framework.Node, claims []*resourcev1.ResourceClaim) ([]resourcev1.AllocationResult, error) {
	if s.allocator == nil && s.failure == nil {
		s.allocator, s.failure = s.Inventory.allocator(s.ctx)
	}
	if s.failure != nil {
		return nil, s.failure
	}
	ctx := s.ctx
	if s.FilterTimeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, s.FilterTimeout)
		defer cancel()
	}
	results, err := s.allocator.Allocate(ctx, node.Node, claims)
	if errors.Is(err, context.DeadlineExceeded) {
		err = errors.New("timed out trying to allocate devices")
	} else if err != nil && !errors.Is(err, structured.ErrFailedAllocationOnNode) {
		err = fmt.Errorf("%s%w", framework.FilterError, err)
	}
	if !errors.Is(err, structured.ErrFailedAllocationOnNode) {
		s.failure = err // a slow search or a faulty selector would repeat on every node
	}
	return results, err
}

func (p *plugin) filter(pod *framework.Pod, _ *framework.Snapshot) func(*framework.Node) []string {
	s, err := p.newSearch(pod)
	if err != nil { // a claim changed after PreFilter
		return func(*framework.Node) []string { return []string{err.Error()} }
	}
	if s == nil {
		return nil
	}
	verdicts := map[string][]string{} // trials of a node have the same devices
	return func(node *framework.Node) []string {
		reasons, ok := verdicts[node.Name]
		if !ok {
			if _, _, err := s.allocate(node); err != nil {
				reasons = []string{err.Error()}
			}
			verdicts[node.Name] = reasons
		}
		return reasons
	}
}

// score prefers the nodes on which requests with firstAvailable get their earlier alternatives.
func (p *plugin) score(pod *framework.Pod, _ *framework.Snapshot, nodes []*framework.Node) []int64 {
	s, _ := p.newSearch(pod) // Reserve reports an error
	if s == nil || !slices.ContainsFunc(s.unallocated, hasAlternatives) {
		return nil
	}
	scores, highest := make([]int64, len(nodes)), int64(1)
	for i, node := range nodes {
		allocations, _, _ := s.allocate(node) // none after an error
		for _, a := range allocations {
			scores[i] += rank(a.claim, a.allocation)
		}
		highest = max(highest, scores[i])
	}
	for i := range scores {
		scores[i] = scores[i] * framework.MaxScore / highest
	}
	return scores
}

func hasAlternatives(claim *resourcev1.ResourceClaim) bool {
	return slices.ContainsFunc(claim.Spec.Devices.Requests, func(r resourcev1.DeviceRequest) bool { return len(r.FirstAvailable) > 0 })
}

// rank is higher the earlier the allocated alternatives stand in their lists.
func rank(claim *resourcev1.ResourceClaim, allocation *resourcev1.AllocationResult) (sum int64) {
	for _, request := range claim.Spec.Devices.Requests {
		for i, alternative := range request.FirstAvailable {
			name := resourceclaim.CreateSubRequestRef(request.Name, alternative.Name)
			if slices.ContainsFunc(allocation.Devices.Results, func(r resourcev1.DeviceRequestAllocationResult) bool { return r.Request == name }) {
				sum += int64(resourcev1.FirstAvailableDeviceRequestMaxSize - i)
			}
		}
	}
	return sum
}

// postFilter gives up an allocation that keeps the pod off a node, so that the next attempt can
// allocate other devices. It leaves a claim alone that is reserved only for other pods.
func (p *plugin) postFilter(pod *framework.Pod, rejected []*framework.Node) func(context.Context) error {
	s, _ := p.newSearch(pod) // an error is not about an allocation
	if s == nil {
		return nil
	}
	if s.leftover != nil {
		return func(ctx context.Context) error { return p.giveUp(ctx, pod, s.leftover) }
	}
	for _, claim := range s.allocated {
		if (len(claim.Status.ReservedFor) == 0 || reservedFor(claim, pod.UID)) &&
			slices.ContainsFunc(rejected, func(node *framework.Node) bool { return !s.available(claim, node) }) {
			return func(ctx context.Context) error { return p.giveUp(ctx, pod, claim) }
		}
	}
	return nil
}
