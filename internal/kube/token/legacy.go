package token

import (
	"errors"

	"github.com/golang-jwt/jwt/v5"
	"github.com/google/uuid"
)

// The labels of a Secret with a legacy token. Their values are dates in the form of time.DateOnly.
const (
	// LastUsedLabel is the date on which the token was last used. The API server maintains it.
	LastUsedLabel = "kubernetes.io/legacy-token-last-used"
	// InvalidSinceLabel makes the API server reject the token.
	InvalidSinceLabel = "kubernetes.io/legacy-token-invalid-since"
)

const legacyIssuer = "kubernetes/serviceaccount"

// Legacy holds the claims of a legacy token, which is stored in a Secret of type
// kubernetes.io/service-account-token. Such a token has no expiry and no audience. It is valid as
// long as the Secret holds it.
type Legacy struct {
	Namespace  string `json:"kubernetes.io/serviceaccount/namespace,omitempty"`
	Account    string `json:"kubernetes.io/serviceaccount/service-account.name,omitempty"`
	AccountUID string `json:"kubernetes.io/serviceaccount/service-account.uid,omitempty"`
	Secret     string `json:"kubernetes.io/serviceaccount/secret.name,omitempty"`
}

// IssueLegacy signs a legacy token.
func (i *Issuer) IssueLegacy(l Legacy) (string, error) {
	return i.sign(struct {
		jwt.RegisteredClaims
		Legacy
	}{jwt.RegisteredClaims{Issuer: legacyIssuer, Subject: Username(l.Namespace, l.Account), ID: uuid.NewString()}, l})
}

// VerifyLegacy checks the signature and the claims of a legacy token. The caller must compare the
// token with its Secret.
func (i *Issuer) VerifyLegacy(raw string) (Legacy, error) {
	c, err := i.read(raw)
	if err != nil {
		return Legacy{}, err
	}
	if c.Issuer != legacyIssuer || c.Subject != Username(c.Namespace, c.Account) {
		return Legacy{}, errors.New("not a legacy service account token")
	}
	return c.Legacy, nil
}
