package admission

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/validation/field"
	"k8s.io/apiserver/pkg/apis/apiserver"
	"k8s.io/apiserver/pkg/apis/apiserver/install"
	podsecurityconfig "k8s.io/pod-security-admission/admission/api"
	podsecurityscheme "k8s.io/pod-security-admission/admission/api/scheme"
	"k8s.io/pod-security-admission/admission/api/validation"
	podsecurity "k8s.io/pod-security-admission/api"

	"github.com/xebec-io/xebec/internal/configfile"
)

// podSecurityConfig is the configuration of the plugin PodSecurity.
type podSecurityConfig struct {
	defaults podsecurity.Policy // for a namespace without labels
	exempt   podsecurityconfig.PodSecurityExemptions
}

var unrestricted = &podSecurityConfig{defaults: inAllModes(podsecurity.LevelPrivileged)}

func inAllModes(l podsecurity.Level) podsecurity.Policy {
	level := podsecurity.LevelVersion{Level: l, Version: podsecurity.LatestVersion()}
	return podsecurity.Policy{Enforce: level, Audit: level, Warn: level}
}

// Restricted returns p with restricted as the default Pod Security level.
func (p Plugins) Restricted(exemptNamespaces ...string) Plugins {
	p.podSecurity = &podSecurityConfig{inAllModes(podsecurity.LevelRestricted), podsecurityconfig.PodSecurityExemptions{Namespaces: exemptNamespaces}}
	return p
}

// Configured returns p with the settings of an AdmissionConfiguration file. An unknown key is an
// error, because a misspelt one would leave pods unchecked.
func (p Plugins) Configured(file string) (Plugins, error) {
	text, err := configfile.Read(file)
	if err != nil {
		return p, err
	}
	scheme := runtime.NewScheme()
	install.Install(scheme)
	c, ignored, err := configfile.Decode(text, scheme, func(c *apiserver.AdmissionConfiguration) field.ErrorList {
		if len(c.Plugins) != 1 || c.Plugins[0].Name != "PodSecurity" || c.Plugins[0].Configuration == nil && c.Plugins[0].Path == "" {
			return field.ErrorList{field.Forbidden(field.NewPath("plugins"), "only PodSecurity has settings: list it alone, with a configuration or a path")}
		}
		return nil
	})
	if err := errors.Join(append(ignored, err)...); err != nil {
		return p, fmt.Errorf("%s: %w", file, err)
	}
	if p.podSecurity, err = readPodSecurity(c.Plugins[0], filepath.Dir(file)); err != nil {
		return p, fmt.Errorf("%s: in the configuration of PodSecurity: %w", file, err)
	}
	return p, nil
}

func readPodSecurity(plugin apiserver.AdmissionPluginConfiguration, dir string) (_ *podSecurityConfig, err error) {
	if !filepath.IsAbs(plugin.Path) {
		plugin.Path = filepath.Join(dir, plugin.Path)
	}
	var text []byte
	if plugin.Configuration != nil {
		text = plugin.Configuration.Raw
	} else if text, err = configfile.Read(plugin.Path); err != nil {
		return nil, err
	}
	c, ignored, err := configfile.Decode(text, podsecurityscheme.Scheme, validation.ValidatePodSecurityConfiguration)
	if err := errors.Join(append(ignored, err)...); err != nil {
		return nil, err
	}
	defaults, err := podsecurityconfig.ToPolicy(c.Defaults)
	return &podSecurityConfig{defaults, c.Exemptions}, err
}

// podSecurityOf uses an optional method, because Cluster is released and cannot get another.
func podSecurityOf(cluster Cluster) *podSecurityConfig {
	if c, ok := cluster.(interface{ Plugins() Plugins }); ok && c.Plugins().podSecurity != nil {
		return c.Plugins().podSecurity
	}
	return unrestricted
}

// exemption returns what exempts a pod, as the value of the audit annotation, or "".
func (c *podSecurityConfig) exemption(a *Attributes, spec *corev1.PodSpec) string {
	switch {
	case slices.Contains(c.exempt.Namespaces, a.Namespace):
		return "namespace"
	case a.User != nil && slices.Contains(c.exempt.Usernames, a.User.Name):
		return "user"
	case spec.RuntimeClassName != nil && slices.Contains(c.exempt.RuntimeClasses, *spec.RuntimeClassName):
		return "runtimeClass"
	}
	return ""
}
