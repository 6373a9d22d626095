// Package resize tracks the in-place resize of one pod.
//
// A resize has three stages. The spec has the desired resources. Package admission allocates them
// once they fit. Then they are applied to the pod's cgroup and to each running container. A [State]
// remembers which version of the pod each of those is sized by, says what is left to do, and
// reports all three stages in the pod status. It does no I/O.
package resize

import (
	"slices"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	resourcehelper "k8s.io/component-helpers/resource"

	"github.com/xebec-io/xebec/kubelet/internal/admission"
	"github.com/xebec-io/xebec/kubelet/internal/cgroups"
	"github.com/xebec-io/xebec/kubelet/plan"
)

// State is the resize state of a pod. The zero value is that of a pod that has not been admitted.
// It is safe for concurrent use.
type State struct {
	mu         sync.Mutex
	allocated  *corev1.Pod
	pending    *admission.Pending
	cgroup     *corev1.Pod            // what the pod's cgroup is sized by
	containers map[string]*corev1.Pod // what each running container is sized by, by ID
	err        error                  // why the allocation could not be applied
}

// Allocate records the pod's allocation. It takes a running container that it has not seen before
// to have started with the previous allocation. It reports whether the allocation has changed, and
// whether the resize has newly become pending.
func (s *State) Allocate(pod *corev1.Pod, pending *admission.Pending, observed []plan.Container) (changed, blocked bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.allocated == nil {
		s.allocated, s.cgroup = pod, pod
	}
	running := map[string]*corev1.Pod{}
	for i := range observed {
		if c := &observed[i]; c.State == plan.Running {
			running[c.ID] = s.sizedBy(c.ID)
		}
	}
	changed, blocked = !admission.SameResources(s.allocated, pod), pending != nil && s.pending == nil
	s.allocated, s.pending, s.containers = pod, pending, running
	return changed, blocked
}

func (s *State) sizedBy(id string) *corev1.Pod {
	if pod := s.containers[id]; pod != nil {
		return pod
	}
	return s.allocated
}

// Change is a running container whose size differs from the allocation.
type Change struct {
	Container *plan.Container
	Spec      *corev1.Container
	// MemoryLimit is the limit that it has now, or 0.
	MemoryLimit int64
	// Restart says that its resize policy does not allow the change in place.
	Restart bool
}

// Changes returns the containers that have to be resized.
func (s *State) Changes(observed []plan.Container) []Change {
	s.mu.Lock()
	defer s.mu.Unlock()
	var changes []Change
	for i := range observed {
		c := &observed[i]
		old := s.sizedBy(c.ID)
		from, to := spec(old, c.Name), spec(s.allocated, c.Name)
		if c.State != plan.Running || to == nil {
			continue
		}
		change, differs := Change{Container: c, Spec: to, MemoryLimit: cgroups.ContainerLimit(old, from, corev1.ResourceMemory).Value()}, false
		for _, name := range []corev1.ResourceName{corev1.ResourceCPU, corev1.ResourceMemory} {
			if from.Resources.Requests[name].Equal(to.Resources.Requests[name]) &&
				cgroups.ContainerLimit(old, from, name).Equal(*cgroups.ContainerLimit(s.allocated, to, name)) {
				continue
			}
			differs = true
			change.Restart = change.Restart || slices.Contains(to.ResizePolicy, corev1.ContainerResizePolicy{ResourceName: name, RestartPolicy: corev1.RestartContainer})
		}
		if differs {
			changes = append(changes, change)
		} else {
			s.containers[c.ID] = s.allocated
		}
	}
	return changes
}

// Resized records that a container has got its allocation.
func (s *State) Resized(id string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.containers[id] = s.allocated
}

// Finish records the outcome of applying the allocation to all containers and the pod's cgroup. It
// reports whether that has completed a resize.
func (s *State) Finish(err error) (completed bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.err = err; err != nil {
		return false
	}
	completed = !admission.SameResources(s.cgroup, s.allocated)
	s.cgroup = s.allocated
	return completed
}

// SetStatus adds the resources and the resize conditions to a pod status. stopping says that the
// pod is terminating, so that no resize will happen.
func (s *State) SetStatus(status *corev1.PodStatus, observed []plan.Container, stopping bool, now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.allocated == nil {
		return
	}
	inProgress := !admission.SameResources(s.cgroup, s.allocated)
	for _, list := range [][]corev1.ContainerStatus{status.InitContainerStatuses, status.ContainerStatuses} {
		for i := range list {
			allocated := spec(s.allocated, list[i].Name).Resources
			applied := allocated
			if j := slices.IndexFunc(observed, func(c plan.Container) bool { return c.Name == list[i].Name && c.State == plan.Running }); j >= 0 {
				applied = spec(s.sizedBy(observed[j].ID), list[i].Name).Resources
			}
			inProgress = inProgress || !equality.Semantic.DeepEqual(applied, allocated)
			list[i].AllocatedResources, list[i].Resources = allocated.Requests.DeepCopy(), applied.DeepCopy()
		}
	}
	// Callers that sum the status add the overhead themselves.
	options := resourcehelper.PodResourcesOptions{ExcludeOverhead: true}
	status.AllocatedResources = resourcehelper.PodRequests(s.allocated, options)
	status.Resources = &corev1.ResourceRequirements{Requests: resourcehelper.PodRequests(s.cgroup, options), Limits: cgroups.EnforcedLimits(s.cgroup, options)}

	set := func(kind corev1.PodConditionType, on bool, reason, message string) {
		if on && !stopping {
			plan.SetCondition(status, corev1.PodCondition{
				Type: kind, Status: corev1.ConditionTrue, Reason: reason, Message: message, ObservedGeneration: s.allocated.Generation,
			}, now)
		} else {
			status.Conditions = slices.DeleteFunc(status.Conditions, func(c corev1.PodCondition) bool { return c.Type == kind })
		}
	}
	var pending, failure admission.Pending
	if s.pending != nil {
		pending = *s.pending
	}
	if s.err != nil {
		failure = admission.Pending{Reason: corev1.PodReasonError, Message: s.err.Error()}
	}
	set(corev1.PodResizePending, s.pending != nil, pending.Reason, pending.Message)
	set(corev1.PodResizeInProgress, inProgress, failure.Reason, failure.Message)
	if !stopping {
		// Clients take a current generation without these conditions for a completed resize.
		status.ObservedGeneration = min(status.ObservedGeneration, s.allocated.Generation)
	}
}

// spec returns the container with the given name, or nil for an ephemeral one.
func spec(pod *corev1.Pod, name string) *corev1.Container {
	for _, c := range admission.Containers(pod) {
		if c.Name == name {
			return c
		}
	}
	return nil
}
