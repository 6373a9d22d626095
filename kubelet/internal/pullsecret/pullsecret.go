// Package pullsecret selects registry credentials for an image, by the same rules as the Kubernetes
// kubelet.
package pullsecret

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/url"
	"path"
	"slices"
	"strings"

	"github.com/distribution/reference"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	cri "k8s.io/cri-api/pkg/apis/runtime/v1"
)

// Keyring holds credentials by the pattern of images that they are for. The zero value is empty.
type Keyring struct{ entries []entry }

// Credential is one way to authenticate to a registry.
type Credential struct {
	// Auth has no ServerAddress, because containerd ignores the credentials unless that field is a
	// URL of exactly the host it contacts.
	Auth   *cri.AuthConfig
	Secret types.UID // the secret that it is from; empty for a credential of the node
}

type entry struct {
	scope *url.URL
	Credential
}

type dockerConfig struct {
	Auths map[string]struct{ Username, Password, Auth, IdentityToken string }
}

// Add adds the credentials of a secret of type dockerconfigjson or dockercfg.
func (k *Keyring) Add(secret *corev1.Secret) error {
	var config dockerConfig
	var err error
	if text, ok := secret.Data[corev1.DockerConfigJsonKey]; ok {
		err = json.Unmarshal(text, &config)
	} else if text, ok := secret.Data[corev1.DockerConfigKey]; ok {
		err = json.Unmarshal(text, &config.Auths)
	} else {
		err = fmt.Errorf("it has no key %s", corev1.DockerConfigJsonKey)
	}
	if err == nil {
		k.add(config, secret.UID)
	}
	return err
}

// AddConfig adds the credentials of a Docker config.json file of the node or the cluster. It skips
// and reports a malformed auth, which containerd would quote in an error that the pod's owner sees.
func (k *Keyring) AddConfig(text []byte) (err error) {
	var config dockerConfig
	if err := json.Unmarshal(text, &config); err != nil {
		return err
	}
	for pattern, c := range config.Auths {
		if login, _ := base64.StdEncoding.DecodeString(c.Auth); c.Auth != "" && !slices.Contains(login, ':') {
			delete(config.Auths, pattern)
			err = fmt.Errorf("the auth for %s is not USER:PASSWORD in base64", pattern)
		}
	}
	k.add(config, "")
	return err
}

func (k *Keyring) add(config dockerConfig, secret types.UID) {
	for pattern, c := range config.Auths {
		auth := &cri.AuthConfig{Username: c.Username, Password: c.Password, IdentityToken: c.IdentityToken}
		if c.Auth != "" { // It holds user and password, and takes precedence.
			auth = &cri.AuthConfig{Auth: c.Auth, IdentityToken: c.IdentityToken}
		}
		k.AddCredential(pattern, Credential{auth, secret})
	}
}

// AddCredential adds a credential for the images that match a pattern, such as *.example.com/team.
func (k *Keyring) AddCredential(pattern string, c Credential) {
	if scope := parse(pattern); scope != nil {
		k.entries = append(k.entries, entry{scope, c})
	}
}

// Lookup returns the credentials to try for an image, the most specific first.
func (k *Keyring) Lookup(image string) []Credential {
	name, err := reference.ParseNormalizedNamed(image)
	if err != nil {
		return nil
	}
	found := k.matching(location(name))
	if len(found) == 0 && reference.Domain(name) == "docker.io" {
		return k.matching(&url.URL{Host: "index.docker.io"}) // the key that docker login writes
	}
	return found
}

func (k *Keyring) matching(repository *url.URL) (found []Credential) {
	// In reverse order, a longer path comes before its prefix and a name before a wildcard.
	slices.SortStableFunc(k.entries, func(a, b entry) int {
		return strings.Compare(b.scope.Host+b.scope.Path, a.scope.Host+a.scope.Path)
	})
	for _, e := range k.entries {
		if covers(e.scope, repository) {
			found = append(found, e.Credential)
		}
	}
	return found
}

// Matches reports whether an image matches a pattern. A wildcard matches within one label of the
// host name, the ports must be equal, and the pattern's path must be a prefix of the image's.
func Matches(pattern string, image reference.Named) bool {
	scope := parse(pattern)
	return scope != nil && covers(scope, location(image))
}

func covers(scope, repository *url.URL) bool {
	// Replacing dots with slashes keeps a wildcard within one label.
	host, _ := path.Match(strings.ReplaceAll(scope.Hostname(), ".", "/"), strings.ReplaceAll(repository.Hostname(), ".", "/"))
	return host && scope.Port() == repository.Port() && strings.HasPrefix(repository.Path, scope.Path)
}

func location(image reference.Named) *url.URL {
	return &url.URL{Host: reference.Domain(image), Path: "/" + reference.Path(image)}
}

// parse returns a pattern's host and path, or nil if it is invalid and so matches no image.
func parse(pattern string) *url.URL {
	scope, err := url.Parse("https://" + strings.TrimPrefix(strings.TrimPrefix(pattern, "https://"), "http://"))
	if err != nil {
		return nil
	}
	if strings.HasPrefix(scope.Path, "/v1/") || strings.HasPrefix(scope.Path, "/v2/") {
		scope.Path = scope.Path[len("/v1"):]
	}
	if scope.Path == "/" {
		scope.Path = ""
	}
	return scope
}
