package master

import (
	"crypto/tls"
	"net/http"
	"time"

	"github.com/xebec-io/xebec/apiserver/aggregation"
	"github.com/xebec-io/xebec/bootstrap/internal/certs"
	"github.com/xebec-io/xebec/internal/linux/deadconn"
	"github.com/xebec-io/xebec/internal/pki"
	"github.com/xebec-io/xebec/internal/wellknown/identity"
)

// storeTLS returns the TLS configurations of the store: for its peer and client ports, and for its
// connections to peers. The store checks certificates only in the handshake, so open connections
// outlive a renewal.
func (m *master) storeTLS() (server, client *tls.Config, err error) {
	if m.storeCAs, err = pki.OpenBundle(m.file("", certs.StoreCA+".crt")); err != nil {
		return nil, nil, err
	}
	own := m.certificates[certs.Store]
	server = m.storeCAs.VerifyClients(&tls.Config{GetCertificate: own.GetCertificate, ClientAuth: tls.RequireAndVerifyClientCert, MinVersion: tls.VersionTLS12})
	client = &tls.Config{GetClientCertificate: own.GetClientCertificate, RootCAs: m.storeCAs.Roots(), MinVersion: tls.VersionTLS12}
	return server, client, nil
}

// apiTLS returns the TLS configuration of the API port.
func (m *master) apiTLS() (_ *tls.Config, err error) {
	if m.clientCAs, err = pki.OpenBundle(m.file(m.Files.ClientCA, "ca.crt")); err != nil {
		return nil, err
	}
	return m.clientCAs.VerifyClients(&tls.Config{
		GetCertificate: m.servingCertificate, ClientAuth: tls.VerifyClientCertIfGiven, NextProtos: []string{"h2", "http/1.1"},
		MinVersion: max(m.TLSMin, tls.VersionTLS12), CipherSuites: m.TLSCiphers,
	}), nil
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
func (m *master) kubeletTransport() (_ http.RoundTripper, err error) {
	if m.kubeletCAs, err = pki.OpenBundle(m.file(m.Files.KubeletCA, "ca.crt")); err != nil {
		return nil, err
	}
	return m.kubeletCAs.Transport(m.certificates[certs.KubeletClient], func(config *tls.Config) *http.Transport {
		return &http.Transport{
			TLSClientConfig:     config,
			DialContext:         deadconn.Dialer{Timeout: 5 * time.Second}.DialContext,
			TLSHandshakeTimeout: 5 * time.Second, MaxIdleConnsPerHost: 4, IdleConnTimeout: time.Minute,
		}
	}), nil
}

// identity is the front proxy certificate, by which aggregated API servers know this one.
func (m *master) identity() (_ *aggregation.Identity, err error) {
	if m.proxyCAs, err = pki.OpenBundle(m.file(m.Files.ProxyCA, "front-proxy-ca.crt")); err != nil {
		return nil, err
	}
	own := m.certificates[certs.FrontProxyClient]
	cas := func() (authority, clients []byte) { return m.proxyCAs.Current().PEM, m.clientCAs.Current().PEM }
	return &aggregation.Identity{Certificate: *own.Current(), Renewed: own.Current, Rotated: cas}, nil
}
