package node

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	cri "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/xebec-io/xebec/internal/release"
)

// externalTimeout bounds the wait for an external runtime, and the removal of our pods from it.
const externalTimeout = 2 * time.Minute

func dialExternal(socket string) (*grpc.ClientConn, error) {
	return grpc.NewClient("unix://"+socket, grpc.WithTransportCredentials(insecure.NewCredentials()))
}

// inspectExternal waits for an external runtime, and returns its name and whether systemd manages
// its control groups.
func inspectExternal(ctx context.Context, socket string) (name string, systemd bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, externalTimeout)
	defer cancel()
	conn, err := dialExternal(socket)
	if err != nil {
		return "", false, err
	}
	defer conn.Close()
	runtime := cri.NewRuntimeServiceClient(conn)
	version, err := runtime.Version(ctx, &cri.VersionRequest{}, grpc.WaitForReady(true))
	if err != nil {
		return "", false, fmt.Errorf("the container runtime at %s does not respond (start it, with its CRI plugin enabled): %w", socket, err)
	}
	config, err := runtime.RuntimeConfig(ctx, &cri.RuntimeConfigRequest{})
	if err != nil {
		return "", false, fmt.Errorf("the container runtime at %s does not report its cgroup driver (use containerd 2.0, CRI-O 1.28 or later): %w", socket, err)
	}
	return version.RuntimeName, config.GetLinux().GetCgroupDriver() == cri.CgroupDriver_SYSTEMD, nil
}

// purgeExternal removes the kubelet's pods and this release's images from an external runtime.
func purgeExternal(ctx context.Context, socket string) error {
	if _, err := os.Stat(socket); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, externalTimeout)
	defer cancel()
	conn, err := dialExternal(socket)
	if err != nil {
		return err
	}
	defer conn.Close()
	runtime := cri.NewRuntimeServiceClient(conn)
	list, err := runtime.ListPodSandbox(ctx, &cri.ListPodSandboxRequest{})
	if err != nil {
		return fmt.Errorf("list the pods of the container runtime at %s (is it running?): %w", socket, err)
	}
	for _, s := range list.Items {
		if s.Annotations["xebec.io/grace-period"] == "" {
			continue // The kubelet annotates every sandbox it makes.
		}
		_, err := runtime.StopPodSandbox(ctx, &cri.StopPodSandboxRequest{PodSandboxId: s.Id})
		if err == nil {
			_, err = runtime.RemovePodSandbox(ctx, &cri.RemovePodSandboxRequest{PodSandboxId: s.Id})
		}
		if err != nil {
			return fmt.Errorf("remove pod %s: %w", s.GetMetadata().GetName(), err)
		}
	}
	for _, image := range []string{release.Image(), release.PauseImage()} {
		if _, err := cri.NewImageServiceClient(conn).RemoveImage(ctx, &cri.RemoveImageRequest{Image: &cri.ImageSpec{Image: image}}); err != nil {
			return fmt.Errorf("remove image %s: %w", image, err)
		}
	}
	return nil
}
