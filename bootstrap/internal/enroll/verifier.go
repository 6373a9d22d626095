package enroll

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/xebec-io/xebec/apiserver/authn"
	"github.com/xebec-io/xebec/bootstrap/internal/certs"
	"github.com/xebec-io/xebec/internal/pki"
)

// The Secret of a bootstrap token has one of these fields.
const (
	plainField    = "token-secret"
	verifierField = "token-verifier"
)

// tokenClaims is what a verifier authenticates.
type tokenClaims struct {
	Token      string `json:"token"` // ID.SECRET
	Groups     string `json:"groups"`
	Expiration string `json:"expiration"`
}

// verifier returns an HMAC of the claims. It does not reveal the token, and only a master can
// compute it. The key is the CA's: a token pins the CA, so it ends with a rotation anyway.
func (c tokenClaims) verifier(certDir string) ([]byte, error) {
	ca, err := pki.ReadAuthority(certDir, certs.ClusterCA)
	if err != nil {
		return nil, err
	}
	mac := hmac.New(sha256.New, ca.SigningKey())
	fmt.Fprintf(mac, "xebec join token %q %q %q", c.Token, c.Groups, c.Expiration)
	return hex.AppendEncode(nil, mac.Sum(nil)), nil
}

func (s *Server) serveVerifier(w http.ResponseWriter, r *http.Request) {
	var claims tokenClaims
	if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxRequestBytes)).Decode(&claims); err != nil {
		http.Error(w, "read the request: "+err.Error(), http.StatusBadRequest)
		return
	}
	if claims.Groups != NodeRole.group() && !authn.UserFrom(r.Context()).Administrator() {
		http.Error(w, "only members of "+authn.Masters+" may create master tokens: use the kubeconfig that `xebec kubeconfig` prints", http.StatusForbidden)
		return
	}
	verifier, err := claims.verifier(s.CertDir)
	if err != nil {
		s.writeError(w, r, err)
		return
	}
	w.Write(verifier)
}

// TokenAuthenticator is [authn.Bootstrap] for the tokens that are stored as verifiers, and no
// others.
func TokenAuthenticator(get SecretGetter, certDir string) authn.Authenticator {
	return func(r *http.Request) (*authn.User, error) {
		return authn.Bootstrap(func(ctx context.Context, name string) (*corev1.Secret, error) {
			s, err := get(ctx, name)
			// A token from a clock that was ahead would be valid for that much longer.
			if err != nil || s == nil || time.Until(s.CreationTimestamp.Time) > maxRequestAge {
				return nil, err
			}
			claims := tokenClaims{Token: authn.Bearer(r), Groups: string(s.Data["auth-extra-groups"]), Expiration: string(s.Data["expiration"])}
			verifier, err := claims.verifier(certDir)
			if err != nil || !hmac.Equal(verifier, s.Data[verifierField]) {
				return nil, err
			}
			_, secret, _ := strings.Cut(claims.Token, ".")
			s = s.DeepCopy()
			s.Data[plainField] = []byte(secret) // Bootstrap checks the other fields.
			return s, nil
		})(r)
	}
}

// checkMasterToken requires a master token with a verifier. The user's group is no proof: a plain
// bootstrap token, a certificate or an impersonation can claim it too.
func (s *Server) checkMasterToken(r *http.Request, get SecretGetter) error {
	user, err := TokenAuthenticator(get, s.CertDir)(r)
	if err != nil && !errors.Is(err, authn.ErrInvalid) {
		return err
	}
	if user == nil || roleOf(user.Groups) != MasterRole {
		return rejectf(http.StatusForbidden, "master tokens of older releases, and those made by hand, are no longer valid: "+
			"get a new one with `xebec token create --master` on a master")
	}
	return nil
}
