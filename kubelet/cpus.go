package kubelet

import (
	"context"
	"errors"
	"fmt"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"k8s.io/apimachinery/pkg/types"
	cri "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/xebec-io/xebec/internal/component"
	"github.com/xebec-io/xebec/kubelet/internal/cpus"
)

// loadCPUs restores the exclusive CPUs of the static policy.
func (k *Kubelet) loadCPUs() (err error) {
	if !k.Policy.staticCPUs() {
		return nil
	}
	all, reserved, err := k.Policy.cpus()
	if err != nil {
		return err
	}
	k.cpusChanged = make(chan struct{}, 1)
	k.cpus, err = cpus.New(cpus.Config{
		All: all, Reserved: reserved, Topology: cpus.ReadTopology(), PodsDir: k.podsDir(), Changed: func() { signal(k.cpusChanged) },
	})
	return err
}

// keepCPUSets moves running containers when the shared CPUs grow or shrink.
func (k *Kubelet) keepCPUSets(ctx context.Context) error {
	if k.cpus != nil {
		component.Loop{Name: "cpusets", Logger: k.Logger, Advisory: true, Changed: k.cpusChanged, Resync: resync, Sync: k.syncCPUSets}.Run(ctx)
	}
	return nil
}

func (k *Kubelet) syncCPUSets(ctx context.Context) error {
	list, err := k.runtime.ListContainers(ctx, &cri.ListContainersRequest{Filter: &cri.ContainerFilter{
		State: &cri.ContainerStateValue{State: cri.ContainerState_CONTAINER_RUNNING},
	}})
	if err != nil {
		return fmt.Errorf("list containers: %w", err)
	}
	var errs []error
	for _, c := range list.Containers {
		if c.Annotations[annotationImage] == "" {
			continue // This kubelet did not create the container.
		}
		want, _ := k.cpus.Of(types.UID(c.Labels[labelPodUID]), c.Labels[labelContainerName])
		s, err := k.runtime.ContainerStatus(ctx, &cri.ContainerStatusRequest{ContainerId: c.Id})
		if err == nil && s.Status.GetResources().GetLinux().GetCpusetCpus() != want.String() {
			_, err = k.runtime.UpdateContainerResources(ctx, &cri.UpdateContainerResourcesRequest{
				ContainerId: c.Id, Linux: &cri.LinuxContainerResources{CpusetCpus: want.String()},
			})
		}
		// The container may be gone, and gVisor cannot update one.
		if code := status.Code(err); err != nil && code != codes.NotFound && code != codes.Unimplemented {
			errs = append(errs, fmt.Errorf("move container %s of pod %s to CPUs %s: %w", c.Labels[labelContainerName], c.Labels[labelPodName], want, err))
		}
	}
	return errors.Join(errs...)
}
