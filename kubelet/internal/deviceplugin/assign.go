package deviceplugin

import (
	"context"
	"fmt"
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	api "k8s.io/kubelet/pkg/apis/deviceplugin/v1beta1"
)

// Assignment is the devices of one resource that a container has.
type Assignment struct {
	Container string              `json:"container"`
	Resource  corev1.ResourceName `json:"resource"`
	IDs       []string            `json:"ids"`
	// Reusable says that the container is an init container that ends before later ones start.
	Reusable bool `json:"reusable,omitempty"`
}

// Assign returns what the plugins want added to a container, and prepares its devices for a start.
// A container keeps its devices across restarts. It skips the resources in except. Calls for one
// pod must not overlap.
func (m *Manager) Assign(ctx context.Context, pod *corev1.Pod, c *corev1.Container, except []corev1.ResourceName) ([]*api.ContainerAllocateResponse, error) {
	var responses []*api.ContainerAllocateResponse
	for _, name := range slices.Sorted(maps.Keys(c.Resources.Limits)) {
		count := c.Resources.Limits[name]
		m.mu.Lock()
		p := m.plugins[name]
		m.mu.Unlock()
		if p == nil || count.IsZero() || slices.Contains(except, name) {
			continue
		}
		if p.client == nil {
			return nil, fmt.Errorf("the device plugin for %s is not running on this node", name)
		}
		isInit := slices.ContainsFunc(pod.Spec.InitContainers, func(init corev1.Container) bool { return init.Name == c.Name })
		sidecar := c.RestartPolicy != nil && *c.RestartPolicy == corev1.ContainerRestartPolicyAlways
		a := Assignment{Container: c.Name, Resource: name, Reusable: isInit && !sidecar}
		response, err := m.assign(ctx, p, pod.UID, a, int(count.Value()))
		if err != nil {
			return nil, fmt.Errorf("device plugin for %s: %w", name, err)
		}
		responses = append(responses, response)
	}
	return responses, nil
}

func (m *Manager) assign(ctx context.Context, p *plugin, pod types.UID, a Assignment, count int) (*api.ContainerAllocateResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	m.mu.Lock()
	reused, free := m.candidates(p, pod, a)
	m.mu.Unlock()
	var preferred []string
	if p.options.GetPreferredAllocationAvailable && len(reused) < count && len(reused)+len(free) >= count {
		r, err := p.client.GetPreferredAllocation(ctx, &api.PreferredAllocationRequest{ContainerRequests: []*api.ContainerPreferredAllocationRequest{{
			AvailableDeviceIDs: slices.Concat(reused, free), MustIncludeDeviceIDs: reused, AllocationSize: int32(count),
		}}})
		if err != nil {
			return nil, fmt.Errorf("GetPreferredAllocation: %w", err)
		}
		for _, container := range r.ContainerResponses {
			preferred = container.DeviceIDs
		}
	}
	ids, err := m.reserve(p, pod, a, count, preferred)
	if err != nil {
		return nil, err
	}
	// Allocate is repeated for each start, because a reboot undoes what the plugin has set up.
	r, err := p.client.Allocate(ctx, &api.AllocateRequest{ContainerRequests: []*api.ContainerAllocateRequest{{DevicesIds: ids}}})
	if err != nil {
		return nil, fmt.Errorf("allocate: %w", err)
	}
	if len(r.ContainerResponses) != 1 {
		return nil, fmt.Errorf("allocate: %d responses for one container", len(r.ContainerResponses))
	}
	if p.options.PreStartRequired {
		if _, err := p.client.PreStartContainer(ctx, &api.PreStartContainerRequest{DevicesIds: ids}); err != nil {
			return nil, fmt.Errorf("PreStartContainer: %w", err)
		}
	}
	return r.ContainerResponses[0], nil
}

// candidates returns the devices that the container of a must take first, and the free ones. The
// former are those that it already has, or else those that only init containers of its pod had.
func (m *Manager) candidates(p *plugin, pod types.UID, a Assignment) (reused, free []string) {
	taken, ofInit := map[string]bool{}, map[string]bool{}
	for uid, list := range m.assigned.Pods {
		for _, other := range list {
			if other.Resource != a.Resource {
				continue
			}
			if uid == pod && other.Container == a.Container {
				return other.IDs, nil
			}
			for _, id := range other.IDs {
				if uid == pod && other.Reusable {
					ofInit[id] = true
				} else {
					taken[id] = true
				}
			}
		}
	}
	for _, id := range p.healthyIDs() {
		switch {
		case taken[id]:
		case ofInit[id]:
			reused = append(reused, id)
		default:
			free = append(free, id)
		}
	}
	return reused, free
}

// reserve chooses count devices and records them.
func (m *Manager) reserve(p *plugin, pod types.UID, a Assignment, count int, preferred []string) ([]string, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	reused, free := m.candidates(p, pod, a)
	rank := func(id string) int { return min(slices.Index(preferred, id), 0) }
	slices.SortStableFunc(free, func(x, y string) int { return rank(y) - rank(x) })
	all := slices.Concat(reused, free)
	if len(all) < count {
		return nil, fmt.Errorf("%d devices are requested, and %d are healthy and free", count, len(all))
	}
	a.IDs = all[:count]
	if i := slices.IndexFunc(a.IDs, func(id string) bool { return !p.healthy(id) }); i >= 0 {
		return nil, fmt.Errorf("the container's device %s is not healthy; delete the pod to get another", a.IDs[i])
	}
	list := m.assigned.Pods[pod]
	if slices.ContainsFunc(list, func(old Assignment) bool { return old.Container == a.Container && old.Resource == a.Resource }) {
		return a.IDs, nil
	}
	if len(m.assigned.Damaged) > 0 { // any device that looks free may be in use
		return nil, fmt.Errorf("the node does not know which devices the pods with the UIDs %v have, because their checkpoints are damaged: delete these pods", slices.Sorted(maps.Keys(m.assigned.Damaged)))
	}
	return a.IDs, m.assigned.Set(pod, append(slices.Clone(list), a))
}

// Assignments returns the devices of a pod's containers. The caller must not modify them.
func (m *Manager) Assignments(pod types.UID) []Assignment {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.assigned.Pods[pod]
}

// Release frees the devices of a pod whose containers have stopped. It is idempotent.
func (m *Manager) Release(pod types.UID) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.assigned.Set(pod, nil)
}
