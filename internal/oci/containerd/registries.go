package containerd

import (
	"crypto/x509"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

// Registries configures access to image registries. A registry is named HOST or HOST:PORT, as in
// image references.
type Registries struct {
	Mirrors  []string // REGISTRY=URL, tried in order before the registry itself
	CAs      []string // REGISTRY=FILE; also applies to mirror hosts
	Insecure []string // registries that speak plain HTTP
}

// Empty reports whether nothing is configured.
func (r Registries) Empty() bool { return len(r.Mirrors)+len(r.CAs)+len(r.Insecure) == 0 }

var registryName = regexp.MustCompile(`^([a-zA-Z0-9][a-zA-Z0-9.-]*|\[[0-9a-fA-F:]+\])(:[0-9]+)?$`)

// files returns the text of containerd's hosts.toml for each registry.
func (r Registries) files() (map[string]string, error) {
	files, cas := map[string]string{}, map[string]string{}
	for _, entry := range r.CAs {
		registry, file, _ := strings.Cut(entry, "=")
		if !registryName.MatchString(registry) || !filepath.IsAbs(file) || cas[registry] != "" {
			return nil, fmt.Errorf("registry CA %q: want HOST[:PORT]=/path/to/ca.crt, once per registry", entry)
		}
		text, err := os.ReadFile(file)
		if err != nil {
			return nil, fmt.Errorf("registry CA: %w", err)
		}
		if !x509.NewCertPool().AppendCertsFromPEM(text) {
			return nil, fmt.Errorf("registry CA: %s has no PEM certificate", file)
		}
		cas[registry] = fmt.Sprintf("ca = %q\n", file)
		files[registry] = cas[registry]
	}
	for _, registry := range r.Insecure {
		if !registryName.MatchString(registry) || files[registry] != "" {
			return nil, fmt.Errorf("insecure registry %q: want HOST[:PORT], once, and not one that has a CA", withoutLogin(registry))
		}
		files[registry] = fmt.Sprintf("server = %q\n", "http://"+registry)
	}
	for _, entry := range r.Mirrors {
		registry, address, _ := strings.Cut(entry, "=")
		u, err := url.Parse(address)
		if err != nil || !registryName.MatchString(registry) || u.Host == "" || u.Scheme != "http" && u.Scheme != "https" {
			return nil, fmt.Errorf("registry mirror %q: want HOST[:PORT]=URL, such as docker.io=https://mirror.example", withoutLogin(entry))
		}
		if table := fmt.Sprintf("[host.%q]\n", u); !strings.Contains(files[registry], table) {
			files[registry] += table + "capabilities = [\"pull\", \"resolve\"]\n" + cas[u.Host]
			if strings.Contains(u.Path, "/v2/") { // as in Harbor; containerd would append another /v2
				files[registry] += "override_path = true\n"
			}
		}
	}
	return files, nil
}

// withoutLogin shortens a setting for an error, because a password may precede an @.
func withoutLogin(setting string) string {
	if i := strings.LastIndexByte(setting, '@'); i >= 0 {
		return "..." + setting[i:]
	}
	return setting
}

// write replaces dir with the registries' configuration.
func (r Registries) write(dir string) error {
	files, err := r.files()
	if err != nil {
		return err
	}
	if err := os.RemoveAll(dir); err != nil {
		return err
	}
	for registry, text := range files {
		if err := os.MkdirAll(filepath.Join(dir, registry), 0o711); err != nil {
			return err
		}
		if err := os.WriteFile(filepath.Join(dir, registry, "hosts.toml"), []byte(text), 0o600); err != nil {
			return err
		}
	}
	return nil
}
