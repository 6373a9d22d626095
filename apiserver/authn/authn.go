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

	"github.com/xebec-io/xebec/internal/token"
)

// Groups that Kubernetes gives by itself.
const (
	Authenticated   = "system:authenticated"
	Unauthenticated = "system:unauthenticated"
	Masters         = "system:masters"
	Nodes           = "system:nodes"
	ServiceAccounts = "system:serviceaccounts"
)

// User is who a request comes from. It is read-only once made.
type User struct {
	Name   string
	UID    string
	Groups []string
	Extra  map[string][]string
	// Audiences are those that a token was meant for, of the ones that were asked for (WithAudiences). Other credentials have none.
	Audiences []string
}

// In reports whether the user belongs to a group.
func (u *User) In(group string) bool { return slices.Contains(u.Groups, group) }

// Node returns the node whose kubelet the user is. That takes both the name and the group.
func (u *User) Node() (name string, ok bool) {
	name, ok = strings.CutPrefix(u.Name, "system:node:")
	return name, ok && u.In(Nodes)
}

// Info is the user in Kubernetes' form.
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

// ErrInvalid is the answer to credentials that were given and are not valid: the request ends with 401, it does not go on as anonymous.
var ErrInvalid = errors.New("invalid credentials")

type audiencesKey struct{}

// WithAudiences returns a context in which tokens count that are meant for others than this API: somebody wants to know whose they are.
func WithAudiences(ctx context.Context, list []string) context.Context {
	return context.WithValue(ctx, audiencesKey{}, list)
}

// Audiences are those of WithAudiences. None stand for this API.
func Audiences(ctx context.Context) []string {
	list, _ := ctx.Value(audiencesKey{}).([]string)
	return list
}

// Authenticator returns the user of a request, nil if it has no credentials of the kind that it checks, or an error that wraps ErrInvalid.
type Authenticator func(*http.Request) (*User, error)

// First asks each authenticator in turn. What one of them refuses another may know: a token says nothing of who made it. Nobody's request is Anonymous's, if it has no credentials.
func First(list ...Authenticator) Authenticator {
	return func(r *http.Request) (*User, error) {
		var refused error
		for _, a := range list {
			u, err := a(r)
			if u != nil {
				return u, nil
			}
			refused = errors.Join(refused, err)
		}
		if refused != nil {
			return nil, refused
		}
		return Anonymous, nil
	}
}

// For has others judge tokens for an audience, unless the request asks about other ones. A user without audiences has that one.
func For(audience string, others Authenticator) Authenticator {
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

// WithUser returns a context whose requests come from u. Only code in this process can make one.
func WithUser(ctx context.Context, u *User) context.Context {
	return context.WithValue(ctx, contextKey{}, u)
}

// InProcess knows the users of WithUser.
func InProcess(r *http.Request) (*User, error) {
	u, _ := r.Context().Value(contextKey{}).(*User)
	return u, nil
}

// KubeletClient is who the API server is for kubelets. It shows that certificate to whatever address a node gives as its own, which may be an API server's:
// there it must not count.
const KubeletClient = "kube-apiserver-kubelet-client"

// Certificate knows the holders of verified client certificates: the common name is the user, the organizations are the groups.
func Certificate(r *http.Request) (*User, error) {
	if r.TLS == nil || len(r.TLS.VerifiedChains) == 0 {
		return nil, nil
	}
	expired := func(c *x509.Certificate) bool { return time.Now().After(c.NotAfter) }
	if !slices.ContainsFunc(r.TLS.VerifiedChains, func(chain []*x509.Certificate) bool { return !slices.ContainsFunc(chain, expired) }) {
		return nil, errors.Join(ErrInvalid, errors.New("the client certificate has expired since the connection was made"))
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

// ServiceAccount knows the holders of service account tokens. alive reports whether what the token is bound to still exists.
func ServiceAccount(issuer *token.Issuer, alive func(context.Context, token.Binding) bool) Authenticator {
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
		if !alive(r.Context(), b.Binding) {
			return nil, errors.Join(ErrInvalid, errors.New("what the token is bound to is gone"))
		}
		u := &User{
			Name:   token.Username(b.Namespace, b.ServiceAccount.Name),
			UID:    b.ServiceAccount.UID,
			Groups: []string{ServiceAccounts, ServiceAccounts + ":" + b.Namespace, Authenticated},
			Extra:  map[string][]string{extra + "credential-id": {"JTI=" + b.ID}},

			Audiences: b.Audiences,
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
