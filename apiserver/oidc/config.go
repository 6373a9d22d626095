package oidc

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/validation/field"
	"k8s.io/apiserver/pkg/apis/apiserver"
	"k8s.io/apiserver/pkg/apis/apiserver/install"
	"k8s.io/apiserver/pkg/apis/apiserver/validation"
	"k8s.io/apiserver/pkg/authentication/cel"

	"github.com/xebec-io/xebec/internal/configfile"
)

// Flags are kube-apiserver's --oidc-* flags, which describe one provider.
type Flags struct {
	IssuerURL, ClientID, CAFile string
	// A UsernamePrefix of "-" means none. If it is empty, the prefix is the issuer URL and "#", or
	// none for the email claim.
	UsernameClaim, UsernamePrefix string
	GroupsClaim, GroupsPrefix     string
	RequiredClaims                map[string]string
	SigningAlgorithms             []string
}

// Config lists the providers whose tokens are accepted. The zero value accepts none.
type Config struct {
	Providers         []apiserver.JWTAuthenticator
	SigningAlgorithms []string // nil: all supported algorithms
}

// Config converts the flags.
func (f Flags) Config() (Config, error) {
	if f.IssuerURL == "" && f.ClientID == "" {
		return Config{}, nil
	}
	if f.IssuerURL == "" || f.ClientID == "" {
		return Config{}, errors.New("oidc-issuer-url and oidc-client-id must be specified together when any oidc-* flags are set")
	}
	p := apiserver.JWTAuthenticator{Issuer: apiserver.Issuer{URL: f.IssuerURL, Audiences: []string{f.ClientID}}}
	if f.CAFile != "" {
		bundle, err := configfile.Read(f.CAFile)
		if err != nil {
			return Config{}, err
		}
		p.Issuer.CertificateAuthority = string(bundle)
	}
	prefix := f.UsernamePrefix
	switch {
	case prefix == "-", prefix == "" && f.UsernameClaim == "email":
		prefix = ""
	case prefix == "":
		prefix = f.IssuerURL + "#"
	}
	p.ClaimMappings.Username = apiserver.PrefixedClaimOrExpression{Claim: f.UsernameClaim, Prefix: &prefix}
	if f.GroupsClaim != "" {
		p.ClaimMappings.Groups = apiserver.PrefixedClaimOrExpression{Claim: f.GroupsClaim, Prefix: &f.GroupsPrefix}
	}
	for _, name := range slices.Sorted(maps.Keys(f.RequiredClaims)) {
		p.ClaimValidationRules = append(p.ClaimValidationRules, apiserver.ClaimValidationRule{Claim: name, RequiredValue: f.RequiredClaims[name]})
	}
	return Config{Providers: []apiserver.JWTAuthenticator{p}, SigningAlgorithms: f.SigningAlgorithms}, nil
}

// Read reads an AuthenticationConfiguration, the file of kube-apiserver's --authentication-config.
// As in Kubernetes, an unknown key is an error.
func Read(path string) (Config, error) {
	text, err := configfile.Read(path)
	if err != nil {
		return Config{}, err
	}
	scheme := runtime.NewScheme()
	install.Install(scheme)
	c, ignored, err := configfile.Decode(text, scheme, func(c *apiserver.AuthenticationConfiguration) field.ErrorList {
		if c.Anonymous != nil {
			return field.ErrorList{field.Forbidden(field.NewPath("anonymous"), "not supported: anonymous access is always on; use RBAC to limit the group system:unauthenticated")}
		}
		return validation.ValidateAuthenticationConfiguration(cel.NewDefaultCompiler(), c, nil)
	})
	if err := errors.Join(append(ignored, err)...); err != nil {
		return Config{}, fmt.Errorf("%s: %w", path, err)
	}
	return Config{Providers: c.JWT}, nil
}
