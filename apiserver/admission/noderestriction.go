package admission

import (
	"cmp"
	"context"
	"slices"
	"strings"

	authenticationv1 "k8s.io/api/authentication/v1"
	certificatesv1 "k8s.io/api/certificates/v1"
	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	resourcev1 "k8s.io/api/resource/v1"
	storagev1 "k8s.io/api/storage/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/utils/ptr"

	"github.com/xebec-io/xebec/api/certificate"
	"github.com/xebec-io/xebec/api/semantic"
	"github.com/xebec-io/xebec/internal/wellknown/nodelabel"
)

// restrictNode implements NodeRestriction. It limits the content of a kubelet's writes, whereas the
// node authorizer in package authz only knows which object is written. A compromised node must not
// be able to attract other pods, with their secrets, or to divert traffic to its own pods.
func restrictNode(ctx context.Context, a *Attributes, cluster Cluster) error {
	if a.User == nil {
		return nil
	}
	node, ok := a.User.Node()
	if !ok {
		return nil
	}
	switch o := cmp.Or(a.Object, a.Old).(type) {
	case *corev1.Node:
		return restrictNodeObject(a, node, o)
	case *coordinationv1.Lease:
		if o.Name != node {
			return forbidden(a, "can only access node lease with the same name as the requesting node")
		}
	case *storagev1.CSINode:
		if o.Name != node {
			return forbidden(a, "can only access CSINode with the same name as the requesting node")
		}
	case *resourcev1.ResourceSlice:
		if ptr.Deref(o.Spec.NodeName, "") != node {
			return forbidden(a, "node %q can only write slices with spec.nodeName set to itself", node)
		}
	case *corev1.PersistentVolumeClaim:
		return restrictClaim(a, node, o)
	case *corev1.Pod:
		if a.Operation == Create {
			return restrictMirrorPod(ctx, a, cluster, node, o)
		}
		return restrictPod(a, node, o)
	case *certificatesv1.PodCertificateRequest:
		return restrictPodCertificate(ctx, a, cluster, node, &o.Spec)
	case *certificatesv1.CertificateSigningRequest:
		signer := o.Spec.SignerName
		if signer != certificatesv1.KubeAPIServerClientKubeletSignerName && signer != certificatesv1.KubeletServingSignerName {
			return nil
		}
		if wanted, err := certificate.Parse(o.Spec.Request); err != nil || wanted.Subject.CommonName != a.User.Name {
			return forbidden(a, "can only create a node CSR with CN=%s", a.User.Name)
		}
	case *authenticationv1.TokenRequest:
		return restrictToken(ctx, a, cluster, node, &o.Spec)
	}
	return nil
}

func restrictNodeObject(a *Attributes, name string, node *corev1.Node) error {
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

// reservedLabels lists the labels that changed and that only an administrator may change.
func reservedLabels(is, was labels.Set) string {
	var keys []string
	for key := range labels.Merge(is, was) {
		if (is[key] != was[key] || is.Has(key) != was.Has(key)) && nodelabel.Reserved(key) {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	return strings.Join(keys, ", ")
}

// restrictClaim allows a node to update only the volume expansion fields in a claim's status.
func restrictClaim(a *Attributes, node string, claim *corev1.PersistentVolumeClaim) error {
	fixed := func(c corev1.PersistentVolumeClaim) corev1.PersistentVolumeClaim {
		c.TypeMeta, c.ResourceVersion, c.ManagedFields = metav1.TypeMeta{}, "", nil
		c.Status.Capacity, c.Status.Conditions, c.Status.AllocatedResources, c.Status.AllocatedResourceStatuses = nil, nil, nil, nil
		return c
	}
	if a.Subresource != "status" || !semantic.Equal(fixed(*claim), fixed(*a.Old.(*corev1.PersistentVolumeClaim))) {
		return forbidden(a, "node %q can only update the capacity, conditions and allocated resources in the status of a claim", node)
	}
	return nil
}
