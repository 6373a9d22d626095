// Package token issues and verifies service account tokens. They are JSON Web Tokens with the same
// claims as in Kubernetes, so existing libraries can read them.
//
// A token is bound to its service account and optionally to a pod, a Secret or a node. Verify
// checks the signature, issuer, audience and validity period. The caller must check that the bound
// objects still exist.
package token

import (
	"crypto"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/golang-jwt/jwt/v5"
	"github.com/google/uuid"
	"k8s.io/client-go/util/keyutil"
	"k8s.io/utils/lru"
)

// Reference names an object that a token is bound to.
type Reference struct {
	Name string `json:"name"`
	UID  string `json:"uid"`
}

// Binding is the private claim "kubernetes.io": the service account and the bound objects.
type Binding struct {
	Namespace      string     `json:"namespace"`
	ServiceAccount Reference  `json:"serviceaccount"`
	Pod            *Reference `json:"pod,omitempty"`
	Secret         *Reference `json:"secret,omitempty"`
	// Node is only informational if Pod is set: it names the pod's node.
	Node *Reference `json:"node,omitempty"`
}

type claims struct {
	jwt.RegisteredClaims
	Binding Binding `json:"kubernetes.io"`
	Legacy

	retired bool // signed by another key than the one that signs now
}

// Issuer signs and verifies the tokens of one cluster. It is safe for concurrent use.
type Issuer struct {
	// OnRetiredKey, if set, is called for each valid bound token that the signing key has not
	// signed, with a description of its holder. Set it before the first use.
	OnRetiredKey func(holder string)

	url  string
	ring atomic.Pointer[keyRing]
}

// keyRing is immutable but for its cache.
type keyRing struct {
	key  crypto.Signer
	keys []jose.JSONWebKey // verification keys; the first is the public half of key
	// signed caches the *claims of tokens with a valid signature, keyed by the token's SHA-256.
	// Verifying a signature costs more than serving a GET request.
	signed *lru.Cache
}

// maxSigned limits the keyRing.signed cache to a few megabytes.
const maxSigned = 8192

// NewIssuer returns an Issuer that signs with the RSA or ECDSA private key in keyPEM. othersPEM
// holds additional verification keys. url is the issuer URL and the default audience.
func NewIssuer(url string, keyPEM []byte, othersPEM ...[]byte) (*Issuer, error) {
	i := &Issuer{url: url}
	if err := i.SetKeys(keyPEM, othersPEM...); err != nil {
		return nil, err
	}
	return i, nil
}

// SetKeys replaces the keys of NewIssuer.
func (i *Issuer) SetKeys(keyPEM []byte, othersPEM ...[]byte) error {
	private, err := keyutil.ParsePrivateKeyPEM(keyPEM)
	if err != nil {
		return fmt.Errorf("service account key: %w", err)
	}
	key, ok := private.(crypto.Signer)
	if !ok {
		return errors.New("service account key: it cannot sign")
	}
	public := []any{key.Public()}
	for _, text := range othersPEM {
		others, err := keyutil.ParsePublicKeysPEM(text)
		if err != nil {
			return fmt.Errorf("service account key to verify with: %w", err)
		}
		public = append(public, others...)
	}
	keys, err := webKeys(public)
	if err != nil {
		return fmt.Errorf("service account key: %w", err)
	}
	i.ring.Store(&keyRing{key: key, keys: keys, signed: lru.New(maxSigned)})
	return nil
}

// URL returns the issuer URL.
func (i *Issuer) URL() string { return i.url }

// Keys returns the public verification keys as a JWKS. The caller must not modify them.
func (i *Issuer) Keys() jose.JSONWebKeySet { return jose.JSONWebKeySet{Keys: i.ring.Load().keys} }

// Issue returns a token that is valid from now for the given lifetime.
func (i *Issuer) Issue(b Binding, audiences []string, now time.Time, lifetime time.Duration) (string, error) {
	if len(audiences) == 0 {
		audiences = []string{i.url}
	}
	return i.sign(claims{
		RegisteredClaims: jwt.RegisteredClaims{
			Issuer:    i.url,
			Subject:   Username(b.Namespace, b.ServiceAccount.Name),
			Audience:  audiences,
			IssuedAt:  jwt.NewNumericDate(now),
			NotBefore: jwt.NewNumericDate(now),
			ExpiresAt: jwt.NewNumericDate(now.Add(lifetime)),
			ID:        uuid.NewString(),
		},
		Binding: b,
	})
}

func (i *Issuer) sign(c jwt.Claims) (string, error) {
	ring := i.ring.Load()
	token := jwt.NewWithClaims(jwt.GetSigningMethod(ring.keys[0].Algorithm), c)
	token.Header["kid"] = ring.keys[0].KeyID
	return token.SignedString(ring.key)
}

// Verified holds the claims of a valid token. The caller must not modify its references.
type Verified struct {
	Binding
	ID        string
	Issued    time.Time // zero if the token does not say
	Audiences []string  // the requested audiences that the token is valid for
}

// Verify checks that a token is valid at the given time for at least one of the audiences. The
// default audience is the issuer URL.
func (i *Issuer) Verify(raw string, now time.Time, audiences ...string) (Verified, error) {
	if len(audiences) == 0 {
		audiences = []string{i.url}
	}
	c, err := i.read(raw)
	if err != nil {
		return Verified{}, err
	}
	valid := jwt.NewValidator(jwt.WithIssuer(i.url), jwt.WithAudience(audiences...), jwt.WithExpirationRequired(),
		jwt.WithSubject(Username(c.Binding.Namespace, c.Binding.ServiceAccount.Name)),
		jwt.WithTimeFunc(func() time.Time { return now }), jwt.WithLeeway(Leeway))
	if err := valid.Validate(c); err != nil {
		return Verified{}, err
	}
	if c.retired && i.OnRetiredKey != nil {
		holder := c.Subject
		if c.Binding.Pod != nil {
			holder = "pod " + c.Binding.Namespace + "/" + c.Binding.Pod.Name
		}
		i.OnRetiredKey(holder)
	}
	foreign := func(a string) bool { return !slices.Contains(c.Audience, a) }
	v := Verified{Binding: c.Binding, ID: c.ID, Audiences: slices.DeleteFunc(slices.Clone(audiences), foreign)}
	if c.IssuedAt != nil {
		v.Issued = c.IssuedAt.Time
	}
	return v, nil
}

// Leeway is the tolerated clock skew between masters. The value matches Kubernetes.
const Leeway = time.Minute

// read verifies a token's signature and returns its claims without validating them.
func (i *Issuer) read(raw string) (*claims, error) {
	ring, sum := i.ring.Load(), sha256.Sum256([]byte(raw))
	if c, ok := ring.signed.Get(sum); ok {
		return c.(*claims), nil
	}
	c := &claims{}
	parsed, err := jwt.ParseWithClaims(raw, c, func(t *jwt.Token) (any, error) {
		var fitting jwt.VerificationKeySet
		for _, k := range ring.keys {
			if k.Algorithm == t.Method.Alg() {
				fitting.Keys = append(fitting.Keys, k.Key)
			}
		}
		return fitting, nil
	}, jwt.WithoutClaimsValidation())
	if err != nil {
		return nil, err
	}
	c.retired = parsed.Header["kid"] != ring.keys[0].KeyID
	ring.signed.Add(sum, c)
	return c, nil
}

// Username is the user name of a service account.
func Username(namespace, name string) string {
	return "system:serviceaccount:" + namespace + ":" + name
}
