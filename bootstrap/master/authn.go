package master

import (
	"context"
	"os"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/apiserver/authn"
	"github.com/xebec-io/xebec/apiserver/oidc"
	"github.com/xebec-io/xebec/internal/token"
)

// authenticator returns the chain that identifies the user of a request. The first match wins.
func (c Config) authenticator(a *api, issuer *token.Issuer) (authn.Authenticator, error) {
	chain := []authn.Authenticator{
		authn.InProcess,
		authn.Certificate,
		// A closure, because a has no Server yet.
		authn.ServiceAccount(issuer, func(ctx context.Context, b token.Binding) bool { return a.Alive(ctx, b) }),
	}
	if c.TokenFile != "" {
		tokens, err := authn.TokenFile(c.TokenFile)
		if err != nil {
			return nil, err
		}
		chain = append(chain, authn.For(c.Issuer, tokens))
	}
	providers, err := oidc.New(c.Access.OIDC, []string{c.Issuer}, nil)
	if err != nil {
		return nil, err
	}
	chain = append(chain, authn.For(c.Issuer, authn.Bootstrap(a.systemSecret)), authn.For(c.Issuer, providers))
	if c.Access.Users != nil {
		chain = append(chain, authn.For(c.Issuer, c.Access.Users))
	}
	return authn.First(chain...), nil
}

func (c Config) issuer() (*token.Issuer, error) {
	var keys [][]byte
	for _, path := range append([]string{c.file(c.Files.AccountKey, "service-account.key")}, c.Files.OtherAccountKeys...) {
		key, err := os.ReadFile(path)
		if err != nil {
			return nil, err
		}
		keys = append(keys, key)
	}
	return token.NewIssuer(c.Issuer, keys[0], keys[1:]...)
}

// systemSecret returns a secret of the namespace kube-system, or nil.
func (a *api) systemSecret(ctx context.Context, name string) (*corev1.Secret, error) {
	k, err := a.own()
	if err != nil {
		return nil, err
	}
	s, err := k.CoreV1().Secrets(metav1.NamespaceSystem).Get(ctx, name, metav1.GetOptions{ResourceVersion: "0"})
	if apierrors.IsNotFound(err) {
		return nil, nil
	}
	return s, err
}
