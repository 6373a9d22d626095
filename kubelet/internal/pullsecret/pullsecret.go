// Package pullsecret selects registry credentials for an image from image pull secrets, by the same
// rules as the Kubernetes kubelet.
package pullsecret

import (
	"encoding/json"
	"fmt"
	"net/url"
	"path"
	"slices"
	"strings"

	"github.com/distribution/reference"
	corev1 "k8s.io/api/core/v1"
	cri "k8s.io/cri-api/pkg/apis/runtime/v1"
)

// Keyring holds the credentials of some secrets. The zero value is empty.
type Keyring struct{ entries []entry }

type entry struct {
	scope *url.URL
	// auth has no ServerAddress, because containerd ignores the credentials unless that field is a
	// URL of exactly the host it contacts.
	auth *cri.AuthConfig
}

// Add adds the credentials of a secret of type dockerconfigjson or dockercfg.
func (k *Keyring) Add(secret *corev1.Secret) error {
	var config struct {
		Auths map[string]struct{ Username, Password, Auth, IdentityToken string }
	}
	var err error
	if text, ok := secret.Data[corev1.DockerConfigJsonKey]; ok {
		err = json.Unmarshal(text, &config)
	} else if text, ok := secret.Data[corev1.DockerConfigKey]; ok {
		err = json.Unmarshal(text, &config.Auths)
	} else {
		err = fmt.Errorf("it has no key %s", corev1.DockerConfigJsonKey)
	}
	if err != nil {
		return fmt.Errorf("image pull secret %s: %w", secret.Name, err)
	}
	for key, c := range config.Auths {
		scope, err := url.Parse("https://" + strings.TrimPrefix(strings.TrimPrefix(key, "https://"), "http://"))
		if err != nil {
			continue // It matches no image.
		}
		if strings.HasPrefix(scope.Path, "/v1/") || strings.HasPrefix(scope.Path, "/v2/") {
			scope.Path = scope.Path[len("/v1"):]
		}
		if scope.Path == "/" {
			scope.Path = ""
		}
		auth := &cri.AuthConfig{Username: c.Username, Password: c.Password, Auth: c.Auth, IdentityToken: c.IdentityToken}
		k.entries = append(k.entries, entry{scope, auth})
	}
	return nil
}

// Lookup returns the credentials to try for an image, the most specific first.
func (k *Keyring) Lookup(image string) []*cri.AuthConfig {
	name, err := reference.ParseNormalizedNamed(image)
	if err != nil {
		return nil
	}
	found := k.matching(&url.URL{Host: reference.Domain(name), Path: "/" + reference.Path(name)})
	if len(found) == 0 && reference.Domain(name) == "docker.io" {
		return k.matching(&url.URL{Host: "index.docker.io"}) // the key that docker login writes
	}
	return found
}

func (k *Keyring) matching(repository *url.URL) (found []*cri.AuthConfig) {
	// In reverse order, a longer path comes before its prefix and a name before a wildcard.
	slices.SortStableFunc(k.entries, func(a, b entry) int {
		return strings.Compare(b.scope.Host+b.scope.Path, a.scope.Host+a.scope.Path)
	})
	for _, e := range k.entries {
		// Replacing dots with slashes makes a wildcard match within one label of the host name.
		host, _ := path.Match(strings.ReplaceAll(e.scope.Hostname(), ".", "/"), strings.ReplaceAll(repository.Hostname(), ".", "/"))
		if host && e.scope.Port() == repository.Port() && strings.HasPrefix(repository.Path, e.scope.Path) {
			found = append(found, e.auth)
		}
	}
	return found
}
