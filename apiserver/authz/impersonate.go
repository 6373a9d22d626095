package authz

import (
	"errors"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"

	authenticationv1 "k8s.io/api/authentication/v1"

	"github.com/xebec-io/xebec/apiserver/authn"
)

// Impersonation parses the Impersonate-* headers. It returns the impersonated user and the
// permissions that the impersonation requires; the caller must set their User. as is nil if there
// are no such headers.
func Impersonation(h http.Header) (as *authn.User, needs []Attributes, err error) {
	if !impersonates(h) {
		return nil, nil, nil
	}
	as = &authn.User{
		Name: h.Get(authenticationv1.ImpersonateUserHeader), UID: h.Get(authenticationv1.ImpersonateUIDHeader),
		Groups: slices.Clone(h[authenticationv1.ImpersonateGroupHeader]), Extra: map[string][]string{},
	}
	need := func(a Attributes) {
		a.Verb = "impersonate"
		needs = append(needs, a)
	}
	namespace, account, isAccount := serviceAccount(as.Name)
	if isAccount {
		need(Attributes{Resource: "serviceaccounts", Namespace: namespace, Name: account})
	} else if as.Name != "" {
		need(Attributes{Resource: "users", Name: as.Name})
	}
	for _, g := range as.Groups {
		need(Attributes{Resource: "groups", Name: g})
	}
	for _, header := range slices.Sorted(maps.Keys(h)) {
		key, ok := strings.CutPrefix(header, authenticationv1.ImpersonateUserExtraHeaderPrefix)
		if !ok {
			continue
		}
		key = strings.ToLower(key)
		if plain, err := url.PathUnescape(key); err == nil {
			key = plain
		}
		as.Extra[key] = append(as.Extra[key], h[header]...)
		for _, value := range h[header] {
			need(Attributes{Group: authenticationv1.GroupName, Resource: "userextras", Subresource: key, Name: value})
		}
	}
	if as.UID != "" {
		need(Attributes{Group: authenticationv1.GroupName, Resource: "uids", Name: as.UID})
	}
	switch {
	case as.Name == "":
		return nil, nil, errors.New("groups, extra values or a UID are requested without impersonating a user")
	case isAccount && len(as.Groups) == 0:
		as.Groups = []string{authn.ServiceAccounts, authn.ServiceAccounts + ":" + namespace}
	}
	switch {
	case as.Name == authn.Anonymous.Name:
		if !as.In(authn.Unauthenticated) {
			as.Groups = append(as.Groups, authn.Unauthenticated)
		}
	case !as.In(authn.Authenticated) && !as.In(authn.Unauthenticated):
		as.Groups = append(as.Groups, authn.Authenticated)
	}
	return as, needs, nil
}

const headerPrefix = "Impersonate-"

func impersonates(h http.Header) bool {
	for name := range h {
		if strings.HasPrefix(name, headerPrefix) {
			return true
		}
	}
	return false
}

// serviceAccount splits the user name of a service account into namespace and name.
func serviceAccount(user string) (namespace, name string, ok bool) {
	rest, ok := strings.CutPrefix(user, "system:serviceaccount:")
	if !ok {
		return "", "", false
	}
	namespace, name, ok = strings.Cut(rest, ":")
	return namespace, name, ok && namespace != "" && name != "" && !strings.Contains(name, ":")
}

// StripImpersonationHeaders removes the headers that Impersonation reads. Call it once the
// impersonation is authorized.
func StripImpersonationHeaders(h http.Header) {
	for name := range h {
		if strings.HasPrefix(name, headerPrefix) {
			h.Del(name)
		}
	}
}
