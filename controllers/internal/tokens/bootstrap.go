package tokens

import (
	"context"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/tools/cache"

	"github.com/xebec-io/xebec/controllers/reconcile"
)

// BootstrapCleaner deletes bootstrap tokens when they expire.
type BootstrapCleaner struct {
	*secretLoop
	cfg reconcile.Config
}

// NewBootstrapCleaner returns the controller.
func NewBootstrapCleaner(cfg reconcile.Config) (c *BootstrapCleaner, err error) {
	c = &BootstrapCleaner{cfg: cfg}
	c.secretLoop, err = newSecretLoop(cfg, "tokencleaner", metav1.NamespaceSystem, corev1.SecretTypeBootstrapToken, c.sync)
	return c, err
}

func (c *BootstrapCleaner) sync(ctx context.Context, s *corev1.Secret) error {
	text := string(s.Data["expiration"])
	if text == "" {
		return nil
	}
	expires, err := time.Parse(time.RFC3339, text)
	if err != nil {
		// Kubernetes deletes such a token. It is rejected all the same, and its owner can correct it.
		c.cfg.Recorder.Eventf(s, corev1.EventTypeWarning, "InvalidExpiration", "expiration %q is not an RFC 3339 time, so the token is rejected", text)
		return nil
	}
	if left := time.Until(expires); left > 0 {
		c.AddAfter(cache.MetaObjectToName(s), left)
		return nil
	}
	return deleteUnchanged(ctx, c.cfg.Client, s)
}
