package authz

import (
	"slices"

	certificatesv1 "k8s.io/api/certificates/v1"
	corev1 "k8s.io/api/core/v1"
	resourcev1 "k8s.io/api/resource/v1"
	storagev1 "k8s.io/api/storage/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/utils/ptr"

	"github.com/xebec-io/xebec/api/references"
	"github.com/xebec-io/xebec/internal/wellknown/identity"
)

// Objects gives the node authorizer access to the cluster's objects, which must not be modified.
type Objects interface {
	// Bound calls yield for each pod bound to the node until it returns false.
	Bound(node string, yield func(*corev1.Pod) bool)
	// Object returns an object of a built-in resource, or nil.
	Object(resource schema.GroupResource, namespace, name string) runtime.Object
}

// nodeRule allows a kubelet to use verbs on a resource or on one of its subresources.
type nodeRule struct {
	verbs       []string
	subresource string
	only        func(nodeRequest) bool // nil: for every object
}

var (
	get, create       = []string{"get"}, []string{"create"}
	listWatch, change = []string{"list", "watch"}, []string{"update", "patch"}
	manage            = []string{"get", "update", "patch", "delete"}
)

// nodeRules are the rules of Kubernetes' Node authorizer, by resource. Kubernetes leaves it to the
// NodeRestriction admission plugin to check that a kubelet changes only its own node and pods; here
// the authorizer checks that too. For a create only the plugin can, because the owner is in the
// body.
var nodeRules = map[string][]nodeRule{
	"nodes":    {{create, "", nil}, {read, "", named}, {change, "", named}, {change, "status", named}},
	"csinodes": {{create, "", nil}, {manage, "", named}},
	"leases":   {{create, "", amongNodeLeases}, {manage, "", ownLease}},
	"pods": {
		{create, "", nil}, {listWatch, "", selectsNode}, {read, "", assigned},
		{change, "status", assigned}, {[]string{"delete"}, "", assigned}, {create, "eviction", assigned},
	},
	"podcertificaterequests": {{create, "", nil}, {listWatch, "", selectsNode}, {get, "", assigned}},
	"resourceslices":         {{create, "", nil}, {listWatch, "", selectsNode}, {[]string{"deletecollection"}, "", selectsNode}, {manage, "", assigned}},
	"volumeattachments":      {{get, "", assigned}},

	"secrets":                {{read, "", used}, {read, "", usedByVolume}, {get, "", registrySecret}},
	"configmaps":             {{read, "", used}},
	"serviceaccounts":        {{get, "", used}, {create, "token", used}},
	"resourceclaims":         {{get, "", used}},
	"persistentvolumeclaims": {{get, "", used}, {change, "status", used}},
	"persistentvolumes":      {{get, "", claimed}},

	"services":                  {{read, "", nil}},
	"endpoints":                 {{get, "", nil}},
	"csidrivers":                {{read, "", nil}},
	"runtimeclasses":            {{read, "", nil}},
	"clustertrustbundles":       {{read, "", nil}},
	"events":                    {{create, "", nil}, {change, "", nil}},
	"tokenreviews":              {{create, "", nil}},
	"subjectaccessreviews":      {{create, "", nil}},
	"localsubjectaccessreviews": {{create, "", nil}},
	// selfnodeclient allows a node to renew its own certificate. kubeadm grants it with a binding.
	"certificatesigningrequests": {{create, "", nil}, {read, "", nil}, {create, "selfnodeclient", nil}},
}

// nodeRequest is a kubelet's request for a built-in resource.
type nodeRequest struct {
	Attributes
	Objects
	node string // never empty, which would match all unassigned objects
}

func (r nodeRequest) allowed() (ok bool, reason string) {
	for _, rule := range nodeRules[r.Resource] {
		if rule.subresource != r.Subresource || !slices.Contains(rule.verbs, r.Verb) {
			continue
		}
		if rule.only == nil || rule.only(r) {
			return true, ""
		}
		reason = "no relationship found between node '" + r.node + "' and this object"
	}
	return false, reason
}

func named(r nodeRequest) bool           { return r.Name == r.node }
func selectsNode(r nodeRequest) bool     { return r.FieldSelector["spec.nodeName"] == r.node }
func amongNodeLeases(r nodeRequest) bool { return r.Namespace == corev1.NamespaceNodeLease }
func ownLease(r nodeRequest) bool        { return amongNodeLeases(r) && named(r) }

// registrySecret is Xebec's addition to the rules.
func registrySecret(r nodeRequest) bool {
	return r.Namespace == metav1.NamespaceSystem && r.Name == identity.RegistrySecret
}

// assigned reports whether the object is assigned to the node.
func assigned(r nodeRequest) bool {
	switch o := r.Object(schema.GroupResource{Group: r.Group, Resource: r.Resource}, r.Namespace, r.Name).(type) {
	case *corev1.Pod:
		return o.Spec.NodeName == r.node
	case *certificatesv1.PodCertificateRequest:
		return string(o.Spec.NodeName) == r.node
	case *resourcev1.ResourceSlice:
		return ptr.Deref(o.Spec.NodeName, "") == r.node
	case *storagev1.VolumeAttachment:
		return o.Spec.NodeName == r.node
	}
	return false
}

// used reports whether a pod of the node refers to the object.
func used(r nodeRequest) bool { return r.uses(r.Resource, r.Namespace, r.Name) }

// claimed reports whether a pod of the node uses the claim that a PersistentVolume is bound to.
func claimed(r nodeRequest) bool {
	volume := r.boundVolume(r.Name)
	return volume != nil && r.uses("persistentvolumeclaims", volume.Spec.ClaimRef.Namespace, volume.Spec.ClaimRef.Name)
}

// usedByVolume reports whether the node needs a secret to mount a PersistentVolume.
func usedByVolume(r nodeRequest) bool {
	return r.anyPod(func(pod *corev1.Pod) bool {
		return slices.ContainsFunc(references.OfPod(pod), func(to references.Reference) bool {
			if to.Resource != "persistentvolumeclaims" {
				return false
			}
			volume := r.volumeOf(pod.Namespace, to.Name)
			return volume != nil && slices.Contains(references.SecretsOf(volume), corev1.SecretReference{Namespace: r.Namespace, Name: r.Name})
		})
	})
}

// volumeOf returns the volume of a claim, or nil. Any user can put a volume's name into a claim, so
// the volume's claimRef must point back to it.
func (r nodeRequest) volumeOf(namespace, name string) *corev1.PersistentVolume {
	claim, ok := r.Object(corev1.Resource("persistentvolumeclaims"), namespace, name).(*corev1.PersistentVolumeClaim)
	if !ok {
		return nil
	}
	if volume := r.boundVolume(claim.Spec.VolumeName); volume != nil && volume.Spec.ClaimRef.Namespace == namespace && volume.Spec.ClaimRef.Name == name {
		return volume
	}
	return nil
}

// boundVolume returns the named volume if it has a claimRef, and otherwise nil.
func (r nodeRequest) boundVolume(name string) *corev1.PersistentVolume {
	if volume, ok := r.Object(corev1.Resource("persistentvolumes"), "", name).(*corev1.PersistentVolume); ok && volume.Spec.ClaimRef != nil {
		return volume
	}
	return nil
}

func (r nodeRequest) uses(resource, namespace, name string) bool {
	return name != "" && r.anyPod(func(pod *corev1.Pod) bool {
		return pod.Namespace == namespace && slices.Contains(references.OfPod(pod), references.Reference{Resource: resource, Name: name})
	})
}

// anyPod reports whether any pod of the node satisfies the predicate. Mirror pods are ignored,
// because the node creates them itself.
func (r nodeRequest) anyPod(is func(*corev1.Pod) bool) (found bool) {
	r.Bound(r.node, func(pod *corev1.Pod) bool {
		_, mirror := pod.Annotations[corev1.MirrorPodAnnotationKey]
		found = !mirror && is(pod)
		return !found
	})
	return found
}
