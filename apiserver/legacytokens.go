package apiserver

import (
	"context"
	"crypto/subtle"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/apiserver/authn"
	"github.com/xebec-io/xebec/apiserver/registry"
	"github.com/xebec-io/xebec/apiserver/write"
	"github.com/xebec-io/xebec/internal/kube/token"
)

// AuthenticateLegacyToken is the authn.Authenticator for the tokens in Secrets of the type
// kubernetes.io/service-account-token.
func (s *Server) AuthenticateLegacyToken(r *http.Request) (*authn.User, error) {
	raw := authn.Bearer(r)
	if raw == "" || s.config.Tokens == nil {
		return nil, nil
	}
	l, err := s.config.Tokens.VerifyLegacy(raw)
	if err != nil {
		return nil, nil // another authenticator may accept it; authn.ServiceAccount rejects it
	}
	if ownAccount(l) {
		return nil, errors.Join(authn.ErrInvalid, errors.New("tokens in Secrets are not valid for Xebec's own accounts: use `kubectl create token`"))
	}
	ctx, cancel := context.WithTimeout(r.Context(), 10*time.Second)
	defer cancel()
	secret := s.secretWithToken(l, raw)
	if secret == nil && s.cache.Sync(ctx) == nil { // another master may just have written it
		secret = s.secretWithToken(l, raw)
	}
	if secret == nil {
		return nil, errors.Join(authn.ErrInvalid, errors.New("the token's Secret or ServiceAccount was deleted or changed"))
	}
	s.recordTokenUse(ctx, secret)
	if secret.Labels[token.InvalidSinceLabel] != "" {
		return nil, errors.Join(authn.ErrInvalid, fmt.Errorf(
			"the token was not used for a year: remove the label %s from the Secret %s/%s to use it again",
			token.InvalidSinceLabel, l.Namespace, l.Secret))
	}
	return &authn.User{
		Name: token.Username(l.Namespace, l.Account), UID: l.AccountUID,
		Groups: []string{authn.ServiceAccounts, authn.ServiceAccounts + ":" + l.Namespace, authn.Authenticated},
	}, nil
}

// ownAccount reports whether the token is that of an add-on or of a user of `xebec user add`.
// Creating a Secret must not be enough to act as one of them.
func ownAccount(l token.Legacy) bool {
	return strings.HasPrefix(l.Namespace, "xebec-") || l.Namespace == metav1.NamespaceSystem && strings.HasPrefix(l.Account, "xebec-")
}

// secretWithToken returns the token's Secret, or nil if the token has been revoked.
func (s *Server) secretWithToken(l token.Legacy, raw string) *corev1.Secret {
	account := s.cached("serviceaccounts", l.Namespace, l.Account)
	if account == nil || account.GetDeletionTimestamp() != nil || string(account.GetUID()) != l.AccountUID {
		return nil
	}
	secret, ok := s.cached("secrets", l.Namespace, l.Secret).(*corev1.Secret)
	if !ok || secret.DeletionTimestamp != nil || subtle.ConstantTimeCompare(secret.Data[corev1.ServiceAccountTokenKey], []byte(raw)) != 1 {
		return nil
	}
	return secret
}

// recordTokenUse writes the date of use to the Secret, at most once a day.
func (s *Server) recordTokenUse(ctx context.Context, secret *corev1.Secret) {
	now := time.Now().UTC()
	today, tomorrow := now.Format(time.DateOnly), now.AddDate(0, 0, 1).Format(time.DateOnly)
	// Another master's clock may be ahead.
	if last := secret.Labels[token.LastUsedLabel]; last == today || last == tomorrow {
		return
	}
	// Reads must not wait for a store without quorum.
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	target := write.Target{
		Resource: s.table.View().Named(corev1.Resource("secrets")), Namespace: secret.Namespace, Name: secret.Name, Warn: func(string) {},
	}
	err := s.writer.Act(ctx, target, func(obj registry.Object) error {
		if live := obj.(*corev1.Secret); live.UID == secret.UID {
			metav1.SetMetaDataLabel(&live.ObjectMeta, token.LastUsedLabel, today)
		}
		return nil
	})
	if err != nil {
		s.config.Logger.Warn("failed to record the use of a legacy token", "namespace", secret.Namespace, "secret", secret.Name, "err", err)
	}
}
