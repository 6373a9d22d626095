package master

import (
	"crypto/tls"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"time"

	"github.com/xebec-io/xebec/apiserver/aggregation"
	"github.com/xebec-io/xebec/internal/pki"
)

// storeTLS returns the TLS configurations of the store: for its peer and client ports, and for its
// connections to peers.
func (c Config) storeTLS() (server, client *tls.Config, err error) {
	pool, err := pki.ReadPool(filepath.Join(c.CertDir, "store-ca.crt"))
	if err != nil {
		return nil, nil, err
	}
	own, err := pki.ReadTLS(c.CertDir, "store")
	if err != nil {
		return nil, nil, err
	}
	server = &tls.Config{Certificates: []tls.Certificate{own}, ClientCAs: pool, ClientAuth: tls.RequireAndVerifyClientCert, MinVersion: tls.VersionTLS12}
	client = &tls.Config{Certificates: []tls.Certificate{own}, RootCAs: pool, MinVersion: tls.VersionTLS12}
	return server, client, nil
}

// apiTLS returns the TLS configuration of the API port.
func (c Config) apiTLS() (*tls.Config, error) {
	own, err := c.pair(c.Files.TLSCert, c.Files.TLSKey, "apiserver")
	if err != nil {
		return nil, err
	}
	pool, err := pki.ReadPool(c.file(c.Files.ClientCA, "ca.crt"))
	if err != nil {
		return nil, err
	}
	return &tls.Config{
		Certificates: []tls.Certificate{own}, ClientCAs: pool, ClientAuth: tls.VerifyClientCertIfGiven,
		MinVersion: max(c.TLSMin, tls.VersionTLS12), CipherSuites: c.TLSCiphers,
	}, nil
}

// kubeletTransport connects the API server to kubelets.
func (c Config) kubeletTransport() (*http.Transport, error) {
	own, err := c.pair(c.Files.KubeletCert, c.Files.KubeletKey, "kubelet-client")
	if err != nil {
		return nil, err
	}
	pool, err := pki.ReadPool(c.file(c.Files.KubeletCA, "ca.crt"))
	if err != nil {
		return nil, err
	}
	return &http.Transport{
		TLSClientConfig:     &tls.Config{Certificates: []tls.Certificate{own}, RootCAs: pool, MinVersion: tls.VersionTLS12},
		DialContext:         (&net.Dialer{Timeout: 5 * time.Second}).DialContext,
		TLSHandshakeTimeout: 5 * time.Second, MaxIdleConnsPerHost: 4, IdleConnTimeout: time.Minute,
	}, nil
}

// identity is the front proxy certificate, by which aggregated API servers know this one.
func (c Config) identity() (*aggregation.Identity, error) {
	i := &aggregation.Identity{}
	var err error
	if i.Certificate, err = c.pair(c.Files.ProxyCert, c.Files.ProxyKey, "front-proxy-client"); err != nil {
		return nil, err
	}
	if i.Authority, err = os.ReadFile(c.file(c.Files.ProxyCA, "front-proxy-ca.crt")); err != nil {
		return nil, err
	}
	i.Clients, err = os.ReadFile(c.file(c.Files.ClientCA, "ca.crt"))
	return i, err
}

func (c Config) pair(cert, key, name string) (tls.Certificate, error) {
	return tls.LoadX509KeyPair(c.file(cert, name+".crt"), c.file(key, name+".key"))
}
