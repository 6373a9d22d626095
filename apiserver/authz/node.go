package authz

import corev1 "k8s.io/api/core/v1"

// NodePods answers what the rules for nodes ask about pods.
type NodePods interface {
	// Bound calls yield for each pod bound to the node until it returns false. The pods are read-only.
	Bound(node string, yield func(*corev1.Pod) bool)
}

// allowedNode holds the rules for a kubelet: it may touch its own node, its own lease, and the pods bound to it with
// what they refer to; services it reads for their environment variables, trust bundles for their volumes.
func allowedNode(node string, a Attributes, pods NodePods) (bool, string) {
	reading := a.Verb == "get" || a.Verb == "list" || a.Verb == "watch"
	switch a.Resource {
	case "nodes":
		if a.Subresource != "" && a.Subresource != "status" {
			break
		}
		switch {
		case a.Verb == "create" && a.Subresource == "":
			// The name is in the body; package admission checks it.
			return true, ""
		case a.Name == node && (reading || a.Verb == "update" || a.Verb == "patch"),
			reading && a.FieldSelector["metadata.name"] == node:
			return true, ""
		}
		return false, "a node may only touch its own Node object"
	case "leases":
		if a.Namespace != corev1.NamespaceNodeLease {
			break
		}
		if a.Verb == "create" || a.Name == node && a.Verb != "deletecollection" {
			return true, ""
		}
		return false, "a node may only touch its own Lease"
	case "services", "clustertrustbundles":
		if reading && a.Subresource == "" {
			return true, ""
		}
	case "certificatesigningrequests":
		// What may be in the request is checked by those who approve and sign it. selfnodeclient is the right to a new certificate for the same node.
		if a.Subresource == "" && (a.Verb == "create" || reading) || a.Subresource == "selfnodeclient" && a.Verb == "create" {
			return true, ""
		}
	case "events":
		if a.Verb == "create" || a.Verb == "update" || a.Verb == "patch" {
			return true, ""
		}
	case "pods":
		if reading && a.FieldSelector["spec.nodeName"] == node {
			return true, ""
		}
		own := reading && a.Subresource == "" || a.Verb == "delete" && a.Subresource == "" ||
			(a.Verb == "update" || a.Verb == "patch") && a.Subresource == "status"
		if own && a.Name != "" && uses(node, a.Namespace, pods, func(p *corev1.Pod) bool { return p.Name == a.Name }) {
			return true, ""
		}
		return false, "a node may only touch the pods that are bound to it"
	case "secrets", "configmaps":
		name := a.Name
		if name == "" {
			name = a.FieldSelector["metadata.name"]
		}
		if reading && name != "" && uses(node, a.Namespace, pods, func(p *corev1.Pod) bool { return refersTo(p, a.Resource, name) }) {
			return true, ""
		}
		return false, "a node may only read what its pods refer to"
	case "serviceaccounts":
		if a.Verb == "create" && a.Subresource == "token" && a.Name != "" &&
			uses(node, a.Namespace, pods, func(p *corev1.Pod) bool { return p.Spec.ServiceAccountName == a.Name }) {
			return true, ""
		}
		return false, "a node may only ask for tokens of its pods' service accounts"
	}
	return false, "nodes have no rule for it"
}

// uses reports whether a pod of the namespace that is bound to the node satisfies is.
func uses(node, namespace string, pods NodePods, is func(*corev1.Pod) bool) (found bool) {
	pods.Bound(node, func(p *corev1.Pod) bool {
		found = p.Namespace == namespace && is(p)
		return !found
	})
	return found
}

// refersTo reports whether the pod mounts the secret or config map, takes its environment from it, or pulls images with it.
func refersTo(p *corev1.Pod, resource, name string) bool {
	secret := resource == "secrets"
	for _, s := range p.Spec.ImagePullSecrets {
		if secret && s.Name == name {
			return true
		}
	}
	for i := range p.Spec.Volumes {
		v := &p.Spec.Volumes[i]
		if secret && v.Secret != nil && v.Secret.SecretName == name || !secret && v.ConfigMap != nil && v.ConfigMap.Name == name {
			return true
		}
		if v.Projected == nil {
			continue
		}
		for _, s := range v.Projected.Sources {
			if secret && s.Secret != nil && s.Secret.Name == name || !secret && s.ConfigMap != nil && s.ConfigMap.Name == name {
				return true
			}
		}
	}
	for _, list := range [][]corev1.Container{p.Spec.InitContainers, p.Spec.Containers} {
		for i := range list {
			if containerRefersTo(&list[i], secret, name) {
				return true
			}
		}
	}
	for i := range p.Spec.EphemeralContainers {
		if containerRefersTo((*corev1.Container)(&p.Spec.EphemeralContainers[i].EphemeralContainerCommon), secret, name) {
			return true
		}
	}
	return false
}

func containerRefersTo(c *corev1.Container, secret bool, name string) bool {
	for _, f := range c.EnvFrom {
		if secret && f.SecretRef != nil && f.SecretRef.Name == name || !secret && f.ConfigMapRef != nil && f.ConfigMapRef.Name == name {
			return true
		}
	}
	for _, e := range c.Env {
		if e.ValueFrom == nil {
			continue
		}
		s, m := e.ValueFrom.SecretKeyRef, e.ValueFrom.ConfigMapKeyRef
		if secret && s != nil && s.Name == name || !secret && m != nil && m.Name == name {
			return true
		}
	}
	return false
}
