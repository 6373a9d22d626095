package apiserver

import (
	"context"
	"fmt"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// SystemSecret returns a Secret of kube-system from the cache, or nil if there is none. It is for
// authenticators, which cannot afford a request of their own. The caller must not modify the
// result.
func (s *Server) SystemSecret(ctx context.Context, name string) (*corev1.Secret, error) {
	if s.cache.Revision() == 0 { // an empty cache must not look like a missing Secret
		ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
		defer cancel()
		if err := s.cache.Sync(ctx); err != nil {
			return nil, fmt.Errorf("read secret %s: %w", name, err)
		}
	}
	kind := s.lister.kinds[corev1.Resource("secrets")]
	found := kind.Get(kind.Key(metav1.NamespaceSystem, name))
	if found == nil {
		return nil, nil
	}
	obj, err := found.Decoded()
	if err != nil {
		return nil, fmt.Errorf("read secret %s: %w", name, err)
	}
	return obj.(*corev1.Secret), nil
}
