// Package tokens holds the controllers for Secrets that contain tokens. [Filler] writes the tokens
// of service accounts into their Secrets, [LegacyCleaner] retires those that are no longer used, and
// [BootstrapCleaner] deletes expired bootstrap tokens.
//
// None of them caches Secrets of other types.
package tokens

import (
	"context"
	"fmt"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	coreinformers "k8s.io/client-go/informers/core/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/cache"

	"github.com/xebec-io/xebec/controllers/reconcile"
	"github.com/xebec-io/xebec/internal/component"
)

func typeSelector(t corev1.SecretType) string { return "type=" + string(t) }

// secretLoop is a control loop over the Secrets of one type.
type secretLoop struct {
	*reconcile.Loop[cache.ObjectName]
	secrets cache.SharedIndexInformer
}

// newSecretLoop returns a loop that calls sync for each added or changed Secret.
func newSecretLoop(cfg reconcile.Config, name, namespace string, t corev1.SecretType, sync func(context.Context, *corev1.Secret) error) (*secretLoop, error) {
	l := &secretLoop{secrets: coreinformers.NewFilteredSecretInformer(cfg.Client, namespace, 0,
		cache.Indexers{cache.NamespaceIndex: cache.MetaNamespaceIndexFunc},
		func(o *metav1.ListOptions) { o.FieldSelector = typeSelector(t) })}
	l.Loop = reconcile.NewLoop(cfg, name, 2, func(ctx context.Context, key cache.ObjectName) error {
		obj, exists, err := l.secrets.GetStore().GetByKey(key.String())
		if !exists {
			return err
		}
		return sync(ctx, obj.(*corev1.Secret))
	})
	return l, reconcile.Watch(l.Loop, l.secrets, func(_, new *corev1.Secret) {
		if new != nil {
			l.Add(cache.MetaObjectToName(new))
		}
	})
}

// Run works until ctx ends.
func (l *secretLoop) Run(ctx context.Context) error {
	group, ctx := component.WithContext(ctx)
	group.Go(func() error { l.secrets.RunWithContext(ctx); return nil })
	group.Go(func() error { return l.Loop.Run(ctx) })
	return group.Wait()
}

// deleteUnchanged deletes a Secret unless it has changed since it was read.
func deleteUnchanged(ctx context.Context, k kubernetes.Interface, s *corev1.Secret) error {
	same := &metav1.Preconditions{UID: &s.UID, ResourceVersion: &s.ResourceVersion}
	err := k.CoreV1().Secrets(s.Namespace).Delete(ctx, s.Name, metav1.DeleteOptions{Preconditions: same})
	if err != nil && !apierrors.IsNotFound(err) {
		return fmt.Errorf("delete secret %s/%s: %w", s.Namespace, s.Name, err)
	}
	return nil
}
