package forward

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"

	"golang.org/x/net/http/httpguts"
	"k8s.io/apimachinery/pkg/util/validation"
	"sigs.k8s.io/yaml"

	"github.com/xebec-io/xebec/internal/apis/logsapi"
)

const maxReceivers = 8

// receiver is one entry of the configuration file.
type receiver struct {
	Name       string            `json:"name"`
	Type       string            `json:"type"` // see protocolFor
	URL        string            `json:"url"`
	Headers    map[string]string `json:"headers"`
	CA         string            `json:"ca"`         // PEM; empty: the public CAs
	Sources    []logsapi.Source  `json:"sources"`    // empty: all
	Namespaces []string          `json:"namespaces"` // empty: all
}

func parseConfig(text []byte) ([]receiver, error) {
	var receivers []receiver
	if err := yaml.UnmarshalStrict(text, &receivers); err != nil {
		return nil, err
	}
	if len(receivers) > maxReceivers {
		return nil, fmt.Errorf("there are more than %d receivers", maxReceivers)
	}
	for i, r := range receivers {
		if slices.ContainsFunc(receivers[:i], func(other receiver) bool { return other.Name == r.Name }) {
			return nil, fmt.Errorf("two receivers have the name %q", r.Name)
		}
		if err := r.check(); err != nil {
			return nil, fmt.Errorf("receiver %q: %w", r.Name, err)
		}
	}
	return receivers, nil
}

// check quotes neither the URL nor a header's value, which may hold passwords.
func (r receiver) check() error {
	u, err := url.Parse(r.URL)
	switch {
	case len(validation.IsDNS1123Label(r.Name)) > 0:
		return errors.New("name must consist of lower-case letters, digits and dashes")
	case protocolFor(r.Type) == nil:
		return errors.New("type must be elasticsearch, loki or otlp")
	case err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https":
		return errors.New("url must be a complete http or https URL")
	case r.CA != "" && !x509.NewCertPool().AppendCertsFromPEM([]byte(r.CA)):
		return errors.New("ca has no certificate in PEM format")
	}
	for name, value := range r.Headers {
		if !httpguts.ValidHeaderFieldName(name) || !httpguts.ValidHeaderFieldValue(value) {
			return fmt.Errorf("header %q has characters that HTTP does not allow", name)
		}
	}
	for _, source := range r.Sources {
		if _, err := logsapi.ParseQuery(source, nil); err != nil {
			return err
		}
	}
	return nil
}

// client does not follow redirects, which would take the headers to another host.
func (r receiver) client() *http.Client {
	transport := http.DefaultTransport.(*http.Transport).Clone()
	if r.CA != "" {
		transport.TLSClientConfig = &tls.Config{RootCAs: x509.NewCertPool()}
		transport.TLSClientConfig.RootCAs.AppendCertsFromPEM([]byte(r.CA))
	}
	return &http.Client{
		Transport: transport, Timeout: requestTimeout,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
}
