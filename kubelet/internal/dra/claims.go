package dra

import (
	"context"
	"errors"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/dynamic-resource-allocation/resourceclaim"
	api "k8s.io/kubelet/pkg/apis/dra/v1"
)

// Claim is one driver's part of a ResourceClaim that a pod uses.
type Claim struct {
	Namespace string    `json:"namespace"`
	Name      string    `json:"name"`
	UID       types.UID `json:"uid"`
	Driver    string    `json:"driver"`
	Devices   []Device  `json:"devices,omitempty"` // empty until the claim is prepared
	// Restored says that the claim comes from the API, after its checkpoint was damaged. Its driver has
	// to be asked for the devices again.
	Restored bool `json:"restored,omitempty"`
}

// Device is a prepared device.
type Device struct {
	Requests []string `json:"requests,omitempty"` // empty: it belongs to all
	Pool     string   `json:"pool"`
	Name     string   `json:"name"`
	Share    *string  `json:"share,omitempty"`
	CDI      []string `json:"cdi,omitempty"`
}

func (c Claim) same(other Claim) bool { return c.UID == other.UID && c.Driver == other.Driver }

func (c Claim) request() []*api.Claim {
	return []*api.Claim{{Namespace: c.Namespace, Name: c.Name, Uid: string(c.UID)}}
}

// Prepare prepares all claims of a pod. It can be repeated. Calls for one pod must not overlap, with
// each other or with Resume and Unprepare.
func (m *Manager) Prepare(ctx context.Context, pod *corev1.Pod) error {
	if err := m.restore(ctx, pod); err != nil {
		return err
	}
	claims, err := m.lookUp(ctx, pod, false)
	if err != nil {
		return err
	}
	return m.prepareAll(ctx, pod.UID, claims)
}

// Resume makes sure that the devices of a pod with a sandbox are known, before a container starts.
// It calls the API server and the drivers only after a checkpoint was damaged.
func (m *Manager) Resume(ctx context.Context, pod *corev1.Pod) error {
	if err := m.restore(ctx, pod); err != nil {
		return err
	}
	m.mu.Lock()
	claims := slices.DeleteFunc(slices.Clone(m.claims.Pods[pod.UID]), func(c Claim) bool { return !c.Restored })
	m.mu.Unlock()
	return m.prepareAll(ctx, pod.UID, claims)
}

// restore replaces a damaged checkpoint by the claims that the API server has reserved for the pod.
func (m *Manager) restore(ctx context.Context, pod *corev1.Pod) error {
	m.mu.Lock()
	damaged := m.claims.Damaged[pod.UID]
	m.mu.Unlock()
	if !damaged {
		return nil
	}
	claims, err := m.lookUp(ctx, pod, true)
	if err != nil {
		return fmt.Errorf("restore a damaged checkpoint: %w", err)
	}
	for i := range claims {
		claims[i].Restored = true
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.claims.Set(pod.UID, claims)
}

var errNotReserved = errors.New("it is not allocated and reserved for this pod")

// lookUp reads a pod's claims from the API server. With lenient, it skips those that are gone or not
// reserved for the pod.
func (m *Manager) lookUp(ctx context.Context, pod *corev1.Pod, lenient bool) (claims []Claim, _ error) {
	references := slices.Clone(pod.Spec.ResourceClaims)
	if extended := pod.Status.ExtendedResourceClaimStatus; extended != nil {
		references = append(references, corev1.PodResourceClaim{ResourceClaimName: &extended.ResourceClaimName})
	}
	for _, reference := range references {
		name, generated, err := resourceclaim.Name(pod, &reference)
		if err != nil && !lenient {
			return nil, err
		}
		if name == nil { // the pod turned out not to need this claim
			continue
		}
		parts, err := m.partsOf(ctx, pod, *name, generated)
		if err != nil && !(lenient && (apierrors.IsNotFound(err) || errors.Is(err, errNotReserved))) {
			return nil, fmt.Errorf("ResourceClaim %s: %w", *name, err)
		}
		claims = append(claims, parts...)
	}
	return claims, nil
}

// partsOf returns one Claim for each driver of a ResourceClaim.
func (m *Manager) partsOf(ctx context.Context, pod *corev1.Pod, name string, generated bool) (parts []Claim, _ error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	object, err := m.cfg.Client.ResourceV1().ResourceClaims(pod.Namespace).Get(ctx, name, metav1.GetOptions{})
	if err != nil {
		return nil, err
	}
	if object.Status.Allocation == nil || !resourceclaim.IsReservedForPod(pod, object, false) {
		return nil, errNotReserved
	}
	if generated {
		if err := resourceclaim.IsForPod(pod, object, false); err != nil {
			return nil, err
		}
	}
	for _, result := range object.Status.Allocation.Devices.Results {
		if part := (Claim{Namespace: pod.Namespace, Name: name, UID: object.UID, Driver: result.Driver}); !slices.ContainsFunc(parts, part.same) {
			parts = append(parts, part)
		}
	}
	return parts, nil
}

func (m *Manager) prepareAll(ctx context.Context, pod types.UID, claims []Claim) error {
	for _, c := range claims {
		if err := m.prepare(ctx, pod, c); err != nil {
			return fmt.Errorf("ResourceClaim %s: %w", c.Name, err)
		}
	}
	return nil
}

func (m *Manager) prepare(ctx context.Context, pod types.UID, c Claim) error {
	client, err := m.client(c.Driver)
	if err != nil {
		return err
	}
	if err := m.record(pod, c); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	response, err := client.NodePrepareResources(ctx, &api.NodePrepareResourcesRequest{Claims: c.request()})
	result := response.GetClaims()[string(c.UID)]
	if err := failure(err, result != nil, result.GetError()); err != nil {
		return fmt.Errorf("driver %s: NodePrepareResources: %w", c.Driver, err)
	}
	c.Restored = false
	for _, d := range result.Devices {
		c.Devices = append(c.Devices, Device{Requests: d.RequestNames, Pool: d.PoolName, Name: d.DeviceName, Share: d.ShareId, CDI: d.CdiDeviceIds})
	}
	return m.record(pod, c)
}

// failure returns the error of a call, or of its result for one claim.
func failure(err error, hasResult bool, message string) error {
	switch {
	case err != nil:
		return err
	case !hasResult:
		return errors.New("the response omits the claim")
	case message != "":
		return errors.New(message)
	}
	return nil
}

func (m *Manager) record(pod types.UID, c Claim) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.unpreparing[c.UID] {
		return errors.New("it is still being unprepared for another pod")
	}
	// A driver may identify a claim by its name, and a pod that was deleted by force may still run.
	for _, claims := range m.claims.Pods {
		for _, old := range claims {
			if old.Namespace == c.Namespace && old.Name == c.Name && old.UID != c.UID {
				return fmt.Errorf("old ResourceClaim with same name %s and different UID %s still exists", old.Name, old.UID)
			}
		}
	}
	return m.claims.Set(pod, append(m.without(pod, c), c))
}

// without returns a pod's claims other than c.
func (m *Manager) without(pod types.UID, c Claim) []Claim {
	return slices.DeleteFunc(slices.Clone(m.claims.Pods[pod]), c.same)
}

// Unprepare releases the claims of a pod whose containers have stopped. It must be repeated until
// it succeeds, and only then may the pod be reported as terminated.
func (m *Manager) Unprepare(ctx context.Context, pod *corev1.Pod) (failures error) {
	if err := m.restore(ctx, pod); err != nil {
		return err
	}
	m.mu.Lock()
	claims := m.claims.Pods[pod.UID]
	m.mu.Unlock()
	for _, c := range claims { // a driver that fails does not keep the devices of the others
		if err := m.release(ctx, pod.UID, c); err != nil {
			failures = errors.Join(failures, fmt.Errorf("unprepare ResourceClaim %s: driver %s: %w", c.Name, c.Driver, err))
		}
	}
	return failures
}

func (m *Manager) release(ctx context.Context, pod types.UID, c Claim) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	for other, claims := range m.claims.Pods {
		if other != pod && slices.ContainsFunc(claims, c.same) {
			return m.claims.Set(pod, m.without(pod, c))
		}
	}
	if len(m.claims.Damaged) > 0 {
		return errors.New("a pod whose checkpoint is damaged and not restored yet may use it too")
	}
	m.unpreparing[c.UID] = true
	m.mu.Unlock()
	err := m.unprepare(ctx, c)
	m.mu.Lock()
	delete(m.unpreparing, c.UID)
	if err != nil {
		return err
	}
	return m.claims.Set(pod, m.without(pod, c))
}

func (m *Manager) unprepare(ctx context.Context, c Claim) error {
	client, err := m.client(c.Driver)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	response, err := client.NodeUnprepareResources(ctx, &api.NodeUnprepareResourcesRequest{Claims: c.request()})
	result := response.GetClaims()[string(c.UID)]
	return failure(err, result != nil, result.GetError())
}

// Of returns the prepared claims that a container uses, each with only that container's devices.
func (m *Manager) Of(pod *corev1.Pod, container *corev1.Container) []Claim {
	requests := map[string][]string{} // by the claim's name; "" means all of its requests
	for _, use := range container.Resources.Claims {
		for _, reference := range pod.Spec.ResourceClaims {
			// Prepare has reported any error.
			if name, _, _ := resourceclaim.Name(pod, &reference); name != nil && reference.Name == use.Name {
				requests[*name] = append(requests[*name], use.Request)
			}
		}
	}
	if extended := pod.Status.ExtendedResourceClaimStatus; extended != nil {
		for _, mapping := range extended.RequestMappings {
			if mapping.ContainerName == container.Name {
				requests[extended.ResourceClaimName] = append(requests[extended.ResourceClaimName], mapping.RequestName)
			}
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	var used []Claim
	for _, c := range m.claims.Pods[pod.UID] {
		if wanted := requests[c.Name]; wanted != nil {
			c.Devices = slices.DeleteFunc(slices.Clone(c.Devices), func(d Device) bool { return !d.serves(wanted) })
			used = append(used, c)
		}
	}
	return used
}

func (d Device) serves(requests []string) bool {
	return len(d.Requests) == 0 || slices.Contains(requests, "") ||
		slices.ContainsFunc(d.Requests, func(r string) bool { return slices.Contains(requests, resourceclaim.BaseRequestRef(r)) })
}

// ExtendedResources returns the extended resources that a pod gets from a claim, and not from a
// device plugin or the node's capacity.
func ExtendedResources(pod *corev1.Pod) []corev1.ResourceName {
	var names []corev1.ResourceName
	if extended := pod.Status.ExtendedResourceClaimStatus; extended != nil {
		for _, mapping := range extended.RequestMappings {
			names = append(names, corev1.ResourceName(mapping.ResourceName))
		}
	}
	return names
}
