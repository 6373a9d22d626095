package webhook

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	authenticationv1 "k8s.io/api/authentication/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/apiserver/authn"
)

// Authenticator returns a webhook token authenticator for a version of authentication.k8s.io: v1 or
// v1beta1. Results are cached for lifetime.
func (r *Reviewer) Authenticator(version string, lifetime time.Duration) (authn.Authenticator, error) {
	if version != "v1" && version != "v1beta1" {
		return nil, fmt.Errorf("unsupported version %q of token reviews: it is v1 or v1beta1", version)
	}
	// Both versions have the same fields.
	kind := metav1.TypeMeta{APIVersion: authenticationv1.GroupName + "/" + version, Kind: "TokenReview"}
	known := &ttlCache[[sha256.Size]byte, *authn.User]{}
	return func(request *http.Request) (*authn.User, error) {
		raw := authn.Bearer(request)
		if raw == "" {
			return nil, nil
		}
		audiences := authn.Audiences(request.Context())
		key := sha256.Sum256([]byte(strings.Join(append([]string{raw}, audiences...), "\x00")))
		if u, ok := known.get(key); ok {
			if u == nil {
				return nil, errUnknown
			}
			return u, nil
		}
		review := &authenticationv1.TokenReview{TypeMeta: kind, Spec: authenticationv1.TokenReviewSpec{Token: raw, Audiences: audiences}}
		var response authenticationv1.TokenReview
		if err := r.review(request.Context(), review, &response); err != nil {
			return nil, errors.Join(authn.ErrInvalid, fmt.Errorf("call the token webhook: %w", err))
		}
		if !response.Status.Authenticated {
			if response.Status.Error != "" { // not cached: the error may be transient
				return nil, errors.Join(authn.ErrInvalid, errors.New(response.Status.Error))
			}
			known.put(key, nil, lifetime)
			return nil, errUnknown
		}
		info := response.Status.User
		u := &authn.User{Name: info.Username, UID: info.UID, Groups: append(info.Groups, authn.Authenticated), Extra: map[string][]string{}, Audiences: response.Status.Audiences}
		for key, values := range info.Extra {
			u.Extra[key] = values
		}
		known.put(key, u, lifetime)
		return u, nil
	}, nil
}

var errUnknown = errors.Join(authn.ErrInvalid, errors.New("the token webhook rejected the token"))
