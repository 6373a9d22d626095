package pki

import (
	"bytes"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"time"

	"github.com/xebec-io/xebec/internal/configfile"
)

// reloadInterval is how stale a Reloader's view of its files may be.
const reloadInterval = time.Second

// Reloader reloads a certificate and its key when their files change. It checks the files on use
// and needs no goroutine. If they are unreadable or do not match, for example between two writes,
// it keeps the last valid pair.
type Reloader struct {
	certFile, keyFile string

	mu      sync.Mutex // guards the fields below
	checked time.Time
	text    Pair
	current *tls.Certificate
	err     error
}

// NewReloader fails unless the files hold a matching pair now.
func NewReloader(certFile, keyFile string) (*Reloader, error) {
	r := &Reloader{certFile: certFile, keyFile: keyFile}
	if _, err := r.Check(); err != nil {
		return nil, err
	}
	return r, nil
}

// Current returns the last good pair. The pointer changes only when the pair does.
func (r *Reloader) Current() *tls.Certificate {
	current, _ := r.Check()
	return current
}

// Check is like Current but also returns the error from the last attempt to load the files.
func (r *Reloader) Check() (*tls.Certificate, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	// An expired certificate is of no use, so its replacement is picked up without delay.
	if r.current == nil || time.Since(r.checked) >= reloadInterval || time.Now().After(r.current.Leaf.NotAfter) {
		r.checked, r.err = time.Now(), r.load()
	}
	return r.current, r.err
}

func (r *Reloader) load() error {
	cert, certErr := configfile.Read(r.certFile)
	key, keyErr := configfile.Read(r.keyFile)
	if err := errors.Join(certErr, keyErr); err != nil {
		return err
	}
	if r.current != nil && bytes.Equal(cert, r.text.Cert) && bytes.Equal(key, r.text.Key) {
		return nil
	}
	pair, err := tls.X509KeyPair(cert, key)
	if err != nil {
		return fmt.Errorf("load %s and %s: %w", r.certFile, r.keyFile, err)
	}
	r.text, r.current = Pair{Cert: cert, Key: key}, &pair
	return nil
}

// GetCertificate implements tls.Config.GetCertificate.
func (r *Reloader) GetCertificate(*tls.ClientHelloInfo) (*tls.Certificate, error) {
	return r.Current(), nil
}

// GetClientCertificate implements tls.Config.GetClientCertificate.
func (r *Reloader) GetClientCertificate(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
	return r.Current(), nil
}

// Transport returns an HTTP transport that moves to new connections when the certificate changes.
// Kubernetes servers check a client certificate's expiry on every request, so a busy connection
// must not outlive it. Requests and watches that are under way finish on their old connections;
// client-go's own rotation would cut them off.
//
// build is called once for each certificate. Its transport needs an IdleConnTimeout, which is what
// closes the old connections.
func (r *Reloader) Transport(build func(tls.Certificate) *http.Transport) http.RoundTripper {
	return &rotatingTransport{source: r, build: build}
}

type rotatingTransport struct {
	source *Reloader
	build  func(tls.Certificate) *http.Transport

	mu        sync.Mutex // guards the fields below
	cert      *tls.Certificate
	transport *http.Transport
}

func (t *rotatingTransport) RoundTrip(request *http.Request) (*http.Response, error) {
	return t.WrappedRoundTripper().RoundTrip(request)
}

// WrappedRoundTripper returns the transport for the current certificate. Kubernetes' libraries use
// this method to find the dialer and the TLS configuration for upgraded connections.
func (t *rotatingTransport) WrappedRoundTripper() http.RoundTripper {
	t.mu.Lock()
	defer t.mu.Unlock()
	if cert := t.source.Current(); cert != t.cert {
		// The old transport is not told to close idle connections: a request may be about to use
		// one.
		t.cert, t.transport = cert, t.build(*cert)
	}
	return t.transport
}
