package master

import (
	"context"
	"net/http"

	corev1 "k8s.io/api/core/v1"

	"github.com/xebec-io/xebec/apiserver/authn"
	"github.com/xebec-io/xebec/apiserver/oidc"
	"github.com/xebec-io/xebec/bootstrap/internal/enroll"
	"github.com/xebec-io/xebec/internal/configfile"
	"github.com/xebec-io/xebec/internal/token"
)

// authenticator returns the chain that identifies the user of a request. The first match wins.
func (c Config) authenticator(a *api, issuer *token.Issuer) (authn.Authenticator, error) {
	// Closures, because a has no Server yet.
	secret := func(ctx context.Context, name string) (*corev1.Secret, error) { return a.SystemSecret(ctx, name) }
	chain := []authn.Authenticator{
		authn.InProcess,
		enroll.Authenticator(secret),
		authn.ServiceAccount(issuer, func(ctx context.Context, b token.Binding) bool { return a.Alive(ctx, b) }),
		authn.ForAudience(c.Issuer, func(r *http.Request) (*authn.User, error) { return a.AuthenticateLegacyToken(r) }),
	}
	if c.TokenFile != "" {
		tokens, err := authn.TokenFile(c.TokenFile)
		if err != nil {
			return nil, err
		}
		chain = append(chain, authn.ForAudience(c.Issuer, tokens))
	}
	providers, err := oidc.New(c.Access.OIDC, []string{c.Issuer}, nil)
	if err != nil {
		return nil, err
	}
	chain = append(chain, authn.ForAudience(c.Issuer, authn.Bootstrap(secret)), authn.ForAudience(c.Issuer, providers))
	if c.Access.Users != nil {
		chain = append(chain, authn.ForAudience(c.Issuer, c.Access.Users))
	}
	return authn.Union(chain...), nil
}

func (c Config) issuer() (*token.Issuer, error) {
	var keys [][]byte
	for _, path := range append([]string{c.file(c.Files.AccountKey, "service-account.key")}, c.Files.OtherAccountKeys...) {
		key, err := configfile.Read(path)
		if err != nil {
			return nil, err
		}
		keys = append(keys, key)
	}
	return token.NewIssuer(c.Issuer, keys[0], keys[1:]...)
}
