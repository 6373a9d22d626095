// Package authn authenticates requests. The first [Authenticator] that recognizes a request's
// credentials determines the user.
//
// crypto/tls verifies a client certificate once, during the handshake. Each request only checks
// that the certificate has not expired since.
package authn

import (
	"context"
	"crypto/x509"
	"errors"
	"net/http"
	"slices"
	"strings"
	"time"

	authenticationv1 "k8s.io/api/authentication/v1"

	"github.com/xebec-io/xebec/internal/kube/token"
)

// Built-in groups of Kubernetes.
const (
	Authenticated   = "system:authenticated"
	Unauthenticated = "system:unauthenticated"
	Masters         = "system:masters"
	Nodes           = "system:nodes"
	ServiceAccounts = "system:serviceaccounts"
)

// User is the identity of a request's sender. It must not be modified after it is created.
type User struct {
	Name   string
	UID    string
	Groups []string
	Extra  map[string][]string
	// Audiences are those audiences of the token that were also requested with WithAudiences. Other
	// credentials have none.
	Audiences []string
	// Impersonated is set if the identity comes from the Impersonate-* headers.
	Impersonated bool
	// Revoked, if set, reports whether the credential has been revoked since it was checked. The
	// API server then ends the user's long-running requests. It should read from a cache.
	Revoked func(context.Context) bool `json:"-"`
}

// In reports whether the user belongs to a group.
func (u *User) In(group string) bool { return slices.Contains(u.Groups, group) }

// Administrator reports whether the user's own credential has the group system:masters. No role can
// grant that, not even one that allows impersonation.
func (u *User) Administrator() bool { return u.In(Masters) && !u.Impersonated }

// Node returns the node name if the user is a kubelet, which requires both the name prefix and the
// group.
func (u *User) Node() (name string, ok bool) {
	name, ok = strings.CutPrefix(u.Name, "system:node:")
	return name, ok && u.In(Nodes)
}

// Info converts the user to a UserInfo.
func (u *User) Info() authenticationv1.UserInfo {
	info := authenticationv1.UserInfo{Username: u.Name, UID: u.UID, Groups: u.Groups}
	for key, values := range u.Extra {
		if info.Extra == nil {
			info.Extra = map[string]authenticationv1.ExtraValue{}
		}
		info.Extra[key] = values
	}
	return info
}

// Anonymous is the user of a request without credentials.
var Anonymous = &User{Name: "system:anonymous", Groups: []string{Unauthenticated}}

// ErrInvalid means that credentials were presented but are not valid. The request fails with 401
// instead of continuing as anonymous.
var ErrInvalid = errors.New("invalid credentials")

type audiencesKey struct{}

// WithAudiences returns a context in which tokens are verified for the given audiences instead of
// this API server's, as a TokenReview requires.
func WithAudiences(ctx context.Context, list []string) context.Context {
	return context.WithValue(ctx, audiencesKey{}, list)
}

// Audiences returns the audiences set by WithAudiences. An empty list means this API server's.
func Audiences(ctx context.Context) []string {
	list, _ := ctx.Value(audiencesKey{}).([]string)
	return list
}

// Authenticator returns the user of a request. It returns nil if the request has no credentials of
// the type that it checks, and an error that wraps ErrInvalid if they are not valid.
type Authenticator func(*http.Request) (*User, error)

// Union tries each authenticator in turn. It continues after an error, because a token that one
// authenticator rejects may belong to another. A request without credentials is Anonymous.
func Union(list ...Authenticator) Authenticator {
	return func(r *http.Request) (*User, error) {
		var errs error
		for _, a := range list {
			u, err := a(r)
			if u != nil {
				return u, nil
			}
			errs = errors.Join(errs, err)
		}
		if errs != nil {
			return nil, errs
		}
		return Anonymous, nil
	}
}

// ForAudience wraps an authenticator so that tokens must be valid for audience, unless the context
// requests other audiences. A user without audiences is assumed to have the given one.
func ForAudience(audience string, others Authenticator) Authenticator {
	orOwn := func(list []string) []string {
		if len(list) == 0 {
			return []string{audience}
		}
		return slices.Clone(list)
	}
	return func(r *http.Request) (*User, error) {
		wanted := orOwn(Audiences(r.Context()))
		u, err := others(r.WithContext(WithAudiences(r.Context(), wanted)))
		if u == nil {
			return nil, err
		}
		fitting := *u
		fitting.Audiences = slices.DeleteFunc(orOwn(u.Audiences), func(a string) bool { return !slices.Contains(wanted, a) })
		if len(fitting.Audiences) == 0 {
			return nil, errors.Join(ErrInvalid, errors.New("the token is for another audience"))
		}
		return &fitting, nil
	}
}

type contextKey struct{}

// WithUser returns a context that carries the authenticated user. Only code in this process can
// create one.
func WithUser(ctx context.Context, u *User) context.Context {
	return context.WithValue(ctx, contextKey{}, u)
}

// UserFrom returns the user that WithUser stored in a context, or nil. Behind the authentication
// filter it is the authenticated user of any request.
func UserFrom(ctx context.Context) *User {
	u, _ := ctx.Value(contextKey{}).(*User)
	return u
}

// InProcess is the Authenticator for in-process clients, which set their user with WithUser.
func InProcess(r *http.Request) (*User, error) { return UserFrom(r.Context()), nil }

// KubeletClient is the common name that the API server presents to kubelets. It presents that
// certificate to whatever address a node reports, which could be an API server's, so API servers
// must not accept it.
const KubeletClient = "kube-apiserver-kubelet-client"

// Certificate authenticates verified X.509 client certificates. The common name is the user, and
// the organizations are the groups.
func Certificate(r *http.Request) (*User, error) {
	if r.TLS == nil || len(r.TLS.VerifiedChains) == 0 {
		return nil, nil
	}
	expired := func(c *x509.Certificate) bool { return time.Now().After(c.NotAfter) }
	if !slices.ContainsFunc(r.TLS.VerifiedChains, func(chain []*x509.Certificate) bool { return !slices.ContainsFunc(chain, expired) }) {
		return nil, errors.Join(ErrInvalid, errors.New("the client certificate has expired since the TLS handshake"))
	}
	subject := r.TLS.VerifiedChains[0][0].Subject
	if subject.CommonName == "" {
		return nil, errors.Join(ErrInvalid, errors.New("the client certificate has no common name"))
	}
	if subject.CommonName == KubeletClient {
		return nil, errors.Join(ErrInvalid, errors.New("this certificate is for kubelets only"))
	}
	return &User{Name: subject.CommonName, Groups: append(slices.Clone(subject.Organization), Authenticated)}, nil
}

// ServiceAccount authenticates service account tokens. alive reports whether the objects that a
// token is bound to still exist.
func ServiceAccount(issuer *token.Issuer, alive func(context.Context, token.Binding) bool) Authenticator {
	return RevocableServiceAccount(issuer, func(ctx context.Context, t token.Verified) bool { return alive(ctx, t.Binding) })
}

// RevocableServiceAccount is ServiceAccount with a check that sees all claims of a token.
func RevocableServiceAccount(issuer *token.Issuer, alive func(context.Context, token.Verified) bool) Authenticator {
	const extra = "authentication.kubernetes.io/"
	return func(r *http.Request) (*User, error) {
		raw := Bearer(r)
		if raw == "" {
			return nil, nil
		}
		b, err := issuer.Verify(raw, time.Now(), Audiences(r.Context())...)
		if err != nil {
			return nil, errors.Join(ErrInvalid, err)
		}
		if !alive(r.Context(), b) {
			return nil, errors.Join(ErrInvalid, errors.New("the object that the token is bound to no longer exists"))
		}
		u := &User{
			Name:   token.Username(b.Namespace, b.ServiceAccount.Name),
			UID:    b.ServiceAccount.UID,
			Groups: []string{ServiceAccounts, ServiceAccounts + ":" + b.Namespace, Authenticated},
			Extra:  map[string][]string{extra + "credential-id": {"JTI=" + b.ID}},

			Audiences: b.Audiences,
			Revoked:   func(ctx context.Context) bool { return !alive(ctx, b) },
		}
		if b.Pod != nil {
			u.Extra[extra+"pod-name"], u.Extra[extra+"pod-uid"] = []string{b.Pod.Name}, []string{b.Pod.UID}
		}
		if b.Node != nil {
			u.Extra[extra+"node-name"] = []string{b.Node.Name}
			if b.Node.UID != "" {
				u.Extra[extra+"node-uid"] = []string{b.Node.UID}
			}
		}
		return u, nil
	}
}
