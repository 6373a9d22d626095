package staticpod

import (
	"context"
	"errors"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"
)

// Mirrored reports whether a pod from the API is a mirror pod, and returns its static pod's UID.
func Mirrored(pod *corev1.Pod) (static types.UID, ok bool) {
	hash, ok := pod.Annotations[corev1.MirrorPodAnnotationKey]
	return types.UID(hash), ok
}

// SyncMirrors deletes the mirror pods that are outdated or that a user has deleted, and creates
// the missing ones. mirrors may be stale, so the caller must call again whenever they change.
func SyncMirrors(ctx context.Context, client kubernetes.Interface, static, mirrors []*corev1.Pod) error {
	var errs []error
	missing := slices.Clone(static)
	for _, mirror := range mirrors {
		uid, _ := Mirrored(mirror)
		i := slices.IndexFunc(missing, func(p *corev1.Pod) bool { return p.UID == uid && SameName(p, mirror) })
		if i >= 0 && mirror.DeletionTimestamp == nil {
			missing = slices.Delete(missing, i, i+1)
			continue
		}
		err := client.CoreV1().Pods(mirror.Namespace).Delete(ctx, mirror.Name, metav1.DeleteOptions{
			GracePeriodSeconds: new(int64), Preconditions: &metav1.Preconditions{UID: &mirror.UID},
		})
		if err != nil && !apierrors.IsNotFound(err) && !apierrors.IsConflict(err) {
			errs = append(errs, fmt.Errorf("delete mirror pod %s/%s: %w", mirror.Namespace, mirror.Name, err))
		}
	}
	for _, pod := range missing {
		if err := createMirror(ctx, client, pod); err != nil && !apierrors.IsAlreadyExists(err) {
			errs = append(errs, fmt.Errorf("create mirror pod %s/%s: %w", pod.Namespace, pod.Name, err))
		}
	}
	return errors.Join(errs...)
}

func createMirror(ctx context.Context, client kubernetes.Interface, pod *corev1.Pod) error {
	node, err := client.CoreV1().Nodes().Get(ctx, pod.Spec.NodeName, metav1.GetOptions{})
	if err != nil {
		return err
	}
	mirror := pod.DeepCopy()
	mirror.UID = ""
	mirror.Annotations[corev1.MirrorPodAnnotationKey] = string(pod.UID)
	mirror.OwnerReferences = []metav1.OwnerReference{{APIVersion: "v1", Kind: "Node", Name: node.Name, UID: node.UID, Controller: new(true)}}
	_, err = client.CoreV1().Pods(pod.Namespace).Create(ctx, mirror, metav1.CreateOptions{})
	return err
}
