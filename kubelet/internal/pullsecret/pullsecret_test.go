package pullsecret

import (
	"fmt"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
)

func secret(text string) *corev1.Secret {
	return &corev1.Secret{Data: map[string][]byte{corev1.DockerConfigJsonKey: []byte(text)}}
}

func TestLookup(t *testing.T) {
	var k Keyring
	for _, key := range []string{"https://index.docker.io/v1/", "r.test", "r.test/team", "http://r.test/v2/", "*.r.test", "10.0.0.5:5000"} {
		if err := k.Add(secret(fmt.Sprintf(`{"auths": {%q: {"username": %[1]q}}}`, key))); err != nil {
			t.Fatal(err)
		}
	}
	for image, want := range map[string]string{
		"nginx":             "https://index.docker.io/v1/",
		"r.test/team/app:1": "r.test/team r.test http://r.test/v2/",
		"r.test/other":      "r.test http://r.test/v2/",
		"eu.r.test/app":     "*.r.test",
		"a.eu.r.test/app":   "",
		"r.test:5000/app":   "",
		"10.0.0.5:5000/app": "10.0.0.5:5000",
	} {
		var got []string
		for _, c := range k.Lookup(image) {
			got = append(got, c.Auth.Username+c.Auth.ServerAddress)
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%s: got %q, want %q", image, got, want)
		}
	}
}

func TestBadSecrets(t *testing.T) {
	for _, s := range []*corev1.Secret{{}, secret("{")} {
		if err := new(Keyring).Add(s); err == nil {
			t.Errorf("%v: no error", s.Data)
		}
	}
}
