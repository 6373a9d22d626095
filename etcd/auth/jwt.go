package auth

import (
	"crypto"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"github.com/xebec-io/xebec/internal/input"
)

// Signer issues and verifies JSON Web Tokens. Members with the same keys accept each other's tokens
// without communicating.
type Signer struct {
	method jwt.SigningMethod
	ttl    time.Duration
	sign   any // nil: there is only a verification key
	verify any
}

// claims are the same as in etcd.
type claims struct {
	Username string `json:"username"`
	Revision uint64 `json:"revision"`
	jwt.RegisteredClaims
}

// NewSigner parses the value of etcd's --auth-token, such as
// "jwt,sign-method=RS256,pub-key=FILE,priv-key=FILE,ttl=5m". For "simple" or "" it returns nil, and
// Tokens is used instead.
func NewSigner(flag string) (*Signer, error) {
	kind, list, _ := strings.Cut(flag, ",")
	options := map[string]string{}
	for part := range strings.SplitSeq(list, ",") {
		if part == "" {
			continue
		}
		name, value, found := strings.Cut(part, "=")
		if _, twice := options[name]; !found || twice {
			return nil, fmt.Errorf("%w: %q", ErrInvalidOptions, part)
		}
		options[name] = value
	}
	switch kind {
	case "", "simple":
		return nil, nil
	case "jwt":
		return newSigner(options)
	default:
		return nil, fmt.Errorf("%w: unknown token type %q", ErrInvalidOptions, kind)
	}
}

func newSigner(options map[string]string) (*Signer, error) {
	s := &Signer{method: jwt.GetSigningMethod(options["sign-method"]), ttl: DefaultTokenTTL}
	if s.method == nil {
		return nil, fmt.Errorf("%w: sign-method %q", ErrInvalidMethod, options["sign-method"])
	}
	var private, public []byte
	for name, value := range options {
		if value == "" { // as in etcd, the same as no option
			continue
		}
		var err error
		switch name {
		case "sign-method":
		case "ttl":
			s.ttl, err = input.ParseDuration(value)
		case "priv-key":
			private, err = os.ReadFile(value)
		case "pub-key":
			public, err = os.ReadFile(value)
		default:
			err = errors.New("unknown option")
		}
		if err != nil {
			return nil, fmt.Errorf("%w: %s: %w", ErrInvalidOptions, name, err)
		}
	}
	return s, s.setKeys(private, public)
}

// setKeys parses the keys for the signing method. The public key is derived from the private one.
func (s *Signer) setKeys(private, public []byte) error {
	var readPrivate, readPublic func([]byte) (any, error)
	switch s.method.(type) {
	case *jwt.SigningMethodHMAC:
		if len(private) == 0 {
			return ErrMissingKey
		}
		s.sign, s.verify = private, private
		return nil
	case *jwt.SigningMethodRSA, *jwt.SigningMethodRSAPSS:
		readPrivate, readPublic = reader(jwt.ParseRSAPrivateKeyFromPEM), reader(jwt.ParseRSAPublicKeyFromPEM)
	case *jwt.SigningMethodECDSA:
		readPrivate, readPublic = reader(jwt.ParseECPrivateKeyFromPEM), reader(jwt.ParseECPublicKeyFromPEM)
	case *jwt.SigningMethodEd25519:
		readPrivate, readPublic = reader(jwt.ParseEdPrivateKeyFromPEM), reader(jwt.ParseEdPublicKeyFromPEM)
	default:
		return fmt.Errorf("%w: %s is not a signing method", ErrInvalidMethod, s.method.Alg())
	}
	var err error
	if len(public) > 0 {
		if s.verify, err = readPublic(public); err != nil {
			return fmt.Errorf("read public key: %w", err)
		}
	}
	if len(private) > 0 {
		if s.sign, err = readPrivate(private); err != nil {
			return fmt.Errorf("read private key: %w", err)
		}
		own := s.sign.(crypto.Signer).Public()
		if s.verify != nil && !s.verify.(interface{ Equal(crypto.PublicKey) bool }).Equal(own) {
			return ErrKeyMismatch
		}
		s.verify = own
	}
	if s.verify == nil {
		return ErrMissingKey
	}
	return nil
}

func reader[K any](read func([]byte) (K, error)) func([]byte) (any, error) {
	return func(b []byte) (any, error) { return read(b) }
}

// Sign issues a token for a user whose password was checked at a revision.
func (s *Signer) Sign(user string, revision uint64, now time.Time) (string, error) {
	if s.sign == nil {
		return "", ErrVerifyOnly
	}
	return jwt.NewWithClaims(s.method, claims{
		Username: user, Revision: revision,
		RegisteredClaims: jwt.RegisteredClaims{ExpiresAt: jwt.NewNumericDate(now.Add(s.ttl))},
	}).SignedString(s.sign)
}

// Caller returns the token's user, or false if the token is invalid. The caller has the revision of
// the login. As in etcd, the token therefore gives no access to keys after any change of users or
// roles.
func (s *Signer) Caller(state *State, token string, now time.Time) (Caller, bool) {
	var c claims
	_, err := jwt.ParseWithClaims(token, &c, func(*jwt.Token) (any, error) { return s.verify, nil },
		jwt.WithValidMethods([]string{s.method.Alg()}), jwt.WithTimeFunc(func() time.Time { return now }))
	if err != nil || !state.Knows(c.Username, c.Revision) {
		return Caller{}, false
	}
	return Caller{User: c.Username, Revision: c.Revision}, true
}
