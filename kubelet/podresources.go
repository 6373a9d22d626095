package kubelet

import (
	"context"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	corev1 "k8s.io/api/core/v1"
	api "k8s.io/kubelet/pkg/apis/podresources/v1"
	"k8s.io/utils/cpuset"

	"github.com/xebec-io/xebec/kubelet/plan"
)

// podResources serves the pod resources API, by which monitoring agents and network plugins learn
// which container has which devices and exclusive CPUs. It lists no memory, because none is exclusive.
type podResources struct {
	api.UnimplementedPodResourcesListerServer
	kubelet *Kubelet
}

func (s podResources) List(context.Context, *api.ListPodResourcesRequest) (*api.ListPodResourcesResponse, error) {
	response := &api.ListPodResourcesResponse{}
	for _, pod := range s.kubelet.ledger.Pods() {
		response.PodResources = append(response.PodResources, s.ofPod(pod))
	}
	return response, nil
}

func (s podResources) Get(_ context.Context, r *api.GetPodResourcesRequest) (*api.GetPodResourcesResponse, error) {
	for _, pod := range s.kubelet.ledger.Pods() {
		if pod.Namespace == r.PodNamespace && pod.Name == r.PodName {
			return &api.GetPodResourcesResponse{PodResources: s.ofPod(pod)}, nil
		}
	}
	return nil, status.Errorf(codes.NotFound, "pod %s in namespace %s not found", r.PodName, r.PodNamespace)
}

func (s podResources) GetAllocatableResources(context.Context, *api.AllocatableResourcesRequest) (*api.AllocatableResourcesResponse, error) {
	response := &api.AllocatableResourcesResponse{CpuIds: cpuIDs(s.kubelet.cpus.Allocatable())}
	for name, ids := range s.kubelet.devices.Healthy() {
		response.Devices = append(response.Devices, s.devices(name, ids)...)
	}
	return response, nil
}

// ofPod lists the sidecars and the regular containers.
func (s podResources) ofPod(pod *corev1.Pod) *api.PodResources {
	r := &api.PodResources{Name: pod.Name, Namespace: pod.Namespace}
	for _, c := range pod.Spec.InitContainers {
		if plan.IsSidecar(&c) {
			r.Containers = append(r.Containers, s.ofContainer(pod, &c))
		}
	}
	for _, c := range pod.Spec.Containers {
		r.Containers = append(r.Containers, s.ofContainer(pod, &c))
	}
	return r
}

func (s podResources) ofContainer(pod *corev1.Pod, c *corev1.Container) *api.ContainerResources {
	r := &api.ContainerResources{Name: c.Name}
	if cpus, exclusive := s.kubelet.cpus.Of(pod.UID, c.Name); exclusive {
		r.CpuIds = cpuIDs(cpus)
	}
	for _, a := range s.kubelet.devices.Assignments(pod.UID) {
		if a.Container == c.Name {
			r.Devices = append(r.Devices, s.devices(a.Resource, a.IDs)...)
		}
	}
	for _, claim := range s.kubelet.claims.Of(pod, c) {
		dynamic := &api.DynamicResource{ClaimName: claim.Name, ClaimNamespace: claim.Namespace}
		for _, d := range claim.Devices {
			device := &api.ClaimResource{DriverName: claim.Driver, PoolName: d.Pool, DeviceName: d.Name, ShareId: d.Share}
			for _, name := range d.CDI {
				device.CdiDevices = append(device.CdiDevices, &api.CDIDevice{Name: name})
			}
			dynamic.ClaimResources = append(dynamic.ClaimResources, device)
		}
		r.DynamicResources = append(r.DynamicResources, dynamic)
	}
	return r
}

func cpuIDs(cpus cpuset.CPUSet) (ids []int64) {
	for _, id := range cpus.List() {
		ids = append(ids, int64(id))
	}
	return ids
}

// devices returns one entry per device, because each has its own topology.
func (s podResources) devices(name corev1.ResourceName, ids []string) []*api.ContainerDevices {
	var list []*api.ContainerDevices
	for _, id := range ids {
		entry := &api.ContainerDevices{ResourceName: string(name), DeviceIds: []string{id}}
		if topology := s.kubelet.devices.Topology(name, id); topology != nil {
			entry.Topology = &api.TopologyInfo{}
			for _, node := range topology.Nodes {
				entry.Topology.Nodes = append(entry.Topology.Nodes, &api.NUMANode{ID: node.ID})
			}
		}
		list = append(list, entry)
	}
	return list
}
