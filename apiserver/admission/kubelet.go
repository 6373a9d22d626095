package admission

import (
	"context"
	"maps"
	"slices"
	"strings"

	authenticationv1 "k8s.io/api/authentication/v1"
	certificatesv1 "k8s.io/api/certificates/v1"
	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/xebec-io/xebec/api/certificate"
	"github.com/xebec-io/xebec/api/semantic"
)

// restrictNode bounds what a kubelet writes, where package authz only knows which object it writes. A node that is
// broken into must not draw others' pods, with their secrets, to itself, nor others' traffic to its pods.
func restrictNode(ctx context.Context, a *Attributes, cluster Cluster) error {
	if a.User == nil {
		return nil
	}
	node, ok := a.User.Node()
	if !ok {
		return nil
	}
	switch o := a.Object.(type) {
	case *corev1.Node:
		return ownNode(a, node, o)
	case *coordinationv1.Lease:
		if o.Name != node {
			return forbidden(a, "can only access node lease with the same name as the requesting node")
		}
	case *corev1.Pod:
		return ownPod(a, node, o)
	case *certificatesv1.CertificateSigningRequest:
		signer := o.Spec.SignerName
		if signer != certificatesv1.KubeAPIServerClientKubeletSignerName && signer != certificatesv1.KubeletServingSignerName {
			return nil
		}
		if wanted, err := certificate.Parse(o.Spec.Request); err != nil || wanted.Subject.CommonName != a.User.Name {
			return forbidden(a, "can only create a node CSR with CN=%s", a.User.Name)
		}
	case *authenticationv1.TokenRequest:
		return ownToken(ctx, a, cluster, node, &o.Spec)
	}
	return nil
}

func ownNode(a *Attributes, name string, node *corev1.Node) error {
	switch old, _ := a.Old.(*corev1.Node); {
	case node.Name != name:
		return forbidden(a, "node %q is not allowed to modify node %q", name, node.Name)
	case old == nil:
		if keys := reservedLabels(node.Labels, nil); keys != "" {
			return forbidden(a, "node %q is not allowed to set the following labels: %s", name, keys)
		}
	case !semantic.Equal(node.Spec.Taints, old.Spec.Taints):
		return forbidden(a, "node %q is not allowed to modify taints", name)
	case !semantic.Equal(node.OwnerReferences, old.OwnerReferences):
		return forbidden(a, "node %q is not allowed to modify ownerReferences", name)
	default:
		if keys := reservedLabels(node.Labels, old.Labels); keys != "" {
			return forbidden(a, "is not allowed to modify labels: %s", keys)
		}
	}
	return nil
}

// kubeletLabels are those of Kubernetes' own that a node knows best.
var kubeletLabels = []string{
	corev1.LabelHostname, corev1.LabelOSStable, corev1.LabelArchStable, corev1.LabelTopologyZone, corev1.LabelTopologyRegion,
	corev1.LabelFailureDomainBetaZone, corev1.LabelFailureDomainBetaRegion, corev1.LabelInstanceType,
	"beta.kubernetes.io/os", "beta.kubernetes.io/arch",
}

// reservedLabels lists the labels that changed and that only an administrator may change.
func reservedLabels(is, was labels.Set) string {
	var keys []string
	for key := range labels.Merge(is, was) {
		if is[key] == was[key] && is.Has(key) == was.Has(key) || slices.Contains(kubeletLabels, key) {
			continue
		}
		under := func(domain string) bool { return strings.Contains("."+key, "."+domain+"/") }
		if under("k8s.io") || under("kubernetes.io") && !under("node.kubernetes.io") && !under("kubelet.kubernetes.io") {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	return strings.Join(keys, ", ")
}

func ownPod(a *Attributes, node string, pod *corev1.Pod) error {
	switch old, _ := a.Old.(*corev1.Pod); {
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

// ownToken gives a node only the tokens that its pods mount, so that each ends with its pod.
func ownToken(ctx context.Context, a *Attributes, cluster Cluster, node string, spec *authenticationv1.TokenRequestSpec) error {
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
	for _, audience := range spec.Audiences {
		names := func(p corev1.VolumeProjection) bool {
			return p.ServiceAccountToken != nil && p.ServiceAccountToken.Audience == audience
		}
		mounts := func(v corev1.Volume) bool {
			return v.Projected != nil && slices.ContainsFunc(v.Projected.Sources, names)
		}
		if !slices.ContainsFunc(pod.Spec.Volumes, mounts) {
			return forbidden(a, "audience %q not found in pod spec volume", audience)
		}
	}
	return nil
}
