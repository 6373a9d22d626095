package auth

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"
)

var start = time.Unix(1_700_000_000, 0)

func TestTokens(t *testing.T) {
	s := enabled(t)
	tokens := NewTokens(time.Minute)
	tokens.Add(Recognition{User: "alice", Revision: s.Revision, Token: "t"}, start)

	expect := func(name string, s *State, at time.Duration, want bool) {
		t.Helper()
		c, ok := tokens.Caller(s, "t", start.Add(at))
		if ok != want || ok && (c.User != "alice" || c.Revision != s.Revision) {
			t.Errorf("%s: %+v, %t", name, c, ok)
		}
	}
	expect("at once", s, 0, true)
	expect("within the time to live", s, 50*time.Second, true)
	expect("within that of the last use", s, 100*time.Second, true)
	changed := after(t, s, Change{Do: RevokeRole, User: "alice", Role: "a"})
	expect("after another change", changed, 100*time.Second, true)
	expect("with a new password", after(t, s, Change{Do: SetPassword, User: "alice"}), 100*time.Second, false)
	expect("of a user who was made anew", after(t, s, Change{Do: DeleteUser, User: "alice"}, Change{Do: AddUser, User: "alice"}), 100*time.Second, false)
	expect("after off and on", after(t, s, Change{Do: Disable}, Change{Do: Enable}), 100*time.Second, false)
	for at, want := range map[time.Duration]bool{159 * time.Second: true, 161 * time.Second: false} {
		if _, ok := tokens.Find("t", start.Add(at)); ok != want {
			t.Errorf("Find after %v: %t", at, ok)
		}
	}
	expect("too late", s, 161*time.Second, false)

	for i := range 10 * minSweep {
		tokens.Add(Recognition{User: "alice", Token: fmt.Sprint(i)}, start.Add(time.Duration(i)*time.Minute))
	}
	if n := len(tokens.known); n > 2*minSweep {
		t.Errorf("%d tokens are kept, though almost all are forgotten", n)
	}
}

func TestIssuedTokens(t *testing.T) {
	if token, index, ok := Issued(Issue("abc", 17)); token != "abc" || index != 17 || !ok {
		t.Errorf("%q, %d, %t", token, index, ok)
	}
	for _, text := range []string{"", "abc", "abc.", "abc.x", "abc.1.2", "abc.-1"} {
		if _, _, ok := Issued(text); ok {
			t.Errorf("%q passed as a token", text)
		}
	}
}

func TestSigner(t *testing.T) {
	dir := t.TempDir()
	write := func(name, kind string, der []byte, err error) string {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	pair := func(name string, key crypto.Signer) (private, public string) {
		der, err := x509.MarshalPKCS8PrivateKey(key)
		private = write(name+".key", "PRIVATE KEY", der, err)
		der, err = x509.MarshalPKIXPublicKey(key.Public())
		return private, write(name+".pub", "PUBLIC KEY", der, err)
	}
	rsaKey, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		t.Fatal(err)
	}
	ecKey, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	_, edKey, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	s := enabled(t)
	for method, key := range map[string]crypto.Signer{"RS256": rsaKey, "PS384": rsaKey, "ES256": ecKey, "EdDSA": edKey} {
		private, public := pair(method, key)
		signer, err := NewSigner("jwt,ttl=1m,sign-method=" + method + ",priv-key=" + private + ",pub-key=" + public)
		if err != nil {
			t.Errorf("%s: %v", method, err)
			continue
		}
		verifier, err := NewSigner("jwt,sign-method=" + method + ",pub-key=" + public)
		if err != nil {
			t.Errorf("%s: %v", method, err)
			continue
		}
		token, err := signer.Sign("alice", s.Revision, start)
		if err != nil {
			t.Errorf("%s: %v", method, err)
		}
		if _, err := verifier.Sign("alice", s.Revision, start); !errors.Is(err, ErrVerifyOnly) {
			t.Errorf("%s: signed without a private key: %v", method, err)
		}
		if c, ok := verifier.Caller(s, token, start); !ok || c != (Caller{User: "alice", Revision: s.Revision}) {
			t.Errorf("%s: the token is from %+v, %t", method, c, ok)
		}
		if _, ok := verifier.Caller(s, token, start.Add(2*time.Minute)); ok {
			t.Errorf("%s: a token counts for ever", method)
		}
		if _, ok := verifier.Caller(s, token[:len(token)-8]+"AAAAAAAA", start); ok {
			t.Errorf("%s: a forged token counts", method)
		}
	}

	_, other := pair("other", ecKey)
	private, _ := pair("mine", must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader)))
	for flag, want := range map[string]error{
		"simple": nil, "": nil,
		"cookie":                            ErrInvalidOptions,
		"jwt":                               ErrInvalidMethod,
		"jwt,sign-method=RS257":             ErrInvalidMethod,
		"jwt,sign-method=none":              ErrInvalidMethod,
		"jwt,sign-method=RS256":             ErrMissingKey,
		"jwt,sign-method=HS256":             ErrMissingKey,
		"jwt,sign-method=RS256,ttl=x":       ErrInvalidOptions,
		"jwt,sign-method=RS256,ttl":         ErrInvalidOptions,
		"jwt,ttl=1s,ttl=2s":                 ErrInvalidOptions,
		"jwt,sign-method=RS256,pub-key=/no": os.ErrNotExist,
		"jwt,sign-method=ES256,priv-key=" + private + ",pub-key=" + other: ErrKeyMismatch,
	} {
		if _, err := NewSigner(flag); !errors.Is(err, want) {
			t.Errorf("%q: %v, want %v", flag, err, want)
		}
	}
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}
