package persistent

import (
	"context"
	"errors"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/xebec-io/xebec/kubelet/internal/hostpath"
)

// hostPathBackend leaves the mount to the container runtime.
type hostPathBackend struct{ unstaged }

func (hostPathBackend) inspect(_ context.Context, _ *corev1.Pod, v *volume) error {
	if len(v.Spec.MountOptions) > 0 {
		return errors.New("mount options are not supported for hostPath volumes: remove them, or use the type local")
	}
	v.ID, v.Target = "kubernetes.io/host-path/"+v.Name, v.Spec.HostPath.Path
	return nil
}

func (hostPathBackend) publish(_ context.Context, _ *corev1.Pod, v *volume) error {
	return hostpath.Prepare(v.Spec.HostPath)
}

func (hostPathBackend) unpublish(context.Context, *volume) error         { return nil }
func (hostPathBackend) measure(context.Context, *volume) (*usage, error) { return nil, nil }

// unstaged completes a backend whose volumes are neither staged nor expandable.
type unstaged struct{}

func (unstaged) stage(context.Context, *corev1.Pod, *volume) error { return errors.ErrUnsupported }
func (unstaged) unstage(context.Context, *volume) error            { return errors.ErrUnsupported }
func (unstaged) expand(context.Context, *volume, resource.Quantity) error {
	return errors.ErrUnsupported
}
