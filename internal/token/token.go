// Package token makes and checks the tokens of service accounts: JSON Web Tokens with the claims that Kubernetes gives
// them, so that libraries which read those understand these.
//
// A token is bound to its service account, and perhaps to a pod, a secret or a node. Verify checks signature, issuer, audience and time;
// whether the bound objects still exist is for the caller, who has the objects.
package token

import (
	"crypto"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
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

// Binding is what a token stands for; its JSON is the claim "kubernetes.io".
type Binding struct {
	Namespace      string     `json:"namespace"`
	ServiceAccount Reference  `json:"serviceaccount"`
	Pod            *Reference `json:"pod,omitempty"`
	Secret         *Reference `json:"secret,omitempty"`
	Node           *Reference `json:"node,omitempty"` // beside a pod it only says where that runs
}

type claims struct {
	jwt.RegisteredClaims
	Binding Binding `json:"kubernetes.io"`
	Legacy
}

// Issuer signs and verifies the tokens of one cluster. It is safe for concurrent use.
type Issuer struct {
	url  string
	key  crypto.Signer
	keys []jose.JSONWebKey // whose signatures count; the first is that of key
	// signed has the *claims of tokens with a right signature, by their SHA-256. To check one costs more than to answer a get.
	signed *lru.Cache
}

// maxSigned bounds Issuer.signed to some megabytes.
const maxSigned = 8192

// NewIssuer takes a private key of RSA or ECDSA, and other keys whose tokens still count, all in PEM.
// The url names the issuer and is the audience of tokens that ask for none.
func NewIssuer(url string, keyPEM []byte, othersPEM ...[]byte) (*Issuer, error) {
	private, err := keyutil.ParsePrivateKeyPEM(keyPEM)
	if err != nil {
		return nil, fmt.Errorf("service account key: %w", err)
	}
	key, ok := private.(crypto.Signer)
	if !ok {
		return nil, errors.New("service account key: it cannot sign")
	}
	public := []any{key.Public()}
	for _, text := range othersPEM {
		others, err := keyutil.ParsePublicKeysPEM(text)
		if err != nil {
			return nil, fmt.Errorf("service account key to verify with: %w", err)
		}
		public = append(public, others...)
	}
	keys, err := webKeys(public)
	if err != nil {
		return nil, fmt.Errorf("service account key: %w", err)
	}
	return &Issuer{url: url, key: key, keys: keys, signed: lru.New(maxSigned)}, nil
}

// URL names the issuer.
func (i *Issuer) URL() string { return i.url }

// Keys are the public ones by which tokens are verified. They are shared: read only.
func (i *Issuer) Keys() jose.JSONWebKeySet { return jose.JSONWebKeySet{Keys: i.keys} }

// Issue makes a token that is valid for lifetime from now on.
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
	token := jwt.NewWithClaims(jwt.GetSigningMethod(i.keys[0].Algorithm), c)
	token.Header["kid"] = i.keys[0].KeyID
	return token.SignedString(i.key)
}

// Verified is what a valid token says. Its references are shared: read only.
type Verified struct {
	Binding
	ID        string
	Audiences []string // of those that were asked for
}

// Verify accepts a token that at the time now is valid for any of some audiences. None stand for the issuer's own.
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
	foreign := func(a string) bool { return !slices.Contains(c.Audience, a) }
	return Verified{Binding: c.Binding, ID: c.ID, Audiences: slices.DeleteFunc(slices.Clone(audiences), foreign)}, nil
}

// Leeway is by how much the clocks of masters may differ, as in Kubernetes.
const Leeway = time.Minute

// read returns the claims of a token that one of the keys has signed.
func (i *Issuer) read(raw string) (*claims, error) {
	sum := sha256.Sum256([]byte(raw))
	if c, ok := i.signed.Get(sum); ok {
		return c.(*claims), nil
	}
	c := &claims{}
	_, err := jwt.ParseWithClaims(raw, c, func(t *jwt.Token) (any, error) {
		var fitting jwt.VerificationKeySet
		for _, k := range i.keys {
			if k.Algorithm == t.Method.Alg() {
				fitting.Keys = append(fitting.Keys, k.Key)
			}
		}
		return fitting, nil
	}, jwt.WithoutClaimsValidation())
	if err != nil {
		return nil, err
	}
	i.signed.Add(sum, c)
	return c, nil
}

// Username is the user name of a service account.
func Username(namespace, name string) string {
	return "system:serviceaccount:" + namespace + ":" + name
}
