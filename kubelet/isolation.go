package kubelet

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	nodev1 "k8s.io/api/node/v1"
	cri "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/xebec-io/xebec/kubelet/internal/objects"
	"github.com/xebec-io/xebec/kubelet/plan"
)

func wantsUserNamespace(pod *corev1.Pod) bool {
	return pod.Spec.HostUsers != nil && !*pod.Spec.HostUsers
}

// needsUserNamespace reports whether the plan starts a container in a sandbox from a kubelet that
// ignored hostUsers. The runtime would refuse, so the sandbox must be replaced. That is not done
// for an ephemeral container, because debugging a pod should not restart it.
func needsUserNamespace(pod *corev1.Pod, o *plan.Observed, p *plan.Plan) bool {
	return wantsUserNamespace(pod) && slices.ContainsFunc(p.Start, func(s plan.Start) bool {
		ephemeral := slices.ContainsFunc(pod.Spec.EphemeralContainers, func(e corev1.EphemeralContainer) bool { return e.Name == s.Spec.Name })
		return !ephemeral && !o.Sandbox.UserNamespace
	})
}

// runtimeHandler returns the CRI handler of the pod's RuntimeClass, or "" for the default. It
// returns an error if that handler cannot give the pod the user namespace that it asks for.
func (w *worker) runtimeHandler(ctx context.Context, pod *corev1.Pod) (handler string, _ error) {
	if name := pod.Spec.RuntimeClassName; name != nil && *name != "" {
		class, err := objects.Get[nodev1.RuntimeClass](ctx, w.objects, objects.RuntimeClasses, "", *name)
		if err != nil {
			return "", err
		}
		handler = class.Handler
	}
	if !wantsUserNamespace(pod) {
		return handler, nil
	}
	// Pod Security lets such a pod run as root, so a runtime must not get to ignore the setting.
	features, err := w.kubelet.runtime.features(ctx, handler)
	if err == nil && !features.GetUserNamespaces() {
		err = errors.New("can't set `spec.hostUsers: false`, runtime does not support user namespaces")
	}
	return handler, err
}

// features returns what a runtime handler supports. It returns nil if the runtime does not tell.
func (r *runtime) features(ctx context.Context, handler string) (*cri.RuntimeHandlerFeatures, error) {
	status, err := r.Status(ctx, &cri.StatusRequest{})
	if err != nil {
		return nil, fmt.Errorf("read the runtime's features: %w", err)
	}
	for _, h := range status.RuntimeHandlers {
		if h.Name == handler {
			return h.Features, nil
		}
	}
	return nil, nil
}

// setRuntimeFeatures copies the runtime's handlers and features to the node's status.
func setRuntimeFeatures(s *corev1.NodeStatus, runtime *cri.StatusResponse) {
	s.Features = &corev1.NodeFeatures{SupplementalGroupsPolicy: new(runtime.Features.GetSupplementalGroupsPolicy())}
	s.RuntimeHandlers = nil
	for _, h := range runtime.RuntimeHandlers {
		s.RuntimeHandlers = append(s.RuntimeHandlers, corev1.NodeRuntimeHandler{Name: h.Name, Features: &corev1.NodeRuntimeHandlerFeatures{
			RecursiveReadOnlyMounts: new(h.Features.GetRecursiveReadOnlyMounts()), UserNamespaces: new(h.Features.GetUserNamespaces()),
		}})
	}
	// The runtime's order is random, and a change would cause a status update.
	slices.SortFunc(s.RuntimeHandlers, func(a, b corev1.NodeRuntimeHandler) int { return strings.Compare(a.Name, b.Name) })
}

// recursiveReadOnly reports whether a mount is to be made recursively read-only.
func (r *runtime) recursiveReadOnly(ctx context.Context, handler string, m *corev1.VolumeMount) (bool, error) {
	if !m.ReadOnly || m.RecursiveReadOnly == nil || *m.RecursiveReadOnly == corev1.RecursiveReadOnlyDisabled {
		return false, nil
	}
	features, err := r.features(ctx, handler)
	if err == nil && !features.GetRecursiveReadOnlyMounts() && *m.RecursiveReadOnly == corev1.RecursiveReadOnlyEnabled {
		err = fmt.Errorf("volume %q requested recursive read-only mode, but it is not supported by the runtime", m.Name)
	}
	return features.GetRecursiveReadOnlyMounts(), err
}
