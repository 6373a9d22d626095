// Package references finds the objects that a node needs to run a pod: OfPod those that the pod
// references, and SecretsOf those that a PersistentVolume references. The node authorizer derives a
// node's read permissions from them. The package does not check that they exist.
package references

import (
	"cmp"
	"slices"

	corev1 "k8s.io/api/core/v1"
)

// Reference identifies an object by resource, such as "secrets", and name. A namespaced object is
// in the pod's namespace.
type Reference struct {
	Resource string
	Name     string // empty if it is generated or selected later
}

// OfPod returns the objects that a pod references, possibly with duplicates. It omits the
// PriorityClass and the RuntimeClass.
func OfPod(pod *corev1.Pod) []Reference {
	var l list
	if name := pod.Spec.ServiceAccountName; name != "" {
		l.add("serviceaccounts", name)
	}
	for _, secret := range pod.Spec.ImagePullSecrets {
		l.secret(&secret)
	}
	for _, c := range slices.Concat(pod.Spec.InitContainers, pod.Spec.Containers) {
		l.environment(c.EnvFrom, c.Env)
	}
	for _, c := range pod.Spec.EphemeralContainers {
		l.environment(c.EnvFrom, c.Env)
	}
	for i := range pod.Spec.Volumes {
		l.volume(pod, &pod.Spec.Volumes[i])
	}
	l.resourceClaims(pod)
	return l
}

type list []Reference

func (l *list) add(resource, name string) { *l = append(*l, Reference{resource, name}) }

func (l *list) secret(r *corev1.LocalObjectReference) {
	if r != nil {
		l.add("secrets", r.Name)
	}
}

func (l *list) environment(sources []corev1.EnvFromSource, variables []corev1.EnvVar) {
	for _, s := range sources {
		if s.SecretRef != nil {
			l.add("secrets", s.SecretRef.Name)
		}
		if s.ConfigMapRef != nil {
			l.add("configmaps", s.ConfigMapRef.Name)
		}
	}
	for _, v := range variables {
		if from := orZero(v.ValueFrom); from.SecretKeyRef != nil {
			l.add("secrets", from.SecretKeyRef.Name)
		} else if from.ConfigMapKeyRef != nil {
			l.add("configmaps", from.ConfigMapKeyRef.Name)
		}
	}
}

func (l *list) volume(pod *corev1.Pod, v *corev1.Volume) {
	l.secret(cmp.Or(orZero(v.CSI).NodePublishSecretRef, orZero(v.CephFS).SecretRef, orZero(v.Cinder).SecretRef, orZero(v.FlexVolume).SecretRef,
		orZero(v.ISCSI).SecretRef, orZero(v.RBD).SecretRef, orZero(v.ScaleIO).SecretRef, orZero(v.StorageOS).SecretRef))
	switch {
	case v.Secret != nil:
		l.add("secrets", v.Secret.SecretName)
	case v.AzureFile != nil:
		l.add("secrets", v.AzureFile.SecretName)
	case v.ConfigMap != nil:
		l.add("configmaps", v.ConfigMap.Name)
	case v.PersistentVolumeClaim != nil:
		l.add("persistentvolumeclaims", v.PersistentVolumeClaim.ClaimName)
	case v.Ephemeral != nil:
		l.add("persistentvolumeclaims", pod.Name+"-"+v.Name)
	case v.CSI != nil:
		l.add("csidrivers", v.CSI.Driver)
	case v.Glusterfs != nil:
		l.add("endpoints", v.Glusterfs.EndpointsName)
	}
	for _, s := range orZero(v.Projected).Sources {
		switch {
		case s.Secret != nil:
			l.add("secrets", s.Secret.Name)
		case s.ConfigMap != nil:
			l.add("configmaps", s.ConfigMap.Name)
		case s.ServiceAccountToken != nil:
			l.add("serviceaccounts", pod.Spec.ServiceAccountName)
		case s.ClusterTrustBundle != nil:
			l.add("clustertrustbundles", orZero(s.ClusterTrustBundle.Name))
		case s.PodCertificate != nil:
			l.add("podcertificaterequests", "")
		}
	}
}

// resourceClaims adds the pod's ResourceClaims. The names of generated ones are in its status.
func (l *list) resourceClaims(pod *corev1.Pod) {
	for _, claim := range pod.Spec.ResourceClaims {
		name := claim.ResourceClaimName
		for _, made := range pod.Status.ResourceClaimStatuses {
			if name == nil && made.Name == claim.Name {
				name = made.ResourceClaimName
			}
		}
		l.add("resourceclaims", orZero(name))
	}
	if made := pod.Status.ExtendedResourceClaimStatus; made != nil {
		l.add("resourceclaims", made.ResourceClaimName)
	}
}

// SecretsOf returns the secrets that a node needs to mount a volume, but not those that only a
// driver's controller uses. A reference without a namespace gets that of the volume's claim.
func SecretsOf(volume *corev1.PersistentVolume) (secrets []corev1.SecretReference) {
	s := &volume.Spec
	csi, azure, storageOS := orZero(s.CSI), orZero(s.AzureFile), orZero(orZero(s.StorageOS).SecretRef)
	for _, r := range []*corev1.SecretReference{
		csi.NodeStageSecretRef, csi.NodePublishSecretRef, csi.NodeExpandSecretRef,
		orZero(s.CephFS).SecretRef, orZero(s.Cinder).SecretRef, orZero(s.FlexVolume).SecretRef,
		orZero(s.ISCSI).SecretRef, orZero(s.RBD).SecretRef, orZero(s.ScaleIO).SecretRef,
		{Namespace: orZero(azure.SecretNamespace), Name: azure.SecretName},
		{Namespace: storageOS.Namespace, Name: storageOS.Name},
	} {
		if r != nil && r.Name != "" {
			secrets = append(secrets, corev1.SecretReference{Namespace: cmp.Or(r.Namespace, orZero(s.ClaimRef).Namespace), Name: r.Name})
		}
	}
	return secrets
}

func orZero[T any](p *T) (value T) {
	if p != nil {
		value = *p
	}
	return value
}
