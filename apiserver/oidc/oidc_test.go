package oidc

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"math/big"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"github.com/xebec-io/xebec/apiserver/authn"
)

var noon = time.Date(2026, 1, 1, 12, 0, 0, 0, time.UTC)

// issuer is an OpenID Connect provider that runs until the test ends.
type issuer struct {
	*testing.T
	url, authority string
	rsa            *rsa.PrivateKey
	ec             *ecdsa.PrivateKey
	keyID          atomic.Value // of the RSA key
	asked          atomic.Int32
	movedTo        atomic.Value // a URL to which requests for the keys are redirected
}

func startIssuer(t *testing.T) *issuer {
	i := &issuer{T: t}
	i.keyID.Store("a")
	var err error
	if i.rsa, err = rsa.GenerateKey(rand.Reader, 2048); err != nil {
		t.Fatal(err)
	}
	if i.ec, err = ecdsa.GenerateKey(elliptic.P256(), rand.Reader); err != nil {
		t.Fatal(err)
	}
	encode := func(n *big.Int, size int) string { // with leading zeros: RFC 7518, 6.2.1.2
		return base64.RawURLEncoding.EncodeToString(n.FillBytes(make([]byte, size)))
	}
	mux := http.NewServeMux()
	mux.HandleFunc("/.well-known/openid-configuration", func(w http.ResponseWriter, _ *http.Request) {
		json.NewEncoder(w).Encode(map[string]string{"issuer": i.url, "jwks_uri": i.url + "/keys"})
	})
	mux.HandleFunc("/keys", func(w http.ResponseWriter, r *http.Request) {
		i.asked.Add(1)
		if url, ok := i.movedTo.Load().(string); ok {
			http.Redirect(w, r, url, http.StatusFound)
			return
		}
		json.NewEncoder(w).Encode(map[string]any{"keys": []map[string]string{
			{"kty": "RSA", "use": "sig", "kid": i.keyID.Load().(string), "n": encode(i.rsa.N, i.rsa.Size()), "e": "AQAB"},
			{"kty": "EC", "crv": "P-256", "kid": "ec", "x": encode(i.ec.X, 32), "y": encode(i.ec.Y, 32)},
			{"kty": "oct", "kid": "secret", "k": "c2VjcmV0"},
		}})
	})
	server := httptest.NewTLSServer(mux)
	t.Cleanup(server.Close)
	i.url = server.URL
	i.authority = string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}))
	return i
}

// token signs claims; those that every token needs are added.
func (i *issuer) token(method jwt.SigningMethod, id string, claims jwt.MapClaims) string {
	i.Helper()
	all := jwt.MapClaims{"iss": i.url, "aud": "cluster", "sub": "anna", "exp": noon.Add(time.Hour).Unix()}
	for name, value := range claims {
		all[name] = value
	}
	t := jwt.NewWithClaims(method, all)
	t.Header["kid"] = id
	var key any = i.rsa
	switch method {
	case jwt.SigningMethodES256:
		key = i.ec
	case jwt.SigningMethodHS256:
		key = []byte("secret")
	}
	raw, err := t.SignedString(key)
	if err != nil {
		i.Fatal(err)
	}
	return raw
}

func request(token string) *http.Request {
	r := httptest.NewRequest("GET", "/", nil)
	r.Header.Set("Authorization", "Bearer "+token)
	return r
}

func TestFlags(t *testing.T) {
	i := startIssuer(t)
	ca := filepath.Join(t.TempDir(), "ca.crt")
	if err := os.WriteFile(ca, []byte(i.authority), 0o600); err != nil {
		t.Fatal(err)
	}
	c, err := Flags{
		IssuerURL: i.url, ClientID: "cluster", CAFile: ca, UsernameClaim: "sub", GroupsClaim: "teams", GroupsPrefix: "oidc:", RequiredClaims: map[string]string{"hd": "example.com"},
		SigningAlgorithms: []string{"RS256", "ES256"},
	}.Config()
	if err != nil {
		t.Fatal(err)
	}
	now := noon
	authenticate, err := New(c, nil, func() time.Time { return now })
	if err != nil {
		t.Fatal(err)
	}
	of := jwt.MapClaims{"hd": "example.com", "teams": []string{"dev", "ops"}}
	with := func(name string, value any) jwt.MapClaims {
		return jwt.MapClaims{"hd": "example.com", name: value}
	}
	withHeader := func(header string) string {
		_, rest, _ := strings.Cut(i.token(jwt.SigningMethodRS256, "a", of), ".")
		return base64.RawURLEncoding.EncodeToString([]byte(header)) + "." + rest
	}
	for _, tc := range []struct {
		name, token string
		want        string // what the refusal says; empty: it is accepted
	}{
		{"good", i.token(jwt.SigningMethodRS256, "a", of), ""},
		{"good, by the other key", i.token(jwt.SigningMethodES256, "ec", of), ""},
		{"for others", i.token(jwt.SigningMethodRS256, "a", with("aud", "shop")), "expected audience"},
		{"old", i.token(jwt.SigningMethodRS256, "a", with("exp", noon.Add(-time.Second).Unix())), "expired"},
		{"too early", i.token(jwt.SigningMethodRS256, "a", with("nbf", noon.Add(time.Hour).Unix())), "not valid yet"},
		{"endless", i.token(jwt.SigningMethodRS256, "a", with("exp", nil)), "exp is invalid"},
		{"without a claim that is required", i.token(jwt.SigningMethodRS256, "a", nil), "required claim hd"},
		{"signed in a way that is not accepted", i.token(jwt.SigningMethodRS512, "a", of), "signing method RS512 is invalid"},
		{"signed with a secret that is public", i.token(jwt.SigningMethodHS256, "secret", of), "signing method HS256 is invalid"},
		{"signed by a key of another kind", i.token(jwt.SigningMethodES256, "a", of), "key is of invalid type"},
		{"with an empty name", i.token(jwt.SigningMethodRS256, "a", with("sub", "")), "is empty"},
		{"unsigned", withHeader(`{"alg":"none"}`), "signing method none is invalid"},
		{"with another header", withHeader(`{"kid":"a","alg":"RS256"}`), "signature is invalid"},
		{"with a critical extension", withHeader(`{"alg":"RS256","kid":"a","crit":["x"],"x":1}`), "critical"},
		{"changed", strings.Replace(i.token(jwt.SigningMethodRS256, "a", of), ".", ".e30", 1), ""},
	} {
		u, err := authenticate(request(tc.token))
		switch {
		case tc.name == "changed": // its issuer cannot be read any more, so it is somebody else's
			if u != nil {
				t.Errorf("%s: %v", tc.name, u)
			}
		case tc.want != "":
			if !errors.Is(err, authn.ErrInvalid) || !strings.Contains(err.Error(), tc.want) {
				t.Errorf("%s: %v, %v; want %s", tc.name, u, err, tc.want)
			}
		case err != nil || u.Name != i.url+"#anna" || !slices.Equal(u.Groups, []string{"oidc:dev", "oidc:ops", authn.Authenticated}):
			t.Errorf("%s: %v, %v", tc.name, u, err)
		}
	}
	if u, err := authenticate(request(i.token(jwt.SigningMethodRS256, "a", with("teams", nil)))); err != nil || len(u.Groups) != 1 {
		t.Errorf("with null for its groups: %v, %v", u, err)
	}
	if n := i.asked.Load(); n != 1 {
		t.Errorf("the provider was asked for its keys %d times", n)
	}

	// New keys are discovered, but tokens with unknown keys cannot make the server fetch keys
	// continuously.
	i.keyID.Store("b")
	fresh := i.token(jwt.SigningMethodRS256, "b", of)
	if _, err := authenticate(request(fresh)); err == nil || i.asked.Load() != 1 {
		t.Errorf("a new key at once: %v", err)
	}
	now = now.Add(minFetchInterval)
	if _, err := authenticate(request(fresh)); err != nil || i.asked.Load() != 2 {
		t.Errorf("a new key after a pause: %v", err)
	}

	i.keyID.Store("c")
	now = now.Add(refreshInterval)
	if _, err := authenticate(request(fresh)); err == nil {
		t.Error("a key that the provider has withdrawn is still accepted")
	}

	// Keys are not fetched without TLS, and the known ones outlast a failed fetch.
	plain := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { t.Error("keys were fetched without TLS") }))
	defer plain.Close()
	i.movedTo.Store(plain.URL)
	now = now.Add(refreshInterval)
	for range 2 {
		if _, err := authenticate(request(i.token(jwt.SigningMethodRS256, "c", of))); err != nil || i.asked.Load() != 4 {
			t.Errorf("while the provider fails: %v after %d fetches", err, i.asked.Load())
		}
	}

	// Other tokens are left to other authenticators.
	for _, other := range []string{"x", "a.b.c"} {
		if u, err := authenticate(request(other)); u != nil || err != nil {
			t.Errorf("token %s: %v, %v", other, u, err)
		}
	}
}

func TestConfiguration(t *testing.T) {
	i := startIssuer(t)
	file := filepath.Join(t.TempDir(), "authentication.yaml")
	write := func(more string) {
		text := fmt.Sprintf(`apiVersion: apiserver.config.k8s.io/v1
kind: AuthenticationConfiguration
jwt:
- issuer:
    url: %s
    audiences: [cluster, other]
    audienceMatchPolicy: MatchAny
    certificateAuthority: |
      %s
  claimMappings:
    username: {expression: "claims.email.split('@')[0]"}
    groups: {expression: "dyn(claims.roles).map(r, 'role:' + r)"}
    uid: {claim: sub}
    extra: [{key: example.com/city, valueExpression: claims.address.city}]
  claimValidationRules:
  - {expression: "claims.email_verified == true", message: verify your address}
  userValidationRules:
  - {expression: "!user.username.startsWith('system:')", message: reserved}
%s`, i.url, strings.ReplaceAll(strings.TrimSpace(i.authority), "\n", "\n      "), more)
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("")
	c, err := Read(file)
	if err != nil {
		t.Fatal(err)
	}
	authenticate, err := New(c, []string{"https://own"}, func() time.Time { return noon })
	if err != nil {
		t.Fatal(err)
	}
	claims := jwt.MapClaims{"email": "anna@example.com", "email_verified": true, "roles": []string{"dev"}, "address": map[string]string{"city": "Bern"}, "jti": "7"}
	u, err := authenticate(request(i.token(jwt.SigningMethodRS256, "a", claims)))
	if err != nil {
		t.Fatal(err)
	}
	if u.Name != "anna" || u.UID != "anna" || u.Groups[0] != "role:dev" || !slices.Equal(u.Extra["example.com/city"], []string{"Bern"}) || u.Extra["authentication.kubernetes.io/credential-id"][0] != "JTI=7" {
		t.Errorf("the user is %+v", u)
	}
	claims["email"] = "system:admin@example.com"
	if _, err := authenticate(request(i.token(jwt.SigningMethodRS256, "a", claims))); err == nil || !strings.Contains(err.Error(), "reserved") {
		t.Errorf("a reserved name: %v", err)
	}
	claims["email"], claims["email_verified"] = "eve@example.com", false
	if _, err := authenticate(request(i.token(jwt.SigningMethodRS256, "a", claims))); err == nil || !strings.Contains(err.Error(), "verify your address") {
		t.Errorf("an address that is not verified: %v", err)
	}

	for more, want := range map[string]string{
		"unknown: 1\n":                    `: unknown key "unknown"`,
		"anonymous: {enabled: true}\n":    "anonymous",
		"- issuer: {url: http://plain}\n": "URL scheme must be https",
	} {
		write(more)
		if _, err := Read(file); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("a file with %q: %v, want %s", more, err, want)
		}
	}
	c.Providers[0].Issuer.URL = "https://own"
	if _, err := New(c, []string{"https://own"}, nil); err == nil {
		t.Error("the API server's own issuer is accepted as another one")
	}
}
