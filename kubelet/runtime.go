package kubelet

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"time"

	"google.golang.org/grpc"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	cri "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/xebec-io/xebec/internal/wait"
	criclient "github.com/xebec-io/xebec/kubelet/internal/cri"
	"github.com/xebec-io/xebec/kubelet/plan"
	"github.com/xebec-io/xebec/kubelet/podlog"
)

// Labels and annotations on sandboxes and containers. The labels match upstream's, because CRI
// tools rely on them.
const (
	labelPodName       = "io.kubernetes.pod.name"
	labelPodNamespace  = "io.kubernetes.pod.namespace"
	labelPodUID        = "io.kubernetes.pod.uid"
	labelContainerName = "io.kubernetes.container.name"

	annotationGrace   = "xebec.io/grace-period"   // on a sandbox: the termination grace period
	annotationBackoff = "xebec.io/backoff"        // see plan.Container
	annotationUserns  = "xebec.io/user-namespace" // on a sandbox: "true" if it has one
	annotationEpoch   = "xebec.io/epoch"          // see plan.Container
	annotationImage   = "xebec.io/image"
	annotationMessage = "xebec.io/termination-message" // host path of the termination message file
	annotationTail    = "xebec.io/termination-log"     // set for the policy FallbackToLogsOnError
)

const (
	maxMessageBytes = 4096
	maxLogTailBytes = 2048
	maxLogTailLines = 80
)

// runtime is a CRI client for the container runtime.
type runtime struct {
	cri.RuntimeServiceClient
	images cri.ImageServiceClient
	conn   *grpc.ClientConn
	dialed time.Time // when this kubelet started
}

func dialRuntime(endpoint string) (*runtime, error) {
	conn, err := criclient.Dial(endpoint)
	if err != nil {
		return nil, err
	}
	return &runtime{cri.NewRuntimeServiceClient(conn), cri.NewImageServiceClient(conn), conn, time.Now()}, nil
}

func (r *runtime) Close() error { return r.conn.Close() }

// sandboxes lists the sandboxes of a pod, or of all pods if uid is empty, in the runtime's order.
func (r *runtime) sandboxes(ctx context.Context, uid types.UID) ([]*cri.PodSandbox, error) {
	filter := &cri.PodSandboxFilter{}
	if uid != "" {
		filter.LabelSelector = map[string]string{labelPodUID: string(uid)}
	}
	list, err := r.ListPodSandbox(ctx, &cri.ListPodSandboxRequest{Filter: filter})
	if err != nil {
		return nil, fmt.Errorf("list sandboxes: %w", err)
	}
	return list.Items, nil
}

// observe reports a pod's newest sandbox and all of its containers.
func (r *runtime) observe(ctx context.Context, uid types.UID) (*plan.Observed, error) {
	o := &plan.Observed{}
	sandboxes, err := r.sandboxes(ctx, uid)
	if err != nil {
		return nil, err
	}
	var newest *cri.PodSandbox
	for _, s := range sandboxes {
		if newest == nil || s.Metadata.Attempt > newest.Metadata.Attempt {
			newest = s
		}
	}
	if newest != nil {
		status, err := r.PodSandboxStatus(ctx, &cri.PodSandboxStatusRequest{PodSandboxId: newest.Id})
		if err != nil {
			return nil, fmt.Errorf("read sandbox %s: %w", newest.Id, err)
		}
		o.Sandbox = sandbox(status.Status)
	}

	list, err := r.ListContainers(ctx, &cri.ListContainersRequest{Filter: &cri.ContainerFilter{
		LabelSelector: map[string]string{labelPodUID: string(uid)},
	}})
	if err != nil {
		return nil, fmt.Errorf("list containers: %w", err)
	}
	for _, c := range list.Containers {
		status, err := r.ContainerStatus(ctx, &cri.ContainerStatusRequest{ContainerId: c.Id})
		if err != nil {
			return nil, fmt.Errorf("read container %s: %w", c.Id, err)
		}
		o.Containers = append(o.Containers, container(c.PodSandboxId, status.Status))
	}
	endBackoffAfterReboot(o, r.dialed)
	return o, nil
}

// endBackoffAfterReboot lets containers restart at once if both their sandbox and the kubelet that
// created them are gone. Otherwise each reboot would count as a crash, and double the next delay.
func endBackoffAfterReboot(o *plan.Observed, kubeletStart time.Time) {
	for i := range o.Containers {
		c := &o.Containers[i]
		if c.Created.Before(kubeletStart) && (o.Sandbox == nil || !o.Sandbox.Ready || o.Sandbox.ID != c.SandboxID) {
			c.Backoff = 0
		}
	}
}

func sandbox(s *cri.PodSandboxStatus) *plan.Sandbox {
	b := &plan.Sandbox{
		ID:            s.Id,
		Attempt:       s.Metadata.Attempt,
		UserNamespace: s.Annotations[annotationUserns] == "true",
		Handler:       s.RuntimeHandler,
		Ready:         s.State == cri.PodSandboxState_SANDBOX_READY,
		Created:       time.Unix(0, s.CreatedAt),
	}
	if s.Network != nil && s.Network.Ip != "" {
		b.IPs = append(b.IPs, s.Network.Ip)
		for _, ip := range s.Network.AdditionalIps {
			b.IPs = append(b.IPs, ip.Ip)
		}
	}
	return b
}

func container(sandbox string, s *cri.ContainerStatus) plan.Container {
	c := plan.Container{
		ID:        s.Id,
		Name:      s.Metadata.Name,
		SandboxID: sandbox,
		Attempt:   int(s.Metadata.Attempt),
		State: map[cri.ContainerState]plan.State{
			cri.ContainerState_CONTAINER_CREATED: plan.Created,
			cri.ContainerState_CONTAINER_RUNNING: plan.Running,
			cri.ContainerState_CONTAINER_EXITED:  plan.Exited,
		}[s.State],
		Image:    s.Annotations[annotationImage],
		ImageID:  s.ImageRef,
		Created:  fromNanoseconds(s.CreatedAt),
		Started:  fromNanoseconds(s.StartedAt),
		Finished: fromNanoseconds(s.FinishedAt),
		ExitCode: s.ExitCode,
		Reason:   s.Reason,
		Message:  s.Message,
	}
	c.Backoff, _ = time.ParseDuration(s.Annotations[annotationBackoff])
	c.Epoch, _ = strconv.Atoi(s.Annotations[annotationEpoch])
	c.RecursiveReadOnly = slices.ContainsFunc(s.Mounts, (*cri.Mount).GetRecursiveReadOnly)
	if u := s.User.GetLinux(); u != nil {
		c.User = &corev1.ContainerUser{Linux: &corev1.LinuxContainerUser{UID: u.Uid, GID: u.Gid, SupplementalGroups: u.SupplementalGroups}}
	}
	if c.State == plan.Exited && c.Message == "" {
		c.Message = terminationMessage(s)
	}
	return c
}

func fromNanoseconds(ns int64) time.Time {
	if ns == 0 {
		return time.Time{}
	}
	return time.Unix(0, ns)
}

// terminationMessage returns what an exited container wrote to its message file. If that is empty
// and the container failed, the FallbackToLogsOnError policy uses the tail of its log instead.
func terminationMessage(s *cri.ContainerStatus) string {
	if text, err := readTail(s.Annotations[annotationMessage], maxMessageBytes); err == nil && len(text) > 0 {
		return string(text)
	}
	if s.Annotations[annotationTail] == "" || s.ExitCode == 0 {
		return ""
	}
	text, err := podlog.Tail(s.LogPath, maxLogTailLines, maxLogTailBytes)
	if err != nil {
		return ""
	}
	return text
}

// watchRuntime wakes the workers of pods whose containers change.
func (k *Kubelet) watchRuntime(ctx context.Context) error {
	for {
		err := k.containerEvents(ctx)
		if ctx.Err() != nil {
			return nil
		}
		k.Logger.Warn("container event stream failed, reconnecting", "err", err)
		if !wait.For(ctx, time.Second) {
			return nil
		}
	}
}

func (k *Kubelet) containerEvents(ctx context.Context) error {
	stream, err := k.runtime.GetContainerEvents(ctx, &cri.GetEventsRequest{}, grpc.WaitForReady(true))
	if err != nil {
		return err
	}
	// Resync all pods to catch changes from before the stream was opened.
	k.pods.wakeAll()
	for {
		event, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return errors.New("the runtime ended the stream")
		}
		if err != nil {
			return err
		}
		if s := event.PodSandboxStatus; s != nil && s.Metadata != nil {
			k.pods.wake(types.UID(s.Metadata.Uid))
		}
	}
}

// rotateLogs keeps the logs of running containers from growing without bound.
func (k *Kubelet) rotateLogs(ctx context.Context) error {
	for wait.For(ctx, rotateInterval) {
		list, err := k.runtime.ListContainers(ctx, &cri.ListContainersRequest{Filter: &cri.ContainerFilter{
			State: &cri.ContainerStateValue{State: cri.ContainerState_CONTAINER_RUNNING},
		}})
		if err != nil {
			continue // Pod workers already log runtime errors.
		}
		for _, c := range list.Containers {
			path := c.Annotations[annotationLog]
			if path == "" {
				continue
			}
			err := podlog.Rotate(path, maxLogBytes, maxLogFiles, func() error {
				_, err := k.runtime.ReopenContainerLog(ctx, &cri.ReopenContainerLogRequest{ContainerId: c.Id})
				return err
			})
			if err != nil && ctx.Err() == nil {
				k.Logger.Warn("container log rotation failed", "err", err)
			}
		}
	}
	return nil
}
