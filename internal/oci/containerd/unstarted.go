package containerd

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"

	"github.com/containerd/containerd/v2/client"
	"github.com/containerd/errdefs"
	"google.golang.org/grpc"
	cri "k8s.io/cri-api/pkg/apis/runtime/v1"
)

// unstarted returns the directories, in an OCI runtime's state, of containers that wait to be started.
func unstarted(state string) (dirs []string) {
	fifos, _ := filepath.Glob(filepath.Join(state, "*", "*", "exec.fifo"))
	for _, fifo := range fifos {
		dirs = append(dirs, filepath.Dir(fifo))
	}
	return dirs
}

// deleteAbandonedContainers deletes the containers that were never started and have lost their
// bundle. A shim does not know a container whose creation was cut off, but runc completes it. Its
// init process then waits forever, and keeps the pod's cgroup from being removed.
func (r *Runtime) deleteAbandonedContainers(ctx context.Context) (err error) {
	ctx, cancel := context.WithTimeout(ctx, sweepInterval)
	defer cancel()
	for program, state := range r.ociRuntimes() {
		for _, dir := range unstarted(state) {
			if _, e := os.Stat(filepath.Join(r.bundles(), strings.TrimPrefix(dir, state))); errors.Is(e, os.ErrNotExist) {
				err = errors.Join(err, r.deleteContainer(ctx, program, dir))
			}
		}
	}
	return err
}

// deleteFailedTasks deletes the tasks that wait for a start which has failed. If a start is cancelled
// just after the task was created, containerd reports the container as exited but keeps the task.
// It then refuses to remove the container, and so its pod.
func (r *Runtime) deleteFailedTasks(ctx context.Context) (err error) {
	ctx, cancel := context.WithTimeout(ctx, sweepInterval)
	defer cancel()
	for _, state := range r.ociRuntimes() {
		for _, dir := range unstarted(state) {
			if e := r.deleteTaskIfExited(ctx, filepath.Base(dir)); !errdefs.IsNotFound(e) {
				err = errors.Join(err, e)
			}
		}
	}
	return err
}

// deleteTaskIfExited cannot race with a start, because the CRI never starts an exited container.
func (r *Runtime) deleteTaskIfExited(ctx context.Context, id string) error {
	c, err := client.New(r.Socket(), client.WithDefaultNamespace("k8s.io"))
	if err != nil {
		return err
	}
	defer c.Close()
	filter := &cri.ContainerFilter{Id: id, State: &cri.ContainerStateValue{State: cri.ContainerState_CONTAINER_EXITED}}
	exited, err := cri.NewRuntimeServiceClient(c.Conn().(*grpc.ClientConn)).ListContainers(ctx, &cri.ListContainersRequest{Filter: filter})
	if err != nil || len(exited.Containers) == 0 {
		return err
	}
	container, err := c.LoadContainer(ctx, id)
	if err != nil {
		return err
	}
	task, err := container.Task(ctx, nil)
	if err != nil {
		return err
	}
	r.Logger.Info("deleting the task of a container that failed to start", "container", id)
	_, err = task.Delete(ctx, client.WithProcessKill)
	return err
}
