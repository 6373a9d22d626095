package apiserver_test

import (
	"encoding/json"
	"errors"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	authenticationv1 "k8s.io/api/authentication/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/apiserver"
	"github.com/xebec-io/xebec/apiserver/apitest"
	"github.com/xebec-io/xebec/internal/kube/token"
)

func TestTokenEndsWithWhatItIsBoundTo(t *testing.T) {
	issuer := newIssuer(t, "https://example")
	s := &transcript{Server: apitest.Start(t, func(c *apiserver.Config) { c.Tokens = issuer })}
	for _, tc := range []struct{ kind, path, spec, node string }{
		{"Pod", "pods", "{nodeName: there, terminationGracePeriodSeconds: 0, containers: [{name: c, image: i}]}", "there"},
		{"Secret", "secrets", "null", ""},
		{"Node", "/api/v1/nodes", "{}", "a"},
	} {
		do := func(method, path, body string) {
			t.Helper()
			if answer := s.send(t, "", method, path, body, ""); answer != "ok" {
				t.Fatal(answer)
			}
		}
		manifest := "{metadata: {name: a}, spec: " + tc.spec + "}"
		do("post", tc.path, manifest)
		request := &authenticationv1.TokenRequest{Spec: authenticationv1.TokenRequestSpec{
			BoundObjectRef: &authenticationv1.BoundObjectReference{APIVersion: "v1", Kind: tc.kind, Name: "a"},
		}}
		issued, err := s.CoreV1().ServiceAccounts("default").CreateToken(t.Context(), "default", request, metav1.CreateOptions{})
		if err != nil {
			t.Fatal(err)
		}
		says, err := issuer.Verify(issued.Status.Token, time.Now())
		if err != nil || !s.Alive(t.Context(), says.Binding) || tc.node != "" && (says.Node == nil || says.Node.Name != tc.node) {
			t.Fatalf("a new token of a %s says %+v, %v", tc.kind, says, err)
		}
		do("delete", tc.path+"/a", "{}")
		do("post", tc.path, manifest)
		do("get", tc.path, "") // from here on the server knows it
		if s.Alive(t.Context(), says.Binding) {
			t.Errorf("the token counts for another %s of the same name", tc.kind)
		}
	}
}

func TestOnlyTheUsualTokenOfAPodIsExtended(t *testing.T) {
	issuer := newIssuer(t, "https://example")
	s := &transcript{Server: apitest.Start(t, func(c *apiserver.Config) { c.Tokens, c.ExtendTokens = issuer, true })}
	makePod(t, t.Context(), s.Server, "a")
	const bound = ", boundObjectRef: {apiVersion: v1, kind: Pod, name: a}"
	for spec, want := range map[string]bool{"3607" + bound: true, "3600" + bound: false, "3607": false, "3607, audiences: [vault]" + bound: false} {
		raw := s.send(t, "", "post", "serviceaccounts/default/token", "spec: {expirationSeconds: "+spec+"}", "status.token")
		_, now := issuer.Verify(raw, time.Now(), issuer.URL(), "vault")
		if _, tomorrow := issuer.Verify(raw, time.Now().Add(24*time.Hour), issuer.URL(), "vault"); now != nil || (tomorrow == nil) != want {
			t.Errorf("%s: now %v, tomorrow %v", spec, now, tomorrow)
		}
	}
}

// A client can verify a token using only the discovery documents.
func TestIssuerDiscovery(t *testing.T) {
	issuer := newIssuer(t, "https://example")
	s := apitest.Start(t, func(c *apiserver.Config) { c.Tokens, c.KeysURL = issuer, "https://example/keys" })
	get := func(path string, into any) {
		t.Helper()
		text, err := s.Discovery().RESTClient().Get().AbsPath(path).DoRaw(t.Context())
		if err := errors.Join(err, json.Unmarshal(text, into)); err != nil {
			t.Fatal(err)
		}
	}
	var about struct {
		Issuer     string
		Keys       string                    `json:"jwks_uri"`
		Algorithms []jose.SignatureAlgorithm `json:"id_token_signing_alg_values_supported"`
	}
	if get("/.well-known/openid-configuration", &about); about.Issuer != "https://example" || about.Keys != "https://example/keys" {
		t.Errorf("discovery says %+v", about)
	}
	var keys jose.JSONWebKeySet
	get("/openid/v1/jwks", &keys)
	raw, err := issuer.Issue(token.Binding{}, nil, time.Now(), time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	signed, err := jose.ParseSignedCompact(raw, about.Algorithms)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := signed.Verify(keys); err != nil {
		t.Error(err)
	}
}
