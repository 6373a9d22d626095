package authn

import (
	"context"
	"crypto/subtle"
	"errors"
	"net/http"
	"regexp"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
)

// Bootstrappers is the group of all users with a bootstrap token.
const Bootstrappers = "system:bootstrappers"

var (
	bootstrapToken = regexp.MustCompile(`^([a-z0-9]{6})\.([a-z0-9]{16})$`)
	bootstrapGroup = regexp.MustCompile(`^system:bootstrappers:[a-z0-9:-]{0,255}[a-z0-9]$`)
)

// Bootstrap authenticates bootstrap tokens, with which machines join a cluster before they have
// certificates. Each token is a Secret in kube-system; get returns it by name, or nil.
func Bootstrap(get func(ctx context.Context, name string) (*corev1.Secret, error)) Authenticator {
	return func(r *http.Request) (*User, error) {
		parts := bootstrapToken.FindStringSubmatch(Bearer(r))
		if parts == nil {
			return nil, nil
		}
		s, err := get(r.Context(), "bootstrap-token-"+parts[1])
		if err != nil {
			return nil, err
		}
		if !validBootstrapToken(s, parts[1], parts[2], time.Now()) {
			return nil, errors.Join(ErrInvalid, errors.New("no such bootstrap token"))
		}
		u := &User{Name: "system:bootstrap:" + parts[1], Groups: []string{Bootstrappers, Authenticated}}
		for group := range strings.SplitSeq(string(s.Data["auth-extra-groups"]), ",") {
			if group = strings.TrimSpace(group); bootstrapGroup.MatchString(group) {
				u.Groups = append(u.Groups, group)
			}
		}
		return u, nil
	}
}

// validBootstrapToken reports whether a Secret matches the token and currently allows
// authentication.
func validBootstrapToken(s *corev1.Secret, id, secret string, now time.Time) bool {
	if s == nil || s.DeletionTimestamp != nil || s.Type != corev1.SecretTypeBootstrapToken || string(s.Data["token-id"]) != id {
		return false
	}
	if subtle.ConstantTimeCompare(s.Data["token-secret"], []byte(secret)) != 1 || string(s.Data["usage-bootstrap-authentication"]) != "true" {
		return false
	}
	if text := string(s.Data["expiration"]); text != "" {
		expires, err := time.Parse(time.RFC3339, text)
		return err == nil && now.Before(expires)
	}
	return true
}
