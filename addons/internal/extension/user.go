package extension

import (
	"context"
	"crypto/x509"
	"net/http"
	"net/url"
	"slices"
	"strings"

	authenticationv1 "k8s.io/api/authentication/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
)

// User is the authenticated sender of a request.
type User struct {
	authenticationv1.UserInfo
	Proxied bool // the API server passed the request on, after authorizing its path
	Peer    bool // it holds the add-on's CA; UserInfo is empty
}

type userKey struct{}

// UserFrom returns the user of a request that Serve has passed to its handler.
func UserFrom(ctx context.Context) *User {
	u, _ := ctx.Value(userKey{}).(*User)
	return u
}

func (s *Server) authenticated(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/healthz" || r.URL.Path == "/readyz" {
			if r.URL.Path == "/readyz" && s.Ready != nil {
				if err := s.Ready(); err != nil {
					http.Error(w, err.Error(), http.StatusServiceUnavailable)
				}
			}
			return
		}
		switch user, err := s.authenticate(r); {
		case err != nil:
			WriteError(w, err)
		case user == nil:
			WriteError(w, apierrors.NewUnauthorized("send a bearer token of the cluster, or go through the API server"))
		default:
			r.Header.Del("Authorization")
			next.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), userKey{}, user)))
		}
	})
}

func (s *Server) authenticate(r *http.Request) (*User, error) {
	if chain, t := r.TLS.PeerCertificates, s.trust.Load(); len(chain) > 0 {
		if verifies(chain, t.proxyCAs) && (len(t.proxyNames) == 0 || slices.Contains(t.proxyNames, chain[0].Subject.CommonName)) {
			return proxiedUser(r.Header), nil
		}
		if verifies(chain, t.roots) {
			return &User{Peer: true}, nil
		}
		s.requestSync() // A CA may have been replaced.
	}
	if s.Confined {
		return nil, apierrors.NewUnauthorized("this pod answers only the masters: go through the API server")
	}
	info, err := s.reviewer.Bearer(r)
	if info == nil {
		return nil, err
	}
	return &User{UserInfo: *info}, nil
}

func verifies(chain []*x509.Certificate, roots *x509.CertPool) bool {
	options := x509.VerifyOptions{Roots: roots, Intermediates: x509.NewCertPool(), KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}}
	for _, c := range chain[1:] {
		options.Intermediates.AddCert(c)
	}
	_, err := chain[0].Verify(options)
	return err == nil
}

// proxiedUser reads the headers that the API server's front proxy sets.
func proxiedUser(h http.Header) *User {
	u := &User{Proxied: true, UserInfo: authenticationv1.UserInfo{
		Username: h.Get("X-Remote-User"), UID: h.Get("X-Remote-Uid"), Groups: h.Values("X-Remote-Group"), Extra: map[string]authenticationv1.ExtraValue{},
	}}
	if u.Username == "" {
		return nil
	}
	for name, values := range h {
		if escaped, ok := strings.CutPrefix(strings.ToLower(name), "x-remote-extra-"); ok {
			if key, err := url.PathUnescape(escaped); err == nil {
				u.Extra[key] = values
			}
		}
	}
	return u
}
