package tokens

import (
	"context"
	"fmt"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/tools/cache"

	"github.com/xebec-io/xebec/api/references"
	"github.com/xebec-io/xebec/controllers/reconcile"
	"github.com/xebec-io/xebec/internal/kube/token"
)

const (
	day = 24 * time.Hour
	// unusedLimit is how long a token may go unused before it is marked invalid, and again before it
	// is deleted.
	unusedLimit = 365 * day
	// trackingName is the ConfigMap in kube-system that records since when token use has been
	// tracked.
	trackingName = "kube-apiserver-legacy-service-account-token-tracking"
)

// LegacyCleaner retires the token Secrets that Kubernetes before 1.24 generated for each
// ServiceAccount, which lists them in its field secrets. One that no pod mounts and nobody has used
// for a year is marked invalid, and deleted after another year. Other token Secrets are left alone.
type LegacyCleaner struct {
	*secretLoop
	cfg reconcile.Config
	now func() time.Time
}

// NewLegacyCleaner returns the controller.
func NewLegacyCleaner(cfg reconcile.Config) (c *LegacyCleaner, err error) {
	c = &LegacyCleaner{cfg: cfg, now: time.Now}
	c.secretLoop, err = newSecretLoop(cfg, "legacy-token-cleaner", metav1.NamespaceAll, corev1.SecretTypeServiceAccountToken, c.sync)
	return c, err
}

func (c *LegacyCleaner) sync(ctx context.Context, s *corev1.Secret) error {
	c.AddAfter(cache.MetaObjectToName(s), day)
	tracked, err := c.trackedSince(ctx)
	if err != nil {
		return err
	}
	now := c.now().UTC()
	cutoff := now.Add(-unusedLimit)
	recent := func(date string) bool { // a date that cannot be read protects the Secret
		t, err := time.Parse(time.DateOnly, date)
		return err != nil || t.Add(day).After(cutoff)
	}
	lastUsed, used := s.Labels[token.LastUsedLabel]
	if s.DeletionTimestamp != nil || s.CreationTimestamp.After(cutoff) || recent(tracked) || used && recent(lastUsed) {
		return nil
	}
	if unused, err := c.generatedAndUnmounted(ctx, s); !unused {
		return err
	}
	switch since := s.Labels[token.InvalidSinceLabel]; {
	case since == "":
		s = s.DeepCopy()
		metav1.SetMetaDataLabel(&s.ObjectMeta, token.InvalidSinceLabel, now.Format(time.DateOnly))
		_, err := c.cfg.Client.CoreV1().Secrets(s.Namespace).Update(ctx, s, metav1.UpdateOptions{})
		return err
	case recent(since):
		return nil
	}
	return deleteUnchanged(ctx, c.cfg.Client, s)
}

// trackedSince returns the date before which a use may have gone unrecorded.
func (c *LegacyCleaner) trackedSince(ctx context.Context) (string, error) {
	api := c.cfg.Client.CoreV1().ConfigMaps(metav1.NamespaceSystem)
	tracking, err := api.Get(ctx, trackingName, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		tracking, err = api.Create(ctx, &corev1.ConfigMap{
			ObjectMeta: metav1.ObjectMeta{Name: trackingName},
			Data:       map[string]string{"since": c.now().UTC().Format(time.DateOnly)},
		}, metav1.CreateOptions{})
	}
	if err != nil {
		return "", fmt.Errorf("config map %s: %w", trackingName, err)
	}
	return tracking.Data["since"], nil
}

func (c *LegacyCleaner) generatedAndUnmounted(ctx context.Context, s *corev1.Secret) (bool, error) {
	core := c.cfg.Client.CoreV1()
	account, err := core.ServiceAccounts(s.Namespace).Get(ctx, s.Annotations[corev1.ServiceAccountNameKey], metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return false, nil // the Filler deletes it
	} else if err != nil {
		return false, err
	}
	if !belongsTo(s, account) || !slices.ContainsFunc(account.Secrets, func(r corev1.ObjectReference) bool { return r.Name == s.Name }) {
		return false, nil
	}
	pods, err := core.Pods(s.Namespace).List(ctx, metav1.ListOptions{})
	if err != nil {
		return false, err
	}
	secret := references.Reference{Resource: "secrets", Name: s.Name}
	return !slices.ContainsFunc(pods.Items, func(p corev1.Pod) bool { return slices.Contains(references.OfPod(&p), secret) }), nil
}
