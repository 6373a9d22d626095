package devices

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	resourcev1 "k8s.io/api/resource/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/client-go/util/retry"

	"github.com/xebec-io/xebec/scheduler/framework"
)

// reservation holds the devices of one pod between the choice of its node and its binding.
//
// If the binding fails, the claims stay reserved for the pod. The response may just have been lost,
// and otherwise the next attempt reuses the allocation or gives it up.
type reservation struct {
	*plugin
	pod         *framework.Pod
	node        string
	allocated   []*resourcev1.ResourceClaim // these only need the pod as a consumer
	allocations []*pending
	mappings    []corev1.ContainerExtendedResourceRequest
	sent        sets.Set[*pending] // allocations that the API server may have stored
}

func (p *plugin) reserve(pod *framework.Pod, node *framework.Node) (framework.Reservation, error) {
	s, err := p.newSearch(pod)
	if s == nil {
		return nil, err
	}
	allocations, mappings, err := s.allocate(node)
	if err != nil || len(allocations)+len(s.allocated) == 0 {
		return nil, err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.pending.Insert(allocations...)
	return &reservation{p, pod, node.Name, s.allocated, allocations, mappings, sets.New[*pending]()}, nil
}

// PreBind stores the allocations, reserves all claims for the pod, and waits for the devices.
func (r *reservation) PreBind(ctx context.Context) error {
	var claims []*resourcev1.ResourceClaim
	for _, a := range r.allocations {
		if a.claim.UID == "" {
			if err := r.createExtendedClaim(ctx, a); err != nil {
				return err
			}
		}
		claim, err := r.bindClaim(ctx, a.claim, a)
		if err != nil {
			return err
		}
		claims = append(claims, claim)
	}
	for _, cached := range r.allocated {
		claim, err := r.bindClaim(ctx, cached, nil)
		if err != nil {
			return err
		}
		claims = append(claims, claim)
	}
	return r.awaitDevices(ctx, claims)
}

// Release frees the devices of the allocations that were certainly not stored. The watch or
// [Inventory.Verify] ends the others.
func (r *reservation) Release() {
	for _, a := range r.allocations {
		if !r.sent.Has(a) {
			r.drop(a)
			continue
		}
		r.mu.Lock()
		a.released = time.Now()
		r.mu.Unlock()
	}
}

// createExtendedClaim creates the claim behind the pod's extended resources, and tells the kubelet
// in the pod's status which container gets which of its requests.
func (r *reservation) createExtendedClaim(ctx context.Context, a *pending) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	claim, err := r.client.ResourceV1().ResourceClaims(r.pod.Namespace).Create(ctx, a.claim, metav1.CreateOptions{})
	if err != nil {
		return fmt.Errorf("create the claim for extended resources: %w", err)
	}
	r.mu.Lock()
	a.claim = claim
	r.mu.Unlock()
	patch, err := json.Marshal(map[string]any{
		"metadata": map[string]any{"uid": r.pod.UID},
		"status":   map[string]any{"extendedResourceClaimStatus": corev1.PodExtendedResourceClaimStatus{ResourceClaimName: claim.Name, RequestMappings: r.mappings}},
	})
	if err == nil {
		_, err = r.client.CoreV1().Pods(r.pod.Namespace).Patch(ctx, r.pod.Name, types.MergePatchType, patch, metav1.PatchOptions{}, "status")
	}
	if err != nil {
		return fmt.Errorf("set status.extendedResourceClaimStatus: %w", err)
	}
	return nil
}

// bindClaim adds the pod to the consumers of a claim, together with the allocation a if that is not
// nil. It fails if the claim's allocation is no longer the one that the node was chosen with.
func (r *reservation) bindClaim(ctx context.Context, cached *resourcev1.ResourceClaim, a *pending) (claim *resourcev1.ResourceClaim, err error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	api := r.client.ResourceV1().ResourceClaims(cached.Namespace)
	err = retry.RetryOnConflict(retry.DefaultBackoff, func() (err error) {
		if claim, err = r.readClaim(ctx, cached); err != nil {
			return err
		}
		switch {
		case claim.DeletionTimestamp != nil:
			return errors.New("it is being deleted")
		case !equality.Semantic.DeepEqual(claim.Status.Allocation, cached.Status.Allocation):
			return errors.New("its allocation has changed")
		case a == nil && reservedFor(claim, r.pod.UID):
			return nil
		case a != nil && !slices.Contains(claim.Finalizers, resourcev1.Finalizer):
			// The finalizer keeps the claim, and so the record of its devices, until it is deallocated.
			claim.Finalizers = append(claim.Finalizers, resourcev1.Finalizer)
			if claim, err = api.Update(ctx, claim, metav1.UpdateOptions{}); err != nil {
				return err
			}
		}
		if a != nil {
			claim.Status.Allocation = a.allocation.DeepCopy()
			claim.Status.Allocation.AllocationTimestamp = new(metav1.Now())
		}
		claim.Status.ReservedFor = append(claim.Status.ReservedFor, resourcev1.ResourceClaimConsumerReference{Resource: "pods", Name: r.pod.Name, UID: r.pod.UID})
		claim, err = api.UpdateStatus(ctx, claim, metav1.UpdateOptions{})
		if a != nil && !apierrors.IsInvalid(err) && !apierrors.IsForbidden(err) {
			// This includes a conflict: the client may have repeated a request that took effect.
			r.sent.Insert(a)
		}
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("reserve claim %s: %w", cached.Name, err)
	}
	return claim, nil
}

// readClaim reads a claim from the API server. Another claim of the same name counts as not found.
func (inv *Inventory) readClaim(ctx context.Context, claim *resourcev1.ResourceClaim) (*resourcev1.ResourceClaim, error) {
	live, err := inv.client.ResourceV1().ResourceClaims(claim.Namespace).Get(ctx, claim.Name, metav1.GetOptions{})
	if err == nil && live.UID != claim.UID {
		return nil, apierrors.NewNotFound(resourcev1.Resource("resourceclaims"), claim.Name)
	}
	return live, err
}

// awaitDevices waits until the drivers report all binding conditions of the devices as true.
func (r *reservation) awaitDevices(ctx context.Context, claims []*resourcev1.ResourceClaim) error {
	claims = slices.DeleteFunc(claims, func(claim *resourcev1.ResourceClaim) bool {
		ready, _ := devicesReady(claim, r.BindingTimeout, time.Now())
		return ready
	})
	if len(claims) == 0 {
		return nil
	}
	r.recorder.Eventf(r.pod.Pod, corev1.EventTypeNormal, "BindingConditionsPending", "waiting for binding conditions for device on node %s", r.node)
	err := wait.PollUntilContextTimeout(ctx, time.Second, r.BindingTimeout, true, func(context.Context) (bool, error) {
		all := true
		for _, written := range claims {
			claim, _ := r.claim(written.Namespace, written.Name)
			if claim == nil || !equality.Semantic.DeepEqual(claim.Status.Allocation, written.Status.Allocation) {
				claim = written // the cache is behind
			}
			ready, err := devicesReady(claim, r.BindingTimeout, time.Now())
			if err != nil {
				return false, err
			}
			all = all && ready
		}
		return all, nil
	})
	if errors.Is(err, context.DeadlineExceeded) {
		return errBindingTimeout
	}
	return err
}

var errBindingTimeout = errors.New("device binding timeout")

// devicesReady reports whether the devices of an allocated claim meet their binding conditions. An
// error means that they never will.
func devicesReady(claim *resourcev1.ResourceClaim, timeout time.Duration, now time.Time) (ready bool, _ error) {
	ready = true
	for _, device := range claim.Status.Allocation.Devices.Results {
		var conditions []metav1.Condition
		for _, status := range claim.Status.Devices {
			if status.Driver == device.Driver && status.Pool == device.Pool && status.Device == device.Device {
				conditions = append(conditions, status.Conditions...)
			}
		}
		for _, kind := range device.BindingFailureConditions {
			if c := meta.FindStatusCondition(conditions, kind); c != nil && c.Status == metav1.ConditionTrue {
				return false, fmt.Errorf("device binding failed: claim=%s, reason=%s, message=%q", claim.Name, c.Reason, c.Message)
			}
		}
		for _, kind := range device.BindingConditions {
			ready = ready && meta.IsStatusConditionTrue(conditions, kind)
		}
	}
	if since := claim.Status.Allocation.AllocationTimestamp; !ready && since != nil && now.Sub(since.Time) >= timeout {
		return false, errBindingTimeout
	}
	return ready, nil
}

// giveUp removes a pending pod from the consumers of a claim, and deallocates the claim if it has no
// other. A claim for extended resources is then deleted, since it was made for one node.
func (inv *Inventory) giveUp(ctx context.Context, pod *framework.Pod, cached *resourcev1.ResourceClaim) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	// The cache may not show yet that the pod is bound and uses the devices.
	live, err := inv.client.CoreV1().Pods(pod.Namespace).Get(ctx, pod.Name, metav1.GetOptions{})
	if err != nil || live.Spec.NodeName != "" {
		return err
	}
	api := inv.client.ResourceV1().ResourceClaims(cached.Namespace)
	claim := cached.DeepCopy() // its resourceVersion makes the update fail if it is outdated
	claim.Status.ReservedFor = slices.DeleteFunc(claim.Status.ReservedFor, func(r resourcev1.ResourceClaimConsumerReference) bool { return r.UID == pod.UID })
	if len(claim.Status.ReservedFor) == 0 {
		claim.Status = resourcev1.ResourceClaimStatus{}
	}
	_, err = api.UpdateStatus(ctx, claim, metav1.UpdateOptions{})
	if err == nil && isExtendedClaimOf(cached, pod) {
		err = api.Delete(ctx, cached.Name, metav1.DeleteOptions{Preconditions: &metav1.Preconditions{UID: &cached.UID}})
	}
	if err != nil {
		return fmt.Errorf("deallocate claim %s: %w", cached.Name, err)
	}
	return nil
}
