package admission

import (
	"context"
	"slices"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	nodev1 "k8s.io/api/node/v1"
	storagev1 "k8s.io/api/storage/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/utils/ptr"

	"github.com/xebec-io/xebec/api/semantic"
	"github.com/xebec-io/xebec/apiserver/registry"
	"github.com/xebec-io/xebec/internal/kube/storageclass"
)

// newest returns the most recently created object. Ties go to the name that sorts first.
func newest[T registry.Object](list []T) (found T, ok bool) {
	for _, obj := range list {
		age, best := obj.GetCreationTimestamp(), found
		if !ok || best.GetCreationTimestamp().Time.Before(age.Time) || age.Time.Equal(best.GetCreationTimestamp().Time) && obj.GetName() < best.GetName() {
			found, ok = obj, true
		}
	}
	return found, ok
}

// setDefaultStorageClass assigns the default StorageClass to a claim that has none.
func setDefaultStorageClass(_ context.Context, a *Attributes, cluster Cluster) error {
	claim := a.Object.(*corev1.PersistentVolumeClaim)
	if _, named := claim.Annotations[corev1.BetaStorageClassAnnotation]; named || claim.Spec.StorageClassName != nil {
		return nil
	}
	all, err := cluster.List(schema.GroupResource{Group: storagev1.GroupName, Resource: "storageclasses"}, "")
	if err != nil {
		return err
	}
	var classes []*storagev1.StorageClass
	for _, obj := range all {
		classes = append(classes, obj.(*storagev1.StorageClass))
	}
	if name := storageclass.Default(classes); name != "" {
		claim.Spec.StorageClassName = &name
	}
	return nil
}

// setDefaultIngressClass assigns the default IngressClass to an Ingress that has none.
func setDefaultIngressClass(_ context.Context, a *Attributes, cluster Cluster) error {
	ingress := a.Object.(*networkingv1.Ingress)
	if _, named := ingress.Annotations["kubernetes.io/ingress.class"]; named || ingress.Spec.IngressClassName != nil {
		return nil
	}
	all, err := cluster.List(schema.GroupResource{Group: networkingv1.GroupName, Resource: "ingressclasses"}, "")
	if err != nil {
		return err
	}
	var defaults []*networkingv1.IngressClass
	for _, obj := range all {
		if c := obj.(*networkingv1.IngressClass); c.Annotations[networkingv1.AnnotationIsDefaultIngressClass] == "true" {
			defaults = append(defaults, c)
		}
	}
	if class, ok := newest(defaults); ok {
		ingress.Spec.IngressClassName = new(class.Name)
	}
	return nil
}

// applyRuntimeClass adds the overhead and the scheduling constraints of its RuntimeClass to a pod.
func applyRuntimeClass(ctx context.Context, a *Attributes, cluster Cluster) error {
	pod := a.Object.(*corev1.Pod)
	var overhead corev1.ResourceList
	if name := pod.Spec.RuntimeClassName; name != nil {
		found, err := cluster.Get(ctx, schema.GroupResource{Group: nodev1.GroupName, Resource: "runtimeclasses"}, "", *name)
		if err != nil {
			return err
		}
		class, ok := found.(*nodev1.RuntimeClass)
		if !ok {
			return forbidden(a, "pod rejected: RuntimeClass %q not found", *name)
		}
		if class.Overhead != nil {
			overhead = class.Overhead.PodFixed
		}
		if class.Scheduling != nil {
			if err := applyScheduling(a, pod, class.Scheduling); err != nil {
				return err
			}
		}
	}
	switch {
	case overhead == nil:
	case pod.Spec.Overhead != nil && !semantic.Equal(overhead, pod.Spec.Overhead):
		return forbidden(a, "pod rejected: Pod's Overhead doesn't match RuntimeClass's defined Overhead")
	default:
		pod.Spec.Overhead = overhead.DeepCopy()
	}
	return nil
}

// checkOverhead rejects a pod whose overhead differs from its RuntimeClass's, whether the client or
// a webhook set it.
func checkOverhead(ctx context.Context, a *Attributes, cluster Cluster) error {
	spec := &a.Object.(*corev1.Pod).Spec
	if spec.Overhead == nil {
		return nil
	}
	found, err := cluster.Get(ctx, nodev1.Resource("runtimeclasses"), "", ptr.Deref(spec.RuntimeClassName, ""))
	class, ok := found.(*nodev1.RuntimeClass)
	if err != nil || ok && class.Overhead != nil && semantic.Equal(class.Overhead.PodFixed, spec.Overhead) {
		return err
	}
	return forbidden(a, "pod rejected: Pod Overhead set without corresponding RuntimeClass defined Overhead")
}

func applyScheduling(a *Attributes, pod *corev1.Pod, s *nodev1.Scheduling) error {
	for key, value := range s.NodeSelector {
		if own, ok := pod.Spec.NodeSelector[key]; ok && own != value {
			return forbidden(a, "conflict: runtimeClass.scheduling.nodeSelector[%s] = %s; pod.spec.nodeSelector[%s] = %s", key, value, key, own)
		}
		if pod.Spec.NodeSelector == nil {
			pod.Spec.NodeSelector = map[string]string{}
		}
		pod.Spec.NodeSelector[key] = value
	}
	for _, t := range s.Tolerations {
		if !slices.ContainsFunc(pod.Spec.Tolerations, func(o corev1.Toleration) bool { return semantic.Equal(o, t) }) {
			pod.Spec.Tolerations = append(pod.Spec.Tolerations, t)
		}
	}
	return nil
}
