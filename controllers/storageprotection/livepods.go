package storageprotection

import (
	"context"
	"slices"
	"sync/atomic"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/resourceversion"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/client-go/kubernetes"

	"github.com/xebec-io/xebec/internal/kube/consumers"
)

// livePods asks the server whether a pod protects a deleted claim. It remembers its last list, so
// that claims which are deleted together do not each list all pods of their namespace.
type livePods struct {
	last atomic.Pointer[listedClaims]
}

// listedClaims is the claims that the pods of one list refer to.
type listedClaims struct {
	namespace, resourceVersion string
	names                      sets.Set[string]
}

// excludes reports whether the list was made after the claim's deletion, and had no pod for it.
func (l *listedClaims) excludes(claim *corev1.PersistentVolumeClaim) bool {
	order, err := resourceversion.CompareResourceVersion(l.resourceVersion, claim.ResourceVersion)
	return err == nil && order >= 0 && l.namespace == claim.Namespace && !l.names.Has(claim.Name)
}

func (l *livePods) protect(ctx context.Context, client kubernetes.Interface, claim *corev1.PersistentVolumeClaim) (bool, error) {
	if last := l.last.Load(); last != nil && last.excludes(claim) {
		return false, nil
	}
	pods, err := client.CoreV1().Pods(claim.Namespace).List(ctx, metav1.ListOptions{})
	if err != nil {
		return false, err
	}
	listed := &listedClaims{namespace: claim.Namespace, resourceVersion: pods.ResourceVersion, names: sets.New[string]()}
	for i := range pods.Items {
		listed.names.Insert(consumers.Claims(&pods.Items[i])...)
	}
	l.last.Store(listed)
	return slices.ContainsFunc(pods.Items, func(p corev1.Pod) bool { return protects(&p, claim) }), nil
}
