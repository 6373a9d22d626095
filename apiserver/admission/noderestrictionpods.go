package admission

import (
	"context"
	"maps"
	"slices"

	authenticationv1 "k8s.io/api/authentication/v1"
	certificatesv1 "k8s.io/api/certificates/v1"
	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	volumes "k8s.io/component-helpers/storage/volume"
	"k8s.io/utils/ptr"

	"github.com/xebec-io/xebec/api/references"
	"github.com/xebec-io/xebec/api/semantic"
)

// restrictMirrorPod allows a node to create only mirror pods, and only ones that give it no access
// to other objects.
func restrictMirrorPod(ctx context.Context, a *Attributes, cluster Cluster, node string, pod *corev1.Pod) error {
	owner, needs := metav1.GetControllerOfNoCopy(pod), references.OfPod(pod)
	switch {
	case !metav1.HasAnnotation(pod.ObjectMeta, corev1.MirrorPodAnnotationKey):
		return forbidden(a, "pod does not have %q annotation, node %q can only create mirror pods", corev1.MirrorPodAnnotationKey, node)
	case pod.Spec.NodeName != node:
		return forbidden(a, "node %q can only create pods with spec.nodeName set to itself", node)
	case len(pod.OwnerReferences) != 1 || owner == nil || owner.APIVersion != "v1" || owner.Kind != "Node" || owner.Name != node:
		return forbidden(a, "node %q must be the controller and only owner of a pod that it creates", node)
	case ptr.Deref(owner.BlockOwnerDeletion, false):
		return forbidden(a, "node %q must not set blockOwnerDeletion on an owner reference", node)
	case len(needs) > 0:
		return forbidden(a, "node %q can not create pods that reference %s", node, needs[0].Resource)
	}
	return hasUID(ctx, a, cluster, "nodes", node, owner.UID)
}

func restrictPod(a *Attributes, node string, pod *corev1.Pod) error {
	switch old, _ := a.Old.(*corev1.Pod); {
	case a.Operation == Delete:
		if old.Spec.NodeName != node {
			return forbidden(a, "node %q can only delete pods with spec.nodeName set to itself", node)
		}
	case a.Subresource != "status" || old.Spec.NodeName != node:
		return forbidden(a, "node %q can only update pod status for pods with spec.nodeName set to itself", node)
	case !maps.Equal(pod.Labels, old.Labels):
		return forbidden(a, "node %q cannot update labels through pod status", node)
	case !semantic.Equal(pod.Status.ResourceClaimStatuses, old.Status.ResourceClaimStatuses),
		!semantic.Equal(pod.Status.ExtendedResourceClaimStatus, old.Status.ExtendedResourceClaimStatus):
		return forbidden(a, "node %q cannot update resource claim statuses", node)
	}
	return nil
}

// restrictToken allows a node to request only the tokens that its pods mount or that their CSI
// drivers ask for, so that each token is invalidated with its pod.
func restrictToken(ctx context.Context, a *Attributes, cluster Cluster, node string, spec *authenticationv1.TokenRequestSpec) error {
	ref := spec.BoundObjectRef
	if ref == nil || ref.Kind != "Pod" || ref.Name == "" {
		return forbidden(a, "node requested token not bound to a pod")
	}
	if ref.UID == "" {
		return forbidden(a, "node requested token with a pod binding without a uid")
	}
	found, err := cluster.Get(ctx, corev1.Resource("pods"), a.Namespace, ref.Name)
	if err != nil {
		return err
	}
	pod, ok := found.(*corev1.Pod)
	if !ok || pod.UID != ref.UID || pod.Spec.NodeName != node {
		return forbidden(a, "node requested token bound to a pod scheduled on a different node")
	}
	audiences := spec.Audiences
	if len(audiences) == 0 {
		audiences = []string{""} // a volume's spelling of the API server's audience
	}
	for _, audience := range audiences {
		names := func(p corev1.VolumeProjection) bool {
			return p.ServiceAccountToken != nil && p.ServiceAccountToken.Audience == audience
		}
		if projects(pod, names) {
			continue
		}
		switch requested, err := driverRequests(ctx, cluster, pod, audience); {
		case err != nil:
			return err
		case !requested:
			return forbidden(a, "audience %q not found in pod spec volume", audience)
		}
	}
	return nil
}

// driverRequests reports whether the CSI driver of one of a pod's volumes lists an audience in its
// tokenRequests.
func driverRequests(ctx context.Context, cluster Cluster, pod *corev1.Pod, audience string) (bool, error) {
	for _, ref := range references.OfPod(pod) {
		var name string
		var err error
		switch ref.Resource {
		case "csidrivers":
			name = ref.Name
		case "persistentvolumeclaims":
			if name, err = driverOf(ctx, cluster, pod.Namespace, ref.Name); err != nil {
				return false, err
			}
		}
		if name == "" {
			continue
		}
		found, err := cluster.Get(ctx, storagev1.Resource("csidrivers"), "", name)
		if err != nil {
			return false, err
		}
		if driver, ok := found.(*storagev1.CSIDriver); ok &&
			slices.ContainsFunc(driver.Spec.TokenRequests, func(r storagev1.TokenRequest) bool { return r.Audience == audience }) {
			return true, nil
		}
	}
	return false, nil
}

// driverOf returns the CSI driver of the volume that a claim is bound to, or "". Any user can put a
// volume's name into a claim, so the volume must point back to it.
func driverOf(ctx context.Context, cluster Cluster, namespace, name string) (string, error) {
	found, err := cluster.Get(ctx, corev1.Resource("persistentvolumeclaims"), namespace, name)
	claim, ok := found.(*corev1.PersistentVolumeClaim)
	if !ok || claim.Spec.VolumeName == "" {
		return "", err
	}
	found, err = cluster.Get(ctx, corev1.Resource("persistentvolumes"), "", claim.Spec.VolumeName)
	if volume, ok := found.(*corev1.PersistentVolume); ok && volume.Spec.CSI != nil && volumes.IsVolumeBoundToClaim(volume, claim) {
		return volume.Spec.CSI.Driver, nil
	}
	return "", err
}

// restrictPodCertificate allows a node to request only the certificates that its pods mount.
// Signers trust the names and UIDs in the request.
func restrictPodCertificate(ctx context.Context, a *Attributes, cluster Cluster, node string, spec *certificatesv1.PodCertificateRequestSpec) error {
	found, err := cluster.Get(ctx, corev1.Resource("pods"), a.Namespace, spec.PodName)
	if err != nil {
		return err
	}
	fromSigner := func(p corev1.VolumeProjection) bool {
		return p.PodCertificate != nil && p.PodCertificate.SignerName == spec.SignerName
	}
	switch pod, ok := found.(*corev1.Pod); {
	case a.Operation != Create || string(spec.NodeName) != node:
		return forbidden(a, "node %q can only create requests with spec.nodeName set to itself", node)
	case !ok || pod.UID != spec.PodUID || pod.Spec.NodeName != node || metav1.HasAnnotation(pod.ObjectMeta, corev1.MirrorPodAnnotationKey):
		return forbidden(a, "no pod %q with that UID is scheduled on node %q", spec.PodName, node)
	case pod.Spec.ServiceAccountName != spec.ServiceAccountName:
		return forbidden(a, "pod %q does not have the service account %q", pod.Name, spec.ServiceAccountName)
	case !projects(pod, fromSigner):
		return forbidden(a, "pod %q mounts no certificate of the signer %q", pod.Name, spec.SignerName)
	}
	if err := hasUID(ctx, a, cluster, "nodes", node, spec.NodeUID); err != nil {
		return err
	}
	return hasUID(ctx, a, cluster, "serviceaccounts", spec.ServiceAccountName, spec.ServiceAccountUID)
}

// projects reports whether any source of a pod's projected volumes satisfies the predicate.
func projects(pod *corev1.Pod, is func(corev1.VolumeProjection) bool) bool {
	return slices.ContainsFunc(pod.Spec.Volumes, func(v corev1.Volume) bool {
		return v.Projected != nil && slices.ContainsFunc(v.Projected.Sources, is)
	})
}

// hasUID rejects the request unless the named object of the core group exists with the given UID.
func hasUID(ctx context.Context, a *Attributes, cluster Cluster, resource, name string, uid types.UID) error {
	found, err := cluster.Get(ctx, corev1.Resource(resource), a.Namespace, name)
	if err == nil && (found == nil || found.GetUID() != uid) {
		return forbidden(a, "%s %q with the UID %q not found", resource, name, uid)
	}
	return err
}
