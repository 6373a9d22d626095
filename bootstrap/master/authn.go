package master

import (
	"context"
	"crypto/x509"
	"errors"
	"net/http"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/xebec-io/xebec/apiserver/authn"
	"github.com/xebec-io/xebec/apiserver/oidc"
	"github.com/xebec-io/xebec/bootstrap/internal/certs"
	"github.com/xebec-io/xebec/bootstrap/internal/enroll"
	"github.com/xebec-io/xebec/internal/configfile"
	"github.com/xebec-io/xebec/internal/kube/token"
	"github.com/xebec-io/xebec/internal/pki"
)

// authenticator returns the chain that identifies the user of a request. The first match wins.
func (m *master) authenticator(a *api, issuer *token.Issuer) (authn.Authenticator, error) {
	c := m.Config
	// Closures, because a has no Server yet.
	secret := func(ctx context.Context, name string) (*corev1.Secret, error) { return a.SystemSecret(ctx, name) }
	chain := []authn.Authenticator{
		authn.InProcess,
		m.whileTrusted(byCertificate(secret)),
		authn.RevocableServiceAccount(issuer, func(ctx context.Context, t token.Verified) bool {
			return a.Alive(ctx, t.Binding) && !enroll.TokenRevoked(ctx, secret, a.Alive, t)
		}),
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
	chain = append(chain, authn.ForAudience(c.Issuer, enroll.TokenAuthenticator(secret, c.CertDir)))
	chain = append(chain, authn.ForAudience(c.Issuer, authn.Bootstrap(secret)), authn.ForAudience(c.Issuer, providers))
	if c.Access.Users != nil {
		chain = append(chain, authn.ForAudience(c.Issuer, c.Access.Users))
	}
	return authn.Union(chain...), nil
}

// byCertificate rejects revoked certificates. A master that has started without a quorum cannot read
// the revocations. It shows its health anyway, which is needed most then.
func byCertificate(secret enroll.SecretGetter) authn.Authenticator {
	strict, ifKnown := enroll.Authenticator(secret), enroll.Authenticator(func(ctx context.Context, name string) (*corev1.Secret, error) {
		ctx, cancel := context.WithCancel(ctx)
		cancel()                  // so that it does not wait for the store
		s, _ := secret(ctx, name) // nil if it is not known
		return s, nil
	})
	return func(r *http.Request) (*authn.User, error) {
		if r.TLS == nil { // as in the request of a TokenReview, which has no URL either
			return nil, nil
		}
		if path := r.URL.Path; r.Method == http.MethodGet && (servedWhileWithdrawn(path) || strings.HasPrefix(path, "/readyz") || path == "/healthz" || path == "/version") {
			return ifKnown(r)
		}
		return strict(r)
	}
}

// whileTrusted rejects a client certificate whose CA has been dropped since the TLS handshake.
func (m *master) whileTrusted(next authn.Authenticator) authn.Authenticator {
	return func(r *http.Request) (*authn.User, error) {
		user, err := next(r)
		if user == nil {
			return nil, err
		}
		trust, chains := m.clientCAs.Current(), r.TLS.VerifiedChains
		if !slices.ContainsFunc(chains, func(chain []*x509.Certificate) bool { return trust.Has(chain[len(chain)-1]) }) {
			return nil, errors.Join(authn.ErrInvalid, errors.New("the CA of the client certificate is no longer trusted"))
		}
		m.keys.retiring.Load().noteCertificate(chains[0][0])
		return user, nil
	}
}

func (m *master) issuer() (*token.Issuer, error) {
	signing, others, err := m.accountKeys()
	if err != nil {
		return nil, err
	}
	issuer, err := token.NewIssuer(m.Issuer, signing, others...)
	if err != nil {
		return nil, err
	}
	issuer.OnRetiredKey = func(holder string) { m.keys.retiring.Load().noteOldToken(holder) }
	return issuer, nil
}

// accountKeys returns the key that signs service account tokens, and those that only verify them.
func (c Config) accountKeys() (signing []byte, others [][]byte, err error) {
	if own, err := pki.ReadAuthority(c.CertDir, certs.ServiceAccount); c.Files.AccountKey == "" && err == nil {
		signing, others = own.SigningKey(), [][]byte{own.Cert}
	} else if signing, err = configfile.Read(c.file(c.Files.AccountKey, certs.ServiceAccount+".key")); err != nil {
		return nil, nil, err
	}
	for _, path := range c.Files.OtherAccountKeys {
		key, err := configfile.Read(path)
		if err != nil {
			return nil, nil, err
		}
		others = append(others, key)
	}
	return signing, others, nil
}
