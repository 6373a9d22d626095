package kubelet

import (
	"context"
	"errors"
	"fmt"
	"time"

	corev1 "k8s.io/api/core/v1"
	cri "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/xebec-io/xebec/kubelet/internal/pullsecret"
	"github.com/xebec-io/xebec/kubelet/plan"
)

// ensureImage returns the container's image, pulling it if the pull policy requires that.
//
// An image imported from an archive is pinned and satisfies every pull policy, because no registry
// has it. This differs from upstream, where the Always policy (the default for the latest tag)
// makes imported images unusable.
func (w *worker) ensureImage(ctx context.Context, pod *corev1.Pod, spec *corev1.Container) (*cri.Image, error) {
	images := w.kubelet.runtime.images
	ref := &cri.ImageSpec{Image: spec.Image, UserSpecifiedImage: spec.Image}
	status, err := images.ImageStatus(ctx, &cri.ImageStatusRequest{Image: ref})
	if err != nil {
		return nil, &failure{"InvalidImageName", fmt.Errorf("look up image %q: %w", spec.Image, err)}
	}
	present := status.Image
	if present != nil && (present.Pinned || spec.ImagePullPolicy != corev1.PullAlways) {
		w.event(pod, spec, corev1.EventTypeNormal, "Pulled", fmt.Sprintf("Container image %q already present on machine", spec.Image))
		return present, nil
	}
	if spec.ImagePullPolicy == corev1.PullNever {
		return nil, &failure{"ErrImageNeverPull", fmt.Errorf("container image %q is not present with pull policy of Never", spec.Image)}
	}

	w.event(pod, spec, corev1.EventTypeNormal, "Pulling", fmt.Sprintf("Pulling image %q", spec.Image))
	start := time.Now()
	pulled, err := w.pull(ctx, pod, ref)
	if err != nil {
		return nil, &failure{plan.ReasonPull, fmt.Errorf("pull image %q: %w", spec.Image, err)}
	}
	w.event(pod, spec, corev1.EventTypeNormal, "Pulled", fmt.Sprintf("Successfully pulled image %q in %s", spec.Image, time.Since(start).Round(time.Millisecond)))
	status, err = images.ImageStatus(ctx, &cri.ImageStatusRequest{Image: &cri.ImageSpec{Image: pulled.ImageRef}})
	if err == nil && status.Image == nil {
		err = errors.New("it vanished after it was pulled")
	}
	if err != nil {
		return nil, &failure{plan.ReasonPull, fmt.Errorf("look up image %q: %w", spec.Image, err)}
	}
	return status.Image, nil
}

// pull tries each matching credential of the pod's pull secrets, or none if none matches. An
// unusable secret is reported and skipped, since the image may not need it.
func (w *worker) pull(ctx context.Context, pod *corev1.Pod, image *cri.ImageSpec) (*cri.PullImageResponse, error) {
	config, err := w.kubelet.sandboxConfig(pod, 0)
	if err != nil {
		return nil, err
	}
	var keyring pullsecret.Keyring
	for _, ref := range pod.Spec.ImagePullSecrets {
		secret, err := w.sources(ctx).Secret(pod.Namespace, ref.Name)
		if err == nil {
			err = keyring.Add(secret)
		}
		if err != nil {
			w.event(pod, nil, corev1.EventTypeWarning, "FailedToRetrieveImagePullSecret", err.Error())
		}
	}
	credentials := keyring.Lookup(image.Image)
	if len(credentials) == 0 {
		credentials = []*cri.AuthConfig{nil}
	}
	var errs []error
	for _, auth := range credentials {
		pulled, err := w.kubelet.runtime.images.PullImage(ctx, &cri.PullImageRequest{Image: image, Auth: auth, SandboxConfig: config})
		if err == nil {
			return pulled, nil
		}
		errs = append(errs, err)
	}
	return nil, errors.Join(errs...)
}
