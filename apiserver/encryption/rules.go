package encryption

import (
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/validation/field"
	"k8s.io/apiserver/pkg/apis/apiserver"
	"k8s.io/apiserver/pkg/apis/apiserver/install"
	apiserverv1 "k8s.io/apiserver/pkg/apis/apiserver/v1"
	"k8s.io/apiserver/pkg/apis/apiserver/validation"
	"sigs.k8s.io/yaml"

	"github.com/xebec-io/xebec/apiserver/registry"
	"github.com/xebec-io/xebec/internal/configfile"
)

// NewFile returns an EncryptionConfiguration with a new key for secrets and config maps.
// Unencrypted values stay readable. With onlyKnown the key only decrypts, which is the first step
// of a rollout: masters that lack the key could not read what it encrypts.
func NewFile(now time.Time, onlyKnown bool) ([]byte, error) {
	key := make([]byte, 32)
	rand.Read(key)
	c := apiserverv1.EncryptionConfiguration{Resources: []apiserverv1.ResourceConfiguration{{
		Resources: []string{"secrets", "configmaps"},
		Providers: []apiserverv1.ProviderConfiguration{
			{Secretbox: &apiserverv1.SecretboxConfiguration{Keys: []apiserverv1.Key{{
				Name: "key-" + now.UTC().Format(time.DateOnly), Secret: base64.StdEncoding.EncodeToString(key),
			}}}},
			{Identity: &apiserverv1.IdentityConfiguration{}},
		},
	}}}
	if onlyKnown {
		slices.Reverse(c.Resources[0].Providers)
	}
	c.APIVersion, c.Kind = apiserverv1.SchemeGroupVersion.String(), "EncryptionConfiguration"
	return yaml.Marshal(c)
}

// Check validates the text of an EncryptionConfiguration.
func Check(text []byte) error {
	var kms kmsPlugins
	defer kms.close()
	_, err := newRules(text, nil, &kms)
	return err
}

var registryPrefix = []byte("/registry/")

// rules map each resource to its encryption providers.
type rules struct {
	hash       string // of the configuration file; empty if there is none
	configured map[schema.GroupResource]chain
	// builtIn has every built-in resource by its key prefix. The chain is nil if it is unencrypted.
	builtIn  map[string]chain
	misspelt []string // resources of the core group that do not exist
	others   bool     // a rule may apply to a custom resource
}

// decode reads an EncryptionConfiguration. As in Kubernetes, an unknown key is an error.
func decode(text []byte) (*apiserver.EncryptionConfiguration, error) {
	scheme := runtime.NewScheme()
	install.Install(scheme)
	c, ignored, err := configfile.Decode(text, scheme, func(c *apiserver.EncryptionConfiguration) field.ErrorList {
		return validation.ValidateEncryptionConfiguration(c, true)
	})
	return c, errors.Join(append(ignored, err)...)
}

func newRules(text []byte, resources []*registry.Resource, kms *kmsPlugins) (*rules, error) {
	c, err := decode(text)
	if err != nil {
		return nil, err
	}
	r := &rules{hash: hash(text), configured: map[schema.GroupResource]chain{}, builtIn: map[string]chain{}}
	for _, entry := range c.Resources {
		ciphers, err := newChain(entry.Providers, kms)
		if err != nil {
			return nil, err
		}
		for _, text := range entry.Resources {
			name := schema.ParseGroupResource(text)
			for _, wider := range []schema.GroupResource{{Group: name.Group, Resource: "*"}, everything} {
				if _, hidden := r.configured[wider]; hidden {
					return nil, fmt.Errorf("resource %q is masked by an earlier rule for %q", text, wider)
				}
			}
			r.configured[name] = slices.Concat(r.configured[name], ciphers)
		}
	}
	known := map[schema.GroupResource]bool{}
	for _, resource := range resources {
		name := schema.GroupResource{Group: resource.Group, Resource: resource.Name}
		known[name] = true
		if resource.Prefix != "" && r.builtIn[resource.Prefix] == nil {
			// Two versions may share a prefix.
			r.builtIn[resource.Prefix] = r.of(name)
		}
	}
	for name := range r.configured {
		r.others = r.others || !known[name]
		if !known[name] && name.Group == "" && name.Resource != "*" {
			r.misspelt = append(r.misspelt, name.Resource)
		}
	}
	return r, nil
}

var everything = schema.GroupResource{Group: "*", Resource: "*"}

// of returns the providers for a resource: from the rule for its name, else for its group, else for
// all resources.
func (r *rules) of(name schema.GroupResource) chain {
	for _, key := range []schema.GroupResource{name, {Group: name.Group, Resource: "*"}, everything} {
		if c, ok := r.configured[key]; ok {
			return c.unlessPlain()
		}
	}
	return nil
}

// custom returns the providers for a custom resource.
func (r *rules) custom(group, resource []byte) chain {
	if !r.others {
		return nil
	}
	return r.of(schema.GroupResource{Group: string(group), Resource: string(resource)})
}

// String lists the resources and the first provider of each, for the log.
func (r *rules) String() string {
	var list []string
	for name, c := range r.configured {
		list = append(list, name.String()+"="+c[0].name())
	}
	slices.Sort(list)
	return strings.Join(list, " ")
}

// chain is the providers of a resource. The first encrypts, and any of them may decrypt.
type chain []provider

// unlessPlain returns nil for a chain that has only identity providers, and otherwise c.
func (c chain) unlessPlain() chain {
	if !slices.ContainsFunc(c, func(p provider) bool { return p.prefix != "" }) {
		return nil
	}
	return c
}

func (c chain) seal(where, value []byte) ([]byte, error) {
	return c[0].seal([]byte(c[0].prefix), where, value)
}

// open decrypts a value. first reports whether it was encrypted with the current key.
func (c chain) open(where, stored []byte) (value []byte, first bool, err error) {
	var errs []error
	for i, p := range c {
		if len(stored) < len(p.prefix) || string(stored[:len(p.prefix)]) != p.prefix {
			continue
		}
		value, current, err := p.open(where, stored[len(p.prefix):])
		if err == nil {
			return value, i == 0 && current, nil
		}
		if p.prefix != "" { // identity's error only says that the value is encrypted
			errs = append(errs, fmt.Errorf("%s: %w", p.name(), err))
		}
	}
	if len(errs) == 0 {
		return nil, false, errors.New("no provider configured for its resource matches the stored value's prefix")
	}
	return nil, false, errors.Join(errs...)
}
