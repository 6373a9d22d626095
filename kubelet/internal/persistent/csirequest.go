package persistent

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"strconv"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	authv1 "k8s.io/api/authentication/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"

	"github.com/xebec-io/xebec/kubelet/internal/csi"
)

// contextPrefix starts the keys that the kubelet adds to a volume's context.
const contextPrefix = "csi.storage.k8s.io/"

// capability tells a driver how the volume is used. As upstream, only the first access mode counts.
func capability(client *csi.Client, v *volume, group *int64) *spec.VolumeCapability {
	access := corev1.ReadWriteOnce
	if len(v.Spec.AccessModes) > 0 {
		access = v.Spec.AccessModes[0]
	}
	var mode spec.VolumeCapability_AccessMode_Mode
	switch {
	case access == corev1.ReadOnlyMany:
		mode = spec.VolumeCapability_AccessMode_MULTI_NODE_READER_ONLY
	case access == corev1.ReadWriteMany:
		mode = spec.VolumeCapability_AccessMode_MULTI_NODE_MULTI_WRITER
	case !client.Can(spec.NodeServiceCapability_RPC_SINGLE_NODE_MULTI_WRITER):
		mode = spec.VolumeCapability_AccessMode_SINGLE_NODE_WRITER
	case access == corev1.ReadWriteOncePod:
		mode = spec.VolumeCapability_AccessMode_SINGLE_NODE_SINGLE_WRITER
	default:
		mode = spec.VolumeCapability_AccessMode_SINGLE_NODE_MULTI_WRITER
	}
	c := &spec.VolumeCapability{AccessMode: &spec.VolumeCapability_AccessMode{Mode: mode}}
	if v.block() {
		c.AccessType = &spec.VolumeCapability_Block{Block: &spec.VolumeCapability_BlockVolume{}}
		return c
	}
	mount := &spec.VolumeCapability_MountVolume{FsType: v.Spec.CSI.FSType, MountFlags: v.Spec.MountOptions}
	if group != nil && client.Can(spec.NodeServiceCapability_RPC_VOLUME_MOUNT_GROUP) {
		mount.VolumeMountGroup = strconv.FormatInt(*group, 10)
	}
	c.AccessType = &spec.VolumeCapability_Mount{Mount: mount}
	return c
}

// addContext adds the volume's attributes and secrets to a request, and what the driver wants to
// know about the pod.
func (b csiBackend) addContext(ctx context.Context, pod *corev1.Pod, v *volume, r *spec.NodePublishVolumeRequest) error {
	driver, err := b.m.cfg.Drivers.Spec(ctx, v.Spec.CSI.Driver)
	if err != nil {
		return err
	}
	if r.Secrets, err = b.secrets(ctx, v.Spec.CSI.NodePublishSecretRef); err != nil {
		return err
	}
	r.VolumeContext = map[string]string{}
	maps.Copy(r.VolumeContext, v.Spec.CSI.VolumeAttributes)
	if ptr.Deref(driver.PodInfoOnMount, false) {
		for key, value := range map[string]string{
			"pod.name": pod.Name, "pod.namespace": pod.Namespace, "pod.uid": string(pod.UID),
			"serviceAccount.name": pod.Spec.ServiceAccountName, "ephemeral": strconv.FormatBool(v.Claim == ""),
		} {
			r.VolumeContext[contextPrefix+key] = value
		}
	}
	if len(driver.TokenRequests) == 0 {
		return nil
	}
	issued := map[string]authv1.TokenRequestStatus{}
	for _, t := range driver.TokenRequests {
		issued[t.Audience], err = b.m.pod(pod.UID).tokens.Issue(ctx, b.m.cfg.Client.CoreV1().ServiceAccounts(pod.Namespace), pod,
			&corev1.ServiceAccountTokenProjection{Audience: t.Audience, ExpirationSeconds: t.ExpirationSeconds})
		if err != nil {
			return fmt.Errorf("request a token for audience %q: %w", t.Audience, err)
		}
	}
	text, err := json.Marshal(issued)
	into := r.VolumeContext
	if ptr.Deref(driver.ServiceAccountTokenInSecrets, false) {
		into = r.Secrets
	}
	into[contextPrefix+"serviceAccount.tokens"] = string(text)
	return err
}

// secrets returns the content of a Secret, or an empty map if ref is nil.
func (b csiBackend) secrets(ctx context.Context, ref *corev1.SecretReference) (map[string]string, error) {
	values := map[string]string{}
	if ref == nil {
		return values, nil
	}
	secret, err := b.m.cfg.Client.CoreV1().Secrets(ref.Namespace).Get(ctx, ref.Name, metav1.GetOptions{})
	if err != nil {
		return nil, fmt.Errorf("get the driver's secret %s/%s: %w", ref.Namespace, ref.Name, err)
	}
	for key, value := range secret.Data {
		values[key] = string(value)
	}
	return values, nil
}
