package addon

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/xebec-io/xebec/bootstrap/internal/phase"
	"github.com/xebec-io/xebec/internal/kube/onmasters"
	"github.com/xebec-io/xebec/internal/release"
)

// Finalize ends an update, after which Restore does nothing. It takes away the permissions that only
// earlier releases needed, and then replaces the credentials that those could read. It can be run
// again. The result describes the add-ons that keep their permissions because a pod may need them.
func Finalize(ctx context.Context, config *rest.Config, c phase.Cluster) (kept string, err error) {
	manifests, err1 := manifestsWithPods(c)
	client, err2 := dynamic.NewForConfig(config)
	k, err3 := kubernetes.NewForConfig(config)
	if err := errors.Join(err1, err2, err3); err != nil {
		return "", err
	}
	var reasons []string
	for _, objects := range manifests {
		if pod, err := outdatedPod(ctx, k, objects); err != nil {
			return "", err
		} else if pod != nil {
			reasons = append(reasons, fmt.Sprintf("the pod %s/%s is not from this release's manifest", pod.Namespace, pod.Name))
			continue
		}
		for _, o := range objects {
			if isRole(o) {
				err = setRules(ctx, client, o)
			} else if isWorkload(o) && o.GetName() == ingressName { // It follows the roles.
				err = retireIngressWrites(ctx, k)
			}
			if err != nil {
				return "", fmt.Errorf("%s %s: %w", o.GetKind(), o.GetName(), err)
			}
		}
	}
	// The API server itself confines the volume driver, for which v0.1.0 had a policy.
	if err := errors.Join(deletePolicy(ctx, k, "xebec-volumes"), ReplaceCredentials(ctx, k)); err != nil {
		return "", err
	}
	_, err = eachWorkload(ctx, config, func(_ dynamic.Interface, w *workload) error {
		if w.GetAnnotations()[savedAnnotation] == "" {
			return nil
		}
		if onmasters.Moved(w.Unstructured) {
			w.spec()["replicas"] = int64(0)
		}
		unstructured.RemoveNestedField(w.Object, "metadata", "annotations", savedAnnotation)
		return w.update(ctx)
	})
	return strings.Join(reasons, "; "), err
}

// outdatedPod returns a pod that has the account of one of a manifest's workloads, but another image,
// or work that the manifest leaves to the masters.
func outdatedPod(ctx context.Context, k kubernetes.Interface, objects []*unstructured.Unstructured) (*corev1.Pod, error) {
	for _, o := range objects {
		account, _, _ := unstructured.NestedString(o.Object, "spec", "template", "spec", "serviceAccountName")
		if account == "" || !slices.ContainsFunc(objects, isRole) {
			continue
		}
		pods, err := k.CoreV1().Pods(o.GetNamespace()).List(ctx, metav1.ListOptions{
			FieldSelector: "status.phase!=Succeeded,status.phase!=Failed,spec.serviceAccountName=" + account,
		})
		if err != nil {
			return nil, err
		}
		for _, pod := range pods.Items {
			if pod.DeletionTimestamp == nil && !slices.ContainsFunc(pod.Spec.Containers, func(c corev1.Container) bool {
				return c.Image == release.Image() && onmasters.InContainer(c) == onmasters.In(o)
			}) {
				return &pod, nil
			}
		}
	}
	return nil, nil
}

// retireIngressWrites deletes what the proxies of v0.1.0 had for the work of the controller. The Role
// goes last, and shows that the ACME accounts are still those that the proxies knew.
func retireIngressWrites(ctx context.Context, k kubernetes.Interface) error {
	const role = "xebec:ingress"
	rbac, secrets, options := k.RbacV1(), k.CoreV1().Secrets(metav1.NamespaceSystem), metav1.DeleteOptions{}
	if _, err := rbac.Roles(metav1.NamespaceSystem).Get(ctx, role, metav1.GetOptions{}); err != nil {
		return ignoreNotFound(err)
	}
	if wide, err := rbac.ClusterRoles().Get(ctx, role, metav1.GetOptions{}); ignoreNotFound(err) != nil || isPinned(wide) {
		return err // A role that keeps its rules needs the policy.
	}
	list, err := secrets.List(ctx, metav1.ListOptions{LabelSelector: "xebec.io/acme"})
	if err != nil {
		return err
	}
	for _, s := range list.Items {
		if strings.HasPrefix(s.Name, "xebec-acme-") {
			err = errors.Join(err, deleteSecret(ctx, secrets, s.Name))
		}
	}
	if err := errors.Join(err, ignoreNotFound(rbac.RoleBindings(metav1.NamespaceSystem).Delete(ctx, role, options))); err != nil {
		return err
	}
	if err := deletePolicy(ctx, k, ingressName); err != nil {
		return err
	}
	return rbac.Roles(metav1.NamespaceSystem).Delete(ctx, role, options)
}

func deletePolicy(ctx context.Context, k kubernetes.Interface, name string) error {
	return errors.Join(
		ignoreNotFound(k.AdmissionregistrationV1().ValidatingAdmissionPolicyBindings().Delete(ctx, name, metav1.DeleteOptions{})),
		ignoreNotFound(k.AdmissionregistrationV1().ValidatingAdmissionPolicies().Delete(ctx, name, metav1.DeleteOptions{})),
	)
}

func ignoreNotFound(err error) error {
	if apierrors.IsNotFound(err) {
		return nil
	}
	return err
}
