package kubelet

import (
	"context"
	"errors"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	cri "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/xebec-io/xebec/kubelet/internal/images"
	"github.com/xebec-io/xebec/kubelet/internal/pullsecret"
)

// containerImages holds the images that a container needs.
type containerImages struct {
	root    *cri.Image
	volumes map[string]*cri.ImageSpec // by volume name
}

// ensureImages returns the container's image and those of the image volumes that it mounts, pulling
// them if necessary.
func (w *worker) ensureImages(ctx context.Context, pod *corev1.Pod, spec *corev1.Container, sandbox *cri.PodSandboxConfig) (containerImages, error) {
	ensure := func(name string, policy corev1.PullPolicy) (*cri.Image, error) {
		image, err := w.kubelet.images.Ensure(ctx, images.Request{
			Image: name, Policy: policy, Sandbox: sandbox,
			Secrets: func() *pullsecret.Keyring { return w.pullSecrets(ctx, pod) },
			Event:   func(kind, reason, message string) { w.event(pod, spec, kind, reason, message) },
		})
		if e, ok := errors.AsType[*images.Error](err); ok {
			return nil, &failure{e.Reason, e}
		}
		return image, err
	}
	root, err := ensure(spec.Image, spec.ImagePullPolicy)
	if err != nil {
		return containerImages{}, err
	}
	found := containerImages{root, map[string]*cri.ImageSpec{}}
	for _, v := range pod.Spec.Volumes {
		if v.Image == nil || !slices.ContainsFunc(spec.VolumeMounts, func(m corev1.VolumeMount) bool { return m.Name == v.Name }) {
			continue
		}
		image, err := ensure(v.Image.Reference, v.Image.PullPolicy)
		if err != nil {
			return containerImages{}, err
		}
		name := image.Id
		if image.Pinned && len(image.RepoTags) > 0 {
			name = image.RepoTags[0] // containerd mounts an imported image only by its name.
		}
		found.volumes[v.Name] = &cri.ImageSpec{Image: name, UserSpecifiedImage: v.Image.Reference}
	}
	return found, nil
}

// pullSecrets returns the credentials of the pod's image pull secrets. An unusable secret is
// reported and skipped, since the image may not need it.
func (w *worker) pullSecrets(ctx context.Context, pod *corev1.Pod) *pullsecret.Keyring {
	var keyring pullsecret.Keyring
	for _, ref := range pod.Spec.ImagePullSecrets {
		if ref.Name == "" {
			continue // The API accepts an empty name, and upstream ignores it.
		}
		secret, err := w.sources(ctx).Secret(pod.Namespace, ref.Name)
		if err == nil {
			err = keyring.Add(secret)
		}
		if err != nil {
			w.event(pod, nil, corev1.EventTypeWarning, "FailedToRetrieveImagePullSecret", fmt.Sprintf("Unable to use image pull secret %s: %v", ref.Name, err))
		}
	}
	return &keyring
}
