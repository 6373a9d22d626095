package master

import (
	"crypto/tls"
	"net"
	"net/http"
	"path/filepath"
	"time"

	"github.com/xebec-io/xebec/apiserver/aggregation"
	"github.com/xebec-io/xebec/bootstrap/internal/certs"
	"github.com/xebec-io/xebec/internal/configfile"
	"github.com/xebec-io/xebec/internal/identity"
	"github.com/xebec-io/xebec/internal/pki"
)

// storeTLS returns the TLS configurations of the store: for its peer and client ports, and for its
// connections to peers. The store checks certificates only in the handshake, so open connections
// outlive a renewal.
func (m *master) storeTLS() (server, client *tls.Config, err error) {
	pool, err := pki.ReadPool(filepath.Join(m.CertDir, "store-ca.crt"))
	if err != nil {
		return nil, nil, err
	}
	own := m.certificates[certs.Store]
	server = &tls.Config{GetCertificate: own.GetCertificate, ClientCAs: pool, ClientAuth: tls.RequireAndVerifyClientCert, MinVersion: tls.VersionTLS12}
	client = &tls.Config{GetClientCertificate: own.GetClientCertificate, RootCAs: pool, MinVersion: tls.VersionTLS12}
	return server, client, nil
}

// apiTLS returns the TLS configuration of the API port.
func (m *master) apiTLS() (*tls.Config, error) {
	pool, err := pki.ReadPool(m.file(m.Files.ClientCA, "ca.crt"))
	if err != nil {
		return nil, err
	}
	return &tls.Config{
		GetCertificate: m.servingCertificate, ClientCAs: pool, ClientAuth: tls.VerifyClientCertIfGiven,
		MinVersion: max(m.TLSMin, tls.VersionTLS12), CipherSuites: m.TLSCiphers,
	}, nil
}

// servingCertificate keeps nodes connected when --tls-cert-file lacks the name that they verify.
func (m *master) servingCertificate(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
	own, fallback := m.certificates[certs.APIServer].Current(), m.certificates[fallbackCertificate]
	if fallback != nil && hello.ServerName == identity.APIServerName && own.Leaf.VerifyHostname(hello.ServerName) != nil {
		return fallback.Current(), nil
	}
	return own, nil
}

// kubeletTransport connects the API server to kubelets.
func (m *master) kubeletTransport() (http.RoundTripper, error) {
	pool, err := pki.ReadPool(m.file(m.Files.KubeletCA, "ca.crt"))
	if err != nil {
		return nil, err
	}
	return m.certificates[certs.KubeletClient].Transport(func(own tls.Certificate) *http.Transport {
		return &http.Transport{
			TLSClientConfig:     &tls.Config{Certificates: []tls.Certificate{own}, RootCAs: pool, MinVersion: tls.VersionTLS12},
			DialContext:         (&net.Dialer{Timeout: 5 * time.Second}).DialContext,
			TLSHandshakeTimeout: 5 * time.Second, MaxIdleConnsPerHost: 4, IdleConnTimeout: time.Minute,
		}
	}), nil
}

// identity is the front proxy certificate, by which aggregated API servers know this one.
func (m *master) identity() (*aggregation.Identity, error) {
	own := m.certificates[certs.FrontProxyClient]
	i := &aggregation.Identity{Certificate: *own.Current(), Renewed: own.Current}
	var err error
	if i.Authority, err = configfile.Read(m.file(m.Files.ProxyCA, "front-proxy-ca.crt")); err != nil {
		return nil, err
	}
	i.Clients, err = configfile.Read(m.file(m.Files.ClientCA, "ca.crt"))
	return i, err
}
