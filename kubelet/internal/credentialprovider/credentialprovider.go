// Package credentialprovider runs kubelet image credential provider plugins.
//
// A plugin is a program that reads a CredentialProviderRequest from standard input and writes a
// CredentialProviderResponse, as the helpers of cloud registries do. [Load] reads the node's
// CredentialProviderConfig. Plugins that need a service account token are refused.
package credentialprovider

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/distribution/reference"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	cri "k8s.io/cri-api/pkg/apis/runtime/v1"
	configv1 "k8s.io/kubelet/config/v1"
	providerv1 "k8s.io/kubelet/pkg/apis/credentialprovider/v1"
	"sigs.k8s.io/yaml"

	"github.com/xebec-io/xebec/kubelet/internal/pullsecret"
)

const runTimeout = time.Minute // as upstream

// The versions differ only in their names.
var (
	configVersions = []string{"kubelet.config.k8s.io/v1", "kubelet.config.k8s.io/v1beta1", "kubelet.config.k8s.io/v1alpha1"}
	pluginVersions = []string{"credentialprovider.kubelet.k8s.io/v1", "credentialprovider.kubelet.k8s.io/v1beta1", "credentialprovider.kubelet.k8s.io/v1alpha1"}
)

// Plugin is one configured plugin. It is safe for concurrent use.
type Plugin struct {
	config  configv1.CredentialProvider
	program string

	mu    sync.Mutex          // guards cache; held while the plugin runs, so that it runs once for many pods
	cache map[string]response // by repository, by registry, or "" for all images
}

type response struct {
	auth    map[string]providerv1.AuthConfig
	expires time.Time
}

// Load reads a CredentialProviderConfig file. The plugins' programs must be in binDir.
func Load(path, binDir string) ([]*Plugin, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	var config configv1.CredentialProviderConfig
	if err := yaml.UnmarshalStrict(text, &config); err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	if config.Kind != "CredentialProviderConfig" || !slices.Contains(configVersions, config.APIVersion) {
		return nil, fmt.Errorf("%s must have `kind: CredentialProviderConfig` and `apiVersion: %s`", path, configVersions[0])
	}
	var plugins []*Plugin
	for _, c := range config.Providers {
		p := &Plugin{config: c, program: filepath.Join(binDir, c.Name), cache: map[string]response{}}
		if err := p.check(); err != nil {
			return nil, fmt.Errorf("%s: provider %q: %w", path, c.Name, err)
		}
		plugins = append(plugins, p)
	}
	return plugins, nil
}

func (p *Plugin) check() error {
	switch c := p.config; {
	case c.Name == "" || strings.Contains(c.Name, "/"):
		return errors.New("name must be the name of a file in the plugin directory")
	case len(c.MatchImages) == 0:
		return errors.New("matchImages is required")
	case c.DefaultCacheDuration == nil || c.DefaultCacheDuration.Duration < 0:
		return errors.New("defaultCacheDuration is required and must not be negative")
	case !slices.Contains(pluginVersions, c.APIVersion):
		return fmt.Errorf("apiVersion must be %s", pluginVersions[0])
	case c.TokenAttributes != nil:
		return errors.New("tokenAttributes is not supported: remove it and let the plugin use the node's identity")
	}
	_, err := exec.LookPath(p.program)
	return err
}

// Provide adds the plugin's credentials for an image to a keyring. It does nothing if the plugin is
// not configured for the image.
func (p *Plugin) Provide(ctx context.Context, image string, to *pullsecret.Keyring) error {
	name, err := reference.ParseNormalizedNamed(image)
	if err != nil || !slices.ContainsFunc(p.config.MatchImages, func(pattern string) bool { return pullsecret.Matches(pattern, name) }) {
		return nil
	}
	auth, err := p.credentials(ctx, name)
	if err != nil {
		return fmt.Errorf("credential provider %s: %w", p.config.Name, err)
	}
	for pattern, a := range auth {
		to.AddCredential(pattern, pullsecret.Credential{Auth: &cri.AuthConfig{Username: a.Username, Password: a.Password}})
	}
	return nil
}

func (p *Plugin) credentials(ctx context.Context, image reference.Named) (map[string]providerv1.AuthConfig, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	maps.DeleteFunc(p.cache, func(_ string, r response) bool { return !time.Now().Before(r.expires) })
	for _, key := range []string{image.Name(), reference.Domain(image), ""} {
		if cached, ok := p.cache[key]; ok {
			return cached.auth, nil
		}
	}
	r, err := p.run(ctx, image.Name())
	if err != nil {
		return nil, err
	}
	key, ok := map[providerv1.PluginCacheKeyType]string{
		providerv1.ImagePluginCacheKeyType:    image.Name(),
		providerv1.RegistryPluginCacheKeyType: reference.Domain(image),
		providerv1.GlobalPluginCacheKeyType:   "",
	}[r.CacheKeyType]
	if !ok {
		return nil, fmt.Errorf("its response has the invalid cacheKeyType %q", r.CacheKeyType)
	}
	p.cache[key] = response{r.Auth, time.Now().Add(cmp.Or(r.CacheDuration, p.config.DefaultCacheDuration).Duration)}
	return r.Auth, nil
}

func (p *Plugin) run(ctx context.Context, image string) (*providerv1.CredentialProviderResponse, error) {
	request, err := json.Marshal(providerv1.CredentialProviderRequest{
		TypeMeta: metav1.TypeMeta{APIVersion: p.config.APIVersion, Kind: "CredentialProviderRequest"}, Image: image,
	})
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, runTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, p.program, p.config.Args...)
	cmd.Stdin, cmd.Env, cmd.WaitDelay = bytes.NewReader(request), os.Environ(), 10*time.Second
	for _, e := range p.config.Env {
		cmd.Env = append(cmd.Env, e.Name+"="+e.Value)
	}
	output, err := cmd.Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return nil, fmt.Errorf("%w: %.500s", err, bytes.TrimSpace(exit.Stderr))
	}
	if err != nil {
		return nil, err
	}
	// The decoder's error is left out, because it could quote a password.
	var r providerv1.CredentialProviderResponse
	if json.Unmarshal(output, &r) != nil || r.Kind != "CredentialProviderResponse" || r.APIVersion != p.config.APIVersion {
		return nil, fmt.Errorf("its output is not a CredentialProviderResponse of %s", p.config.APIVersion)
	}
	return &r, nil
}
