package credentialprovider

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/xebec-io/xebec/kubelet/internal/pullsecret"
)

const provider = `name: sh, matchImages: ["*.r.test"], defaultCacheDuration: 1h, apiVersion: credentialprovider.kubelet.k8s.io/v1`

func load(t *testing.T, provider string) ([]*Plugin, error) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "config.yaml")
	text := "apiVersion: kubelet.config.k8s.io/v1\nkind: CredentialProviderConfig\nproviders: [{" + provider + "}]"
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return Load(path, "/bin")
}

func TestProvide(t *testing.T) {
	const response = `{"apiVersion": "credentialprovider.kubelet.k8s.io/v1", "kind": "CredentialProviderResponse", "auth": {"*.r.test": {"password": "word"}}, `
	for _, tc := range []struct {
		output, want string
		runs         int
	}{
		{response + `"cacheKeyType": "Global"}`, "word", 1},
		{response + `"cacheKeyType": "Registry"}`, "word", 2},
		{response + `"cacheKeyType": "Image"}`, "word", 3},
		{response + `"cacheKeyType": "Global", "cacheDuration": "0s"}`, "word", 4},
		{response + `"cacheKeyType": "Other"}`, "invalid cacheKeyType", 4},
		{`{}`, "not a CredentialProviderResponse", 4},
	} {
		requests := filepath.Join(t.TempDir(), "requests")
		plugins, err := load(t, provider+`, args: [-c, 'cat >>`+requests+`; echo "$OUTPUT"'], env: [{name: OUTPUT, value: '`+tc.output+`'}]`)
		if err != nil {
			t.Fatal(err)
		}
		for _, image := range []string{"a.r.test/x:1", "a.r.test/x:2", "a.r.test/y", "b.r.test/x", "other.test/x"} {
			var keyring pullsecret.Keyring
			got := ""
			if err := plugins[0].Provide(t.Context(), image, &keyring); err != nil {
				got = err.Error()
			}
			for _, c := range keyring.Lookup(image) {
				got += c.Auth.Password
			}
			if strings.Contains(got, tc.want) != strings.Contains(image, ".r.test") {
				t.Errorf("%s for %s: got %q", tc.output, image, got)
			}
		}
		if text, err := os.ReadFile(requests); strings.Count(string(text), `"image":`) != tc.runs {
			t.Errorf("%s: want %d requests, got %s, %v", tc.output, tc.runs, text, err)
		}
	}
}

func TestFailingPluginIsQuoted(t *testing.T) {
	plugins, err := load(t, provider+`, args: [-c, 'echo no identity >&2; exit 1']`)
	if err != nil {
		t.Fatal(err)
	}
	if err := plugins[0].Provide(t.Context(), "a.r.test/x", &pullsecret.Keyring{}); err == nil || !strings.Contains(err.Error(), "no identity") {
		t.Errorf("got %v", err)
	}
}

func TestInvalidConfig(t *testing.T) {
	for text, want := range map[string]string{
		provider + ", tokenAttributes: {}":            "tokenAttributes is not supported",
		provider + ", typo: 1":                        "typo",
		strings.Replace(provider, "sh", "missing", 1): "no such file",
		"name: ../sh":                                 "name must be",
		"name: sh":                                    "matchImages",
	} {
		if _, err := load(t, text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", text, err, want)
		}
	}
}
