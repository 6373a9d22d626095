package persistent

import (
	"context"
	"fmt"
	"os"
	"time"

	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"

	"github.com/xebec-io/xebec/internal/linux/nfs"
)

// flushTimeout is how long an unmount may wait for the server.
const flushTimeout = 10 * time.Second

// nfsBackend mounts an export once for each pod.
type nfsBackend struct {
	unstaged
	m *Manager
}

func (b nfsBackend) inspect(_ context.Context, _ *corev1.Pod, v *volume) error {
	v.Target = b.m.podPath(v, nfsDir)
	v.ID = v.Target
	return nil
}

func (nfsBackend) publish(ctx context.Context, _ *corev1.Pod, v *volume) error {
	if mounted(v.Target) {
		return nil
	}
	if err := os.MkdirAll(v.Target, 0o750); err != nil {
		return err
	}
	return nfs.Mount(ctx, v.Spec.NFS.Server, v.Spec.NFS.Path, v.Target, v.mountOptions())
}

// unpublish works even if the server is dead. A lazy unmount ignores the calls that hang on the
// mount, and the kernel detaches the mount before it waits for the server.
func (nfsBackend) unpublish(_ context.Context, v *volume) error {
	if mounted(v.Target) {
		result := make(chan error, 1)
		go func() { result <- unix.Unmount(v.Target, unix.MNT_DETACH|unix.UMOUNT_NOFOLLOW) }()
		select {
		case err := <-result:
			if err != nil {
				return fmt.Errorf("unmount %s: %w", v.Target, err)
			}
		case <-time.After(flushTimeout):
		}
	}
	return removeEmpty(v.Target)
}

func (nfsBackend) measure(_ context.Context, v *volume) (*usage, error) { return statFS(v.Target) }
