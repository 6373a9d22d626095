package kubelet

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net"
	goruntime "runtime"
	"slices"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	cri "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/xebec-io/xebec/kubelet/internal/cgroups"
	"github.com/xebec-io/xebec/kubelet/internal/nodestatus"
	"github.com/xebec-io/xebec/kubelet/internal/stats"
)

const (
	runtimeStatusTimeout = 10 * time.Second
	maxImages            = 50
)

// declaredFeatures are the optional features that the scheduler and the API server may rely on. The
// list must be sorted.
var declaredFeatures = []string{
	"InPlacePodLevelResourcesVerticalScaling",
	"InPlacePodVerticalScalingInitContainers",
	"RestartAllContainersOnContainerExits",
}

// node computes the status of the Node object, and configures the pod network from its pod CIDRs.
type node struct {
	*nodestatus.Node
	kubelet *Kubelet

	changed chan struct{} // capacity 1; signals a new Node object to keepNetwork
	network chan struct{} // closed once the network is configured

	mu           sync.Mutex // guards the fields below
	resources    corev1.ResourceList
	cidrs        podCIDRs
	shuttingDown bool
}

func newNode(k *Kubelet) *node {
	n := &node{kubelet: k, changed: make(chan struct{}, 1), network: make(chan struct{})}
	n.Node = nodestatus.New(nodestatus.Config{
		Client: k.Client, Name: k.NodeName, Labels: k.Labels, Taints: k.Taints, PodCIDR: k.PodCIDR,
		Addresses: k.Addresses, ExternalAddresses: k.ExternalAddresses, ProviderID: k.ProviderID, CloudController: k.CloudController,
		BehindNAT: k.BehindNAT, Status: n.status, Logger: k.Logger,
		Changed: func(old, object *corev1.Node) {
			signal(n.changed)
			k.nodeChanged(old, object)
		},
	})
	return n
}

// status updates the node status. It keeps the conditions and extended resources that other
// components have set.
func (n *node) status(ctx context.Context, s *corev1.NodeStatus) (err error) {
	k := n.kubelet
	if err := n.setResources(s); err != nil {
		return err
	}
	if k.Listener != nil {
		if a, ok := k.Listener.Addr().(*net.TCPAddr); ok {
			s.DaemonEndpoints.KubeletEndpoint.Port = int32(a.Port)
		}
	}
	if s.NodeInfo, err = nodestatus.SystemInfo(); err != nil {
		return err
	}
	s.NodeInfo.KubeletVersion = k.Version
	if swap := k.cgroups.Swap; swap > 0 {
		s.NodeInfo.Swap = &corev1.NodeSwapStatus{Capacity: &swap}
	}
	s.DeclaredFeatures = declaredFeatures
	s.VolumesInUse = k.persistent.InUse()

	k.pressure.SetConditions(s)
	if reason := cmp.Or(n.shutdownReason(), n.askRuntime(ctx, s), n.checkComponents(s)); reason != "" {
		nodestatus.SetCondition(s, corev1.NodeReady, false, "KubeletNotReady", reason)
	} else {
		nodestatus.SetCondition(s, corev1.NodeReady, true, "KubeletReady", "kubelet is posting ready status")
	}
	return nil
}

// setResources sets the capacity and the allocatable resources.
func (n *node) setResources(s *corev1.NodeStatus) error {
	k := n.kubelet
	disk, err := stats.ReadFileSystem(k.RootDir)
	if err != nil {
		return err
	}
	if s.Capacity == nil {
		s.Capacity = corev1.ResourceList{}
	}
	maps.Copy(s.Capacity, corev1.ResourceList{
		corev1.ResourceCPU:              *resource.NewQuantity(int64(goruntime.NumCPU()), resource.DecimalSI),
		corev1.ResourceMemory:           *resource.NewQuantity(k.cgroups.Memory, resource.BinarySI),
		corev1.ResourceEphemeralStorage: *resource.NewQuantity(disk.Capacity, resource.BinarySI),
		corev1.ResourcePods:             *resource.NewQuantity(int64(k.MaxPods), resource.DecimalSI),
	})
	for size, pool := range k.cgroups.Node.HugePages {
		s.Capacity[cgroups.HugePageResource(size)] = *resource.NewQuantity(pool, resource.BinarySI)
	}
	s.Allocatable = nodestatus.Allocatable(s.Capacity, k.Reserved, k.thresholds.Reservation(s.Capacity))
	k.devices.SetResources(s)
	n.mu.Lock()
	defer n.mu.Unlock()
	n.resources = s.Allocatable.DeepCopy()
	return nil
}

// allocatable returns the node's allocatable resources. The caller must not modify them.
func (n *node) allocatable() corev1.ResourceList {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.resources
}

// askRuntime adds the runtime's version and images to s. It returns the reason why the runtime
// cannot start pods, or "" if it can.
func (n *node) askRuntime(ctx context.Context, s *corev1.NodeStatus) (problem string) {
	rt := n.kubelet.runtime
	ctx, cancel := context.WithTimeout(ctx, runtimeStatusTimeout)
	defer cancel()
	version, err := rt.Version(ctx, &cri.VersionRequest{})
	if err != nil {
		return fmt.Sprintf("container runtime is down: %v", err)
	}
	s.NodeInfo.ContainerRuntimeVersion = version.RuntimeName + "://" + version.RuntimeVersion
	status, err := rt.Status(ctx, &cri.StatusRequest{})
	if err != nil {
		return fmt.Sprintf("container runtime is down: %v", err)
	}
	setRuntimeFeatures(s, status)
	for _, c := range status.Status.GetConditions() {
		if !c.Status && (c.Type == cri.RuntimeReady || c.Type == cri.NetworkReady) {
			return fmt.Sprintf("container runtime: %s is false: %s: %s", c.Type, c.Reason, c.Message)
		}
	}
	images, err := rt.images.ListImages(ctx, &cri.ListImagesRequest{})
	if err != nil {
		return fmt.Sprintf("container runtime does not list its images: %v", err)
	}
	s.Images = nil
	for _, i := range images.Images {
		if names := append(slices.Clone(i.RepoDigests), i.RepoTags...); len(names) > 0 {
			s.Images = append(s.Images, corev1.ContainerImage{Names: names, SizeBytes: int64(i.Size)})
		}
	}
	slices.SortFunc(s.Images, func(a, b corev1.ContainerImage) int {
		if a.SizeBytes != b.SizeBytes {
			return int(b.SizeBytes - a.SizeBytes)
		}
		return slices.Compare(a.Names, b.Names)
	})
	s.Images = s.Images[:min(len(s.Images), maxImages)]
	return ""
}
