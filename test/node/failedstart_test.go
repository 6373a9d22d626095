package node

import (
	"os"
	"testing"

	"github.com/containerd/containerd/v2/client"
	"github.com/containerd/containerd/v2/pkg/cio"
	"google.golang.org/grpc"
	cri "k8s.io/cri-api/pkg/apis/runtime/v1"
)

// A start that is cancelled at the wrong moment leaves an exited container with a task. So does one
// that fails because the task exists, which a test can arrange.
func TestTaskOfAFailedStartIsDeleted(t *testing.T) {
	if skip != "" {
		t.Skip(skip)
	}
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	m, ctx := newMachine(t, ""), t.Context()
	c, err := client.New(m.runtime.Socket(), client.WithDefaultNamespace("k8s.io"))
	must(err)
	defer c.Close()
	runtime := cri.NewRuntimeServiceClient(c.Conn().(*grpc.ClientConn))
	pod := &cri.PodSandboxConfig{
		Metadata: &cri.PodSandboxMetadata{Name: "p", Namespace: "default", Uid: "u"},
		Linux: &cri.LinuxPodSandboxConfig{
			CgroupParent:    os.Getenv(insideVariable),
			SecurityContext: &cri.LinuxSandboxSecurityContext{NamespaceOptions: &cri.NamespaceOption{Network: cri.NamespaceMode_NODE}},
		},
	}
	waitFor(t, "the CRI knows the images", func() (bool, error) {
		list, err := cri.NewImageServiceClient(c.Conn().(*grpc.ClientConn)).ListImages(ctx, &cri.ListImagesRequest{})
		return len(list.GetImages()) == 2, err
	})
	sandbox, err := runtime.RunPodSandbox(ctx, &cri.RunPodSandboxRequest{Config: pod})
	must(err)
	newTask := func(name string) client.Task {
		created, err := runtime.CreateContainer(ctx, &cri.CreateContainerRequest{PodSandboxId: sandbox.PodSandboxId, SandboxConfig: pod,
			Config: &cri.ContainerConfig{Metadata: &cri.ContainerMetadata{Name: name}, Image: &cri.ImageSpec{Image: appImage}, Args: []string{"wait"}}})
		must(err)
		container, err := c.LoadContainer(ctx, created.ContainerId)
		must(err)
		task, err := container.NewTask(ctx, cio.NullIO)
		must(err)
		return task
	}
	starting, failed := newTask("starting"), newTask("failed")
	if _, err := runtime.StartContainer(ctx, &cri.StartContainerRequest{ContainerId: failed.ID()}); err == nil {
		t.Fatal("the start succeeded")
	}

	waitFor(t, "the container can be removed", func() (bool, error) {
		_, err := runtime.RemoveContainer(ctx, &cri.RemoveContainerRequest{ContainerId: failed.ID()})
		return err == nil, err
	})
	if err := starting.Start(ctx); err != nil {
		t.Errorf("a start that is only slow: %v", err)
	}
}
