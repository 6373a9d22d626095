package authn

import (
	"context"
	"errors"
	"fmt"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
)

func askWith(a Authenticator, token string) (*User, error) {
	r := httptest.NewRequest("GET", "/", nil)
	if token != "" {
		r.Header.Set("Authorization", "Bearer "+token)
	}
	return a(r)
}

func TestTokenFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "tokens.csv")
	if err := os.WriteFile(path, []byte("t1,ann,1\nt2,bob,2,\"admins,system:masters\"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	a, err := TokenFile(path)
	if err != nil {
		t.Fatal(err)
	}
	for token, want := range map[string]string{"t1": "ann [system:authenticated]", "t2": "bob [admins system:masters system:authenticated]", "t3": "", "": ""} {
		u, err := askWith(a, token)
		got := ""
		if u != nil {
			got = fmt.Sprint(u.Name, " ", u.Groups)
		}
		if got != want || err != nil {
			t.Errorf("%q: got %q, error %v; want %q", token, got, err, want)
		}
	}
}

func TestTokenFileAsEditorsSaveIt(t *testing.T) {
	const want = "ann 1 [a b system:authenticated]"
	utf16 := "\xff\xfe" + strings.Join(strings.Split("t1,ann,1,\"a,b\"\r\n", ""), "\x00") + "\x00"
	for text, want := range map[string]string{
		"\ufefft1,ann,1,\"a,b\"\r\n":                want,
		utf16:                                       want,
		"t0,bob,0\rt1,ann,1,\"a,b\"\r":              want,
		" t1 , ann, 1, \"a, b,\" \n":                want,
		"# token,user\n\n,,,\nt1,ann,1,\"a,b\",,\n": want,
		"#t1,ann,1\n":                               "nobody",
		"\nt1,ann\n":                                "line 2: expected at least 3",
		"t1;ann;1;a,b,c\n":                          "line 1: the columns must be separated by commas",
		"t1\tann\t1\n":                              "line 1: the columns must be separated by commas",
		"t1,ann,1,a,b\n":                            "line 1: expected at most 4",
		"t1,ann,1,\u201ca\u201d\n":                  "line 1: only straight double quotes",
		"Token,User,UID\n":                          "line 1: this is a header",
		",ann,1\n":                                  "line 1: the token is empty",
		"t1,,1\n":                                   "line 1: the user name is empty",
		"t1,J\xfcrg,1\n":                            "line 1: the text is not UTF-8",
		"t1,ann,1\n\nt1,bob,2\n":                    "line 3: the token is already in line 1",
		"t0,bob,0\nt1,ann,1,\"a\nt2,eve,2,\"\n":     `line 2: extraneous or missing "`,
	} {
		path := filepath.Join(t.TempDir(), "tokens.csv")
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		got := "nobody"
		if a, err := TokenFile(path); err != nil {
			got = strings.TrimPrefix(err.Error(), path+": ")
		} else if u, _ := askWith(a, "t1"); u != nil {
			got = fmt.Sprint(u.Name, " ", u.UID, " ", u.Groups)
		}
		if !strings.HasPrefix(got, want) {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
	}
}

func TestBootstrap(t *testing.T) {
	secret := func(change func(data map[string][]byte)) *corev1.Secret {
		s := &corev1.Secret{Type: corev1.SecretTypeBootstrapToken, Data: map[string][]byte{
			"token-id": []byte("abcdef"), "token-secret": []byte("0123456789abcdef"), "usage-bootstrap-authentication": []byte("true"),
			"auth-extra-groups": []byte("system:bootstrappers:workers,system:masters"),
		}}
		change(s.Data)
		return s
	}
	at := func(d time.Duration) []byte { return []byte(time.Now().Add(d).Format(time.RFC3339)) }
	for name, tc := range map[string]struct {
		change func(map[string][]byte)
		want   string
	}{
		"valid":      {func(map[string][]byte) {}, "system:bootstrap:abcdef [system:bootstrappers system:authenticated system:bootstrappers:workers]"},
		"not yet":    {func(d map[string][]byte) { d["expiration"] = at(time.Hour) }, "system:bootstrap:abcdef [system:bootstrappers system:authenticated system:bootstrappers:workers]"},
		"expired":    {func(d map[string][]byte) { d["expiration"] = at(-time.Hour) }, ""},
		"other":      {func(d map[string][]byte) { d["token-secret"] = []byte("0123456789abcdeg") }, ""},
		"not for it": {func(d map[string][]byte) { delete(d, "usage-bootstrap-authentication") }, ""},
	} {
		a := Bootstrap(func(_ context.Context, name string) (*corev1.Secret, error) {
			if name != "bootstrap-token-abcdef" {
				return nil, nil
			}
			return secret(tc.change), nil
		})
		u, err := askWith(a, "abcdef.0123456789abcdef")
		got := ""
		if u != nil {
			got = fmt.Sprint(u.Name, " ", u.Groups)
		}
		if got != tc.want || errors.Is(err, ErrInvalid) != (tc.want == "") {
			t.Errorf("%s: got %q, error %v; want %q", name, got, err, tc.want)
		}
		if u, err := askWith(a, "zzzzzz.0123456789abcdef"); u != nil || !errors.Is(err, ErrInvalid) {
			t.Errorf("an unknown token: got %v, error %v", u, err)
		}
		if u, err := askWith(a, "something else"); u != nil || err != nil {
			t.Errorf("a token of another kind: got %v, error %v", u, err)
		}
	}
}
