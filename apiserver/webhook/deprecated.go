package webhook

import (
	"time"

	"github.com/xebec-io/xebec/apiserver/authn"
)

// Rights is the former name of Authorizer.
//
// Deprecated: Use [Authorizer].
type Rights = Authorizer

// Rights is the former name of Authorizer.
//
// Deprecated: Use [Reviewer.Authorizer].
func (r *Reviewer) Rights(version string, allowed, denied time.Duration) (*Authorizer, error) {
	return r.Authorizer(version, allowed, denied)
}

// Users is the former name of Authenticator.
//
// Deprecated: Use [Reviewer.Authenticator].
func (r *Reviewer) Users(version string, lifetime time.Duration) (authn.Authenticator, error) {
	return r.Authenticator(version, lifetime)
}
