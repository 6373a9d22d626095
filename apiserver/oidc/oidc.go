// Package oidc authenticates OpenID Connect ID tokens, which are JSON Web Tokens signed by a
// provider.
//
// Trusted issuers, claim mappings and validation rules are configured as in Kubernetes: with flags,
// or with an AuthenticationConfiguration file, which also supports CEL expressions. Kubernetes'
// published library validates and evaluates the file's rules. A provider's keys are found through
// OIDC discovery. Distributed claims are not resolved.
package oidc

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/golang-jwt/jwt/v5"
	"github.com/google/cel-go/common/types"
	"github.com/google/cel-go/common/types/ref"
	"github.com/google/cel-go/common/types/traits"
	"k8s.io/apiserver/pkg/apis/apiserver"
	"k8s.io/apiserver/pkg/apis/apiserver/validation"
	"k8s.io/apiserver/pkg/authentication/cel"
	apiservercel "k8s.io/apiserver/pkg/cel"

	"github.com/xebec-io/xebec/apiserver/authn"
)

// algorithms lists the supported signing algorithms, all of which are considered safe.
var algorithms = []string{"RS256", "RS384", "RS512", "ES256", "ES384", "ES512", "PS256", "PS384", "PS512"}

// provider is one issuer of tokens.
type provider struct {
	apiserver.JWTAuthenticator
	rules      cel.CELMapper
	keys       *keys
	algorithms []string
	now        func() time.Time
}

// New returns an authenticator for the providers' ID tokens. own lists this API server's own issuer
// URLs, which no provider may use. now may be nil.
func New(c Config, own []string, now func() time.Time) (authn.Authenticator, error) {
	if now == nil {
		now = time.Now
	}
	accepted := c.SigningAlgorithms
	if accepted == nil {
		accepted = algorithms
	}
	for _, a := range accepted {
		if !slices.Contains(algorithms, a) {
			return nil, fmt.Errorf("oidc: unsupported signing alg: %q", a)
		}
	}
	providers := map[string]*provider{}
	compiler := cel.NewDefaultCompiler()
	for _, p := range c.Providers {
		rules, errs := validation.CompileAndValidateJWTAuthenticator(compiler, p, own)
		if len(errs) > 0 {
			return nil, fmt.Errorf("oidc: issuer %q: %w", p.Issuer.URL, errs.ToAggregate())
		}
		if p.Issuer.EgressSelectorType != "" {
			return nil, fmt.Errorf("oidc: issuer %q: egressSelectorType is not supported: remove it", p.Issuer.URL)
		}
		trust := &tls.Config{MinVersion: tls.VersionTLS12}
		if bundle := p.Issuer.CertificateAuthority; bundle != "" {
			trust.RootCAs = x509.NewCertPool()
			trust.RootCAs.AppendCertsFromPEM([]byte(bundle)) // validation has already parsed it
		}
		client := &http.Client{Transport: &http.Transport{Proxy: proxyOnlyHTTPS, TLSClientConfig: trust, TLSHandshakeTimeout: fetchTimeout, IdleConnTimeout: time.Minute, ForceAttemptHTTP2: true}}
		providers[p.Issuer.URL] = &provider{p, rules, newKeys(p.Issuer.URL, p.Issuer.DiscoveryURL, client, now), accepted, now}
	}
	return func(r *http.Request) (*authn.User, error) {
		raw := authn.Bearer(r)
		if raw == "" || len(providers) == 0 {
			return nil, nil
		}
		claims := jwt.MapClaims{}
		if _, _, err := jwt.NewParser().ParseUnverified(raw, claims); err != nil {
			return nil, nil // another kind of token
		}
		issuer, _ := claims["iss"].(string)
		p := providers[issuer]
		if p == nil {
			return nil, nil
		}
		user, err := p.user(r.Context(), raw)
		if err != nil {
			return nil, errors.Join(authn.ErrInvalid, fmt.Errorf("oidc: %w", err))
		}
		return user, nil
	}, nil
}

// proxyOnlyHTTPS rejects a jwks_uri or a redirect without TLS, which would let anyone on the path
// supply keys. The transport calls it for every request.
func proxyOnlyHTTPS(r *http.Request) (*url.URL, error) {
	if r.URL.Scheme != "https" {
		return nil, errors.New("keys are only fetched over TLS: configure the provider to use https URLs")
	}
	return http.ProxyFromEnvironment(r)
}

// user verifies a token and maps its claims to a user.
func (p *provider) user(ctx context.Context, raw string) (*authn.User, error) {
	claims := jwt.MapClaims{}
	parser := jwt.NewParser(jwt.WithValidMethods(p.algorithms), jwt.WithoutClaimsValidation())
	_, err := parser.ParseWithClaims(raw, claims, func(t *jwt.Token) (any, error) {
		if _, ok := t.Header["crit"]; ok { // RFC 7515, 4.1.11
			return nil, errors.New("critical header extensions are not supported")
		}
		id, _ := t.Header["kid"].(string)
		return p.keys.get(ctx, id)
	})
	if err != nil {
		return nil, fmt.Errorf("verify token: %w", err)
	}
	if err := p.current(claims); err != nil {
		return nil, fmt.Errorf("verify token: %w", err)
	}
	u := &authn.User{}
	seen := &mapper{types.DefaultTypeAdapter.NativeToValue(map[string]any(claims)).(traits.Mapper)}
	if u.Name, err = p.name(ctx, claims, seen); err != nil {
		return nil, err
	}
	if u.Groups, err = p.groups(ctx, claims, seen); err != nil {
		return nil, err
	}
	if u.UID, err = p.uid(ctx, claims, seen); err != nil {
		return nil, err
	}
	if u.Extra, err = p.extra(ctx, claims, seen); err != nil {
		return nil, err
	}
	if err := p.check(ctx, claims, seen, u); err != nil {
		return nil, err
	}
	u.Groups = append(u.Groups, authn.Authenticated)
	return u, nil
}

// skew is how far the provider's clock may be ahead of ours.
const skew = 5 * time.Minute

func (p *provider) current(claims jwt.MapClaims) error {
	audiences, err := claims.GetAudience()
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(audiences, func(a string) bool { return slices.Contains(p.Issuer.Audiences, a) }) {
		return fmt.Errorf("expected audience in %q got %q", p.Issuer.Audiences, audiences)
	}
	expires, err := claims.GetExpirationTime()
	if err != nil {
		return err
	}
	if expires == nil || !p.now().Before(expires.Time) {
		return errors.New("token is expired")
	}
	begins, err := claims.GetNotBefore()
	if err == nil && begins != nil && p.now().Add(skew).Before(begins.Time) {
		err = errors.New("token is not valid yet")
	}
	return err
}

func (p *provider) name(ctx context.Context, claims jwt.MapClaims, seen traits.Mapper) (string, error) {
	if p.rules.Username != nil {
		result, err := p.rules.Username.EvalClaimMapping(ctx, seen)
		if err != nil {
			return "", fmt.Errorf("error evaluating username claim expression: %w", err)
		}
		name, ok := result.EvalResult.Value().(string)
		if !ok || name == "" {
			return "", errors.New("username claim expression must return a string that is not empty")
		}
		return name, nil
	}
	m := p.ClaimMappings.Username
	name, err := text(claims, m.Claim)
	if err != nil {
		return "", fmt.Errorf("parse username claims %q: %w", m.Claim, err)
	}
	if name == "" { // all such users would share one identity
		return "", fmt.Errorf("the username claim %q is empty", m.Claim)
	}
	if verified, ok := claims["email_verified"]; ok && m.Claim == "email" && verified != true {
		return "", errors.New("email not verified")
	}
	return prefixed(m.Prefix, name), nil
}

func (p *provider) groups(ctx context.Context, claims jwt.MapClaims, seen traits.Mapper) ([]string, error) {
	if p.rules.Groups != nil {
		result, err := p.rules.Groups.EvalClaimMapping(ctx, seen)
		if err != nil {
			return nil, fmt.Errorf("error evaluating group claim expression: %w", err)
		}
		return texts(result.EvalResult)
	}
	m := p.ClaimMappings.Groups
	value := claims[m.Claim]
	if m.Claim == "" || value == nil {
		return nil, nil
	}
	list, isList := value.([]any)
	if !isList {
		list = []any{value} // a single group may be a plain string
	}
	var groups []string
	for _, g := range list {
		name, ok := g.(string)
		if !ok {
			return nil, fmt.Errorf("parse groups claim %q: it must be a string or a list of strings", m.Claim)
		}
		groups = append(groups, prefixed(m.Prefix, name))
	}
	return groups, nil
}

func (p *provider) uid(ctx context.Context, claims jwt.MapClaims, seen traits.Mapper) (string, error) {
	if claim := p.ClaimMappings.UID.Claim; claim != "" {
		uid, err := text(claims, claim)
		if err != nil {
			return "", fmt.Errorf("parse uid claim %q: %w", claim, err)
		}
		return uid, nil
	}
	if p.rules.UID == nil {
		return "", nil
	}
	result, err := p.rules.UID.EvalClaimMapping(ctx, seen)
	if err != nil {
		return "", fmt.Errorf("error evaluating uid claim expression: %w", err)
	}
	uid, ok := result.EvalResult.Value().(string)
	if !ok {
		return "", errors.New("uid claim expression must return a string")
	}
	return uid, nil
}

func (p *provider) extra(ctx context.Context, claims jwt.MapClaims, seen traits.Mapper) (map[string][]string, error) {
	extra := map[string][]string{}
	if id, ok := claims["jti"].(string); ok && id != "" {
		extra["authentication.kubernetes.io/credential-id"] = []string{"JTI=" + id}
	}
	if p.rules.Extra == nil {
		return extra, nil
	}
	results, err := p.rules.Extra.EvalClaimMappings(ctx, seen)
	if err != nil {
		return nil, fmt.Errorf("error evaluating extra claim expression: %w", err)
	}
	for _, r := range results {
		of, ok := r.ExpressionAccessor.(*cel.ExtraMappingExpression)
		if !ok {
			return nil, fmt.Errorf("error evaluating extra claim expression: it is a %T", r.ExpressionAccessor)
		}
		values, err := texts(r.EvalResult)
		if err != nil {
			return nil, fmt.Errorf("error evaluating extra claim expression: %s: %w", of.Expression, err)
		}
		if len(values) > 0 {
			extra[of.Key] = values
		}
	}
	return extra, nil
}

// check evaluates the claim validation rules and the user validation rules.
func (p *provider) check(ctx context.Context, claims jwt.MapClaims, seen traits.Mapper, u *authn.User) error {
	for _, r := range p.ClaimValidationRules {
		if r.Claim == "" {
			continue
		}
		value, err := text(claims, r.Claim)
		if err != nil {
			return fmt.Errorf("required claim %s: %w", r.Claim, err)
		}
		if value != r.RequiredValue {
			return fmt.Errorf("required claim %s value does not match. Got = %s, want = %s", r.Claim, value, r.RequiredValue)
		}
	}
	var results []cel.EvaluationResult
	var err error
	if p.rules.ClaimValidationRules != nil {
		if results, err = p.rules.ClaimValidationRules.EvalClaimMappings(ctx, seen); err != nil {
			return fmt.Errorf("error evaluating claim validation expression: %w", err)
		}
	}
	if p.rules.UserValidationRules != nil {
		visible := map[string]any{"username": u.Name, "uid": u.UID, "groups": u.Groups, "extra": u.Extra}
		more, err := p.rules.UserValidationRules.EvalUser(ctx, &mapper{types.DefaultTypeAdapter.NativeToValue(visible).(traits.Mapper)})
		if err != nil {
			return fmt.Errorf("error evaluating user info validation rule: %w", err)
		}
		results = append(results, more...)
	}
	for _, r := range results {
		if r.EvalResult == types.True {
			continue
		}
		message := ""
		switch rule := r.ExpressionAccessor.(type) {
		case *cel.ClaimValidationCondition:
			message = rule.Message
		case *cel.UserValidationCondition:
			message = rule.Message
		}
		return fmt.Errorf("validation expression '%s' failed: %s", r.ExpressionAccessor.GetExpression(), message)
	}
	return nil
}

func prefixed(prefix *string, name string) string {
	if prefix == nil {
		return name
	}
	return *prefix + name
}

func text(claims jwt.MapClaims, name string) (string, error) {
	value, ok := claims[name]
	if !ok {
		return "", errors.New("claim not present")
	}
	s, ok := value.(string)
	if !ok {
		return "", errors.New("claim is not a string")
	}
	return s, nil
}

// texts converts the value of an expression that returns a string or a list of strings. It omits
// empty strings.
func texts(value ref.Val) (found []string, err error) {
	add := func(v ref.Val) error {
		s, ok := v.Value().(string)
		if !ok {
			return errors.New("expression must return a string or a list of strings")
		}
		if s != "" {
			found = append(found, s)
		}
		return nil
	}
	if value == types.NullValue {
		return nil, nil
	}
	list, ok := value.(traits.Lister)
	if !ok {
		return found, add(value)
	}
	for all := list.Iterator(); all.HasNext() == types.True; {
		if err := add(all.Next()); err != nil {
			return nil, err
		}
	}
	return found, nil
}

// mapper unescapes claim names that are not valid CEL identifiers: claims.example__dot__com is the
// claim "example.com".
type mapper struct{ traits.Mapper }

// Find implements traits.Mapper.
func (m *mapper) Find(key ref.Val) (ref.Val, bool) {
	if name, ok := key.(types.String); ok && strings.Contains(string(name), "__") {
		if plain, ok := apiservercel.Unescape(string(name)); ok {
			key = types.String(plain)
		}
	}
	value, ok := m.Mapper.Find(key)
	if inner, isMap := value.(traits.Mapper); isMap {
		return &mapper{inner}, ok
	}
	return value, ok
}
