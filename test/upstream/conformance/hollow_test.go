//go:build conformance

package conformance

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/util/uuid"
	cri "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/xebec-io/xebec/internal/wait"
)

// hollow is a fake container runtime that only tracks state. A container runs from its start until
// it is stopped.
type hollow struct {
	cri.UnimplementedRuntimeServiceServer
	events chan *cri.ContainerEventResponse

	mu         sync.Mutex // guards the rest
	network    netip.Prefix
	sandboxes  map[string]*cri.PodSandboxStatus
	containers map[string]container
}

type container struct {
	*cri.ContainerStatus
	sandbox string
}

var errUnknown = errors.New("not found")

func newHollow() *hollow {
	return &hollow{
		events:    make(chan *cri.ContainerEventResponse, 1000),
		sandboxes: map[string]*cri.PodSandboxStatus{}, containers: map[string]container{},
	}
}

// configure takes the addresses for pods.
func (h *hollow) configure(_ context.Context, ranges []netip.Prefix) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.network = ranges[0]
	return nil
}

func (h *hollow) Version(context.Context, *cri.VersionRequest) (*cri.VersionResponse, error) {
	return &cri.VersionResponse{RuntimeName: "hollow", RuntimeVersion: "1"}, nil
}

func (h *hollow) Status(context.Context, *cri.StatusRequest) (*cri.StatusResponse, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return &cri.StatusResponse{Status: &cri.RuntimeStatus{Conditions: []*cri.RuntimeCondition{
		{Type: cri.RuntimeReady, Status: true}, {Type: cri.NetworkReady, Status: h.network.IsValid()},
	}}}, nil
}

func (h *hollow) GetContainerEvents(_ *cri.GetEventsRequest, stream cri.RuntimeService_GetContainerEventsServer) error {
	for {
		select {
		case <-stream.Context().Done():
			return nil
		case event := <-h.events:
			if err := stream.Send(event); err != nil {
				return err
			}
		}
	}
}

func (h *hollow) RunPodSandbox(_ context.Context, r *cri.RunPodSandboxRequest) (*cri.RunPodSandboxResponse, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	taken := map[string]bool{}
	for _, s := range h.sandboxes {
		taken[s.Network.Ip] = true
	}
	address := h.network.Addr().Next()
	for taken[address.String()] {
		address = address.Next()
	}
	if !h.network.Contains(address) {
		return nil, fmt.Errorf("no free address in %v", h.network)
	}
	id := string(uuid.NewUUID())
	h.sandboxes[id] = &cri.PodSandboxStatus{
		Id: id, Metadata: r.Config.Metadata, Labels: r.Config.Labels, Annotations: r.Config.Annotations,
		State: cri.PodSandboxState_SANDBOX_READY, CreatedAt: time.Now().UnixNano(), Network: &cri.PodSandboxNetworkStatus{Ip: address.String()},
	}
	return &cri.RunPodSandboxResponse{PodSandboxId: id}, nil
}

func (h *hollow) StopPodSandbox(_ context.Context, r *cri.StopPodSandboxRequest) (*cri.StopPodSandboxResponse, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, c := range h.containers {
		if c.sandbox == r.PodSandboxId {
			h.stopLocked(c)
		}
	}
	if s := h.sandboxes[r.PodSandboxId]; s != nil {
		s.State = cri.PodSandboxState_SANDBOX_NOTREADY
	}
	return &cri.StopPodSandboxResponse{}, nil
}

func (h *hollow) RemovePodSandbox(_ context.Context, r *cri.RemovePodSandboxRequest) (*cri.RemovePodSandboxResponse, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.sandboxes, r.PodSandboxId)
	maps.DeleteFunc(h.containers, func(_ string, c container) bool { return c.sandbox == r.PodSandboxId })
	return &cri.RemovePodSandboxResponse{}, nil
}

func (h *hollow) PodSandboxStatus(_ context.Context, r *cri.PodSandboxStatusRequest) (*cri.PodSandboxStatusResponse, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	s := h.sandboxes[r.PodSandboxId]
	if s == nil {
		return nil, errUnknown
	}
	return &cri.PodSandboxStatusResponse{Status: proto.CloneOf(s)}, nil
}

func (h *hollow) ListPodSandbox(_ context.Context, r *cri.ListPodSandboxRequest) (*cri.ListPodSandboxResponse, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	list, selector := &cri.ListPodSandboxResponse{}, labels.ValidatedSetSelector(r.Filter.GetLabelSelector())
	for _, s := range h.sandboxes {
		if selector.Matches(labels.Set(s.Labels)) {
			list.Items = append(list.Items, &cri.PodSandbox{
				Id: s.Id, Metadata: s.Metadata, State: s.State, CreatedAt: s.CreatedAt, Labels: s.Labels, Annotations: s.Annotations,
			})
		}
	}
	return list, nil
}

func (h *hollow) CreateContainer(_ context.Context, r *cri.CreateContainerRequest) (*cri.CreateContainerResponse, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	id := string(uuid.NewUUID())
	h.containers[id] = container{sandbox: r.PodSandboxId, ContainerStatus: &cri.ContainerStatus{
		Id: id, Metadata: r.Config.Metadata, Labels: r.Config.Labels, Annotations: r.Config.Annotations, ImageRef: r.Config.Image.Image,
		State: cri.ContainerState_CONTAINER_CREATED, CreatedAt: time.Now().UnixNano(),
		LogPath: r.SandboxConfig.LogDirectory + "/" + r.Config.LogPath,
	}}
	return &cri.CreateContainerResponse{ContainerId: id}, nil
}

func (h *hollow) StartContainer(_ context.Context, r *cri.StartContainerRequest) (*cri.StartContainerResponse, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	c, ok := h.containers[r.ContainerId]
	if !ok {
		return nil, errUnknown
	}
	c.State, c.StartedAt = cri.ContainerState_CONTAINER_RUNNING, time.Now().UnixNano()
	h.tellLocked(c)
	return &cri.StartContainerResponse{}, nil
}

// stopTime is how long a container takes to stop. One test changes a pod's image and expects the
// pod to be still ready, a race that it would lose against an instant runtime.
const stopTime = 500 * time.Millisecond

func (h *hollow) StopContainer(ctx context.Context, r *cri.StopContainerRequest) (*cri.StopContainerResponse, error) {
	if !wait.For(ctx, stopTime) {
		return nil, ctx.Err()
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if c, ok := h.containers[r.ContainerId]; ok {
		h.stopLocked(c)
	}
	return &cri.StopContainerResponse{}, nil
}

// stopLocked ends a container as a signal does.
func (h *hollow) stopLocked(c container) {
	if c.State != cri.ContainerState_CONTAINER_EXITED {
		c.State, c.FinishedAt, c.ExitCode, c.Reason = cri.ContainerState_CONTAINER_EXITED, time.Now().UnixNano(), 137, "Error"
		h.tellLocked(c)
	}
}

func (h *hollow) tellLocked(c container) {
	select {
	case h.events <- &cri.ContainerEventResponse{ContainerId: c.Id, PodSandboxStatus: proto.CloneOf(h.sandboxes[c.sandbox])}:
	default: // a kubelet does not depend on every event
	}
}

func (h *hollow) RemoveContainer(_ context.Context, r *cri.RemoveContainerRequest) (*cri.RemoveContainerResponse, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.containers, r.ContainerId)
	return &cri.RemoveContainerResponse{}, nil
}

func (h *hollow) ContainerStatus(_ context.Context, r *cri.ContainerStatusRequest) (*cri.ContainerStatusResponse, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	c, ok := h.containers[r.ContainerId]
	if !ok {
		return nil, errUnknown
	}
	return &cri.ContainerStatusResponse{Status: proto.CloneOf(c.ContainerStatus)}, nil
}

func (h *hollow) ListContainers(_ context.Context, r *cri.ListContainersRequest) (*cri.ListContainersResponse, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	list, selector, state := &cri.ListContainersResponse{}, labels.ValidatedSetSelector(r.Filter.GetLabelSelector()), r.Filter.GetState()
	for _, c := range h.containers {
		if selector.Matches(labels.Set(c.Labels)) && (state == nil || state.State == c.State) {
			list.Containers = append(list.Containers, &cri.Container{
				Id: c.Id, PodSandboxId: c.sandbox, Metadata: c.Metadata, State: c.State, CreatedAt: c.CreatedAt, Labels: c.Labels,
			})
		}
	}
	return list, nil
}

// everyImage has every image except the invalid ones with which tests make a rollout stall.
type everyImage struct {
	cri.UnimplementedImageServiceServer
}

func (everyImage) ImageStatus(_ context.Context, r *cri.ImageStatusRequest) (*cri.ImageStatusResponse, error) {
	if name := r.Image.Image; strings.Contains(name, "/") && !strings.HasPrefix(name, "invalid.") {
		return &cri.ImageStatusResponse{Image: &cri.Image{Id: name, Pinned: true}}, nil
	}
	return &cri.ImageStatusResponse{}, nil
}

func (everyImage) ListImages(context.Context, *cri.ListImagesRequest) (*cri.ListImagesResponse, error) {
	return &cri.ListImagesResponse{}, nil
}
