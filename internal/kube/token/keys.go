package token

import (
	"crypto/ecdsa"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"slices"

	"github.com/go-jose/go-jose/v4"
)

// webKeys converts public keys to deduplicated JSON Web Keys (RFC 7517). Key IDs are computed as in
// Kubernetes.
func webKeys(public []any) (keys []jose.JSONWebKey, _ error) {
	for _, key := range public {
		web := jose.JSONWebKey{Key: key, Use: "sig"}
		switch key := key.(type) {
		case *rsa.PublicKey:
			web.Algorithm = "RS256"
		case *ecdsa.PublicKey:
			web.Algorithm = map[int]string{256: "ES256", 384: "ES384", 521: "ES512"}[key.Params().BitSize]
		}
		if web.Algorithm == "" {
			return nil, errors.New("want RSA, or ECDSA on P-256, P-384 or P-521")
		}
		der, err := x509.MarshalPKIXPublicKey(key)
		if err != nil {
			return nil, err
		}
		sum := sha256.Sum256(der)
		web.KeyID = base64.RawURLEncoding.EncodeToString(sum[:])
		if !slices.ContainsFunc(keys, func(k jose.JSONWebKey) bool { return k.KeyID == web.KeyID }) {
			keys = append(keys, web)
		}
	}
	return keys, nil
}
