package images

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	typedcorev1 "k8s.io/client-go/kubernetes/typed/core/v1"

	"github.com/xebec-io/xebec/internal/wellknown/identity"
	"github.com/xebec-io/xebec/kubelet/internal/pullsecret"
)

// clusterTimeout is how long a pull waits for an API server that does not respond.
const clusterTimeout = 5 * time.Second

// clusterCredentials reads the registry credentials of the whole cluster. Pulls are rare, so it asks
// before each one instead of keeping a watch on every node.
type clusterCredentials struct {
	api  typedcorev1.SecretsGetter
	last atomic.Pointer[corev1.Secret] // serves while the API does not
}

// addTo adds the credentials to a keyring. Its error goes into a pod's events, and so quotes nothing
// of the Secret.
func (c *clusterCredentials) addTo(ctx context.Context, keyring *pullsecret.Keyring) error {
	const name = metav1.NamespaceSystem + "/" + identity.RegistrySecret
	ctx, cancel := context.WithTimeout(ctx, clusterTimeout)
	defer cancel()
	secret, err := c.api.Secrets(metav1.NamespaceSystem).Get(ctx, identity.RegistrySecret, metav1.GetOptions{})
	switch {
	case err == nil:
		c.last.Store(secret)
	case apierrors.IsNotFound(err):
		c.last.Store(nil)
		return nil
	default:
		secret = c.last.Load()
	}
	switch {
	case secret == nil && apierrors.IsForbidden(err): // The master is of an earlier release.
		return nil
	case secret == nil:
		return fmt.Errorf("read the Secret %s: %w", name, err)
	case keyring.AddConfig(secret.Data[corev1.DockerConfigJsonKey]) != nil:
		return fmt.Errorf("the Secret %s has no valid %s: replace it with `kubectl create secret docker-registry`", name, corev1.DockerConfigJsonKey)
	}
	return nil
}
