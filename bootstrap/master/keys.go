package master

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/xebec-io/xebec/bootstrap/internal/certs"
	"github.com/xebec-io/xebec/internal/apis/rotation"
	"github.com/xebec-io/xebec/internal/pki"
)

// keysPath is where masters read and replace one another's secrets.
const keysPath = "/xebec/v1/keys"

const maxKeysBytes = 4 << 20

// keys is what a master needs to follow a rotation.
type keys struct {
	mu      sync.Mutex    // serializes the installation of secrets
	changed chan struct{} // secrets were loaded; holds one signal
	loaded  certs.Secrets // at the last installation; guarded by mu

	// retiring is nil unless old credentials are about to be dropped.
	retiring atomic.Pointer[retirement]
}

// keysReport is the response at keysPath.
type keysReport struct {
	Secrets certs.Secrets `json:"secrets"`
	// Fixed has the flag that keeps this master from following the rotation of a subject.
	Fixed  map[rotation.Subject]string `json:"fixed,omitempty"`
	OldUse map[string]time.Duration    `json:"oldUse,omitempty"`
}

// serveJSON responds with the result, or with the error as text.
func serveJSON(serve func(*http.Request) (any, error)) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r.Body = http.MaxBytesReader(w, r.Body, maxKeysBytes)
		response, err := serve(r)
		if err != nil {
			http.Error(w, err.Error(), http.StatusConflict)
			return
		}
		respond(w, response)
	})
}

func (m *master) reportKeys(*http.Request) (any, error) {
	secrets, err := certs.ReadSecrets(m.CertDir)
	if err != nil {
		return nil, err
	}
	return keysReport{Secrets: secrets, Fixed: m.fixedByFlags(), OldUse: m.keys.retiring.Load().report()}, nil
}

func (m *master) fixedByFlags() map[rotation.Subject]string {
	fixed := map[rotation.Subject]string{}
	for _, f := range []struct {
		subject    rotation.Subject
		flag, file string
	}{
		{rotation.CAs, "client-ca-file", m.Files.ClientCA},
		{rotation.CAs, "kubelet-certificate-authority", m.Files.KubeletCA},
		{rotation.CAs, "kubelet-client-certificate", m.Files.KubeletCert},
		{rotation.CAs, "requestheader-client-ca-file", m.Files.ProxyCA},
		{rotation.CAs, "proxy-client-cert-file", m.Files.ProxyCert},
		{rotation.ServiceAccountKey, "service-account-signing-key-file", m.Files.AccountKey},
		{rotation.EncryptionKey, "encryption-provider-config", m.EncryptionFile},
	} {
		if f.file != "" {
			fixed[f.subject] = f.flag
		}
	}
	if m.Files.TLSCert != "" && m.clientCAs.Current().Signed(m.certificates[certs.APIServer].Current().Leaf) {
		fixed[rotation.CAs] = "tls-cert-file"
	}
	return fixed
}

// receiveKeys accepts a later generation, or the present one again. Of two masters that offer
// different secrets for one generation, the second is rejected.
func (m *master) receiveKeys(r *http.Request) (any, error) {
	var next certs.Secrets
	if err := json.NewDecoder(r.Body).Decode(&next); err != nil {
		return nil, err
	}
	m.keys.mu.Lock()
	defer m.keys.mu.Unlock()
	old, err := certs.ReadSecrets(m.CertDir)
	if err != nil {
		return nil, err
	}
	if next.Rotation().Generation <= old.Rotation().Generation && !next.Equal(old) {
		return nil, errors.New("another `xebec rotate` is running")
	}
	// `xebec up` hands out the files in this directory, so they must not stay behind.
	if _, err := os.Stat(filepath.Join(m.AdminCertDir, certs.ClusterCA+".key")); m.AdminCertDir != "" && err == nil {
		if err := next.Write(m.AdminCertDir); err != nil {
			return nil, err
		}
	}
	if err := next.Write(m.CertDir); err != nil {
		return nil, err
	}
	if !next.Equal(m.keys.loaded) {
		if err := m.loadKeys(r.Context()); err != nil {
			return nil, fmt.Errorf("load the keys: %w", err)
		}
		if names := old.Differences(next); len(names) > 0 {
			m.Logger.Info("keys rotated", "generation", next.Rotation().Generation, "stage", next.Rotation().Stage, "files", names)
		}
		m.keys.loaded = next
	}
	return struct{}{}, m.saveRecoveryKit(r.Context())
}

// loadKeys puts the files into use.
func (m *master) loadKeys(ctx context.Context) error {
	var errs []error
	for _, bundle := range []*pki.Bundle{m.clientCAs, m.kubeletCAs, m.proxyCAs, m.storeCAs} {
		if bundle != nil {
			errs = append(errs, bundle.Reload())
		}
	}
	errs = append(errs, m.renewCertificates(ctx))
	for _, certificate := range m.certificates {
		errs = append(errs, certificate.Reload())
	}
	signing, others, err := m.accountKeys()
	if err == nil {
		err = m.api.tokens.SetKeys(signing, others...)
	}
	select {
	case m.keys.changed <- struct{}{}:
	default:
	}
	return errors.Join(append(errs, err, m.api.Encryption().Reload(), m.watchOldCredentials())...)
}

// awaitOtherCAs returns when the cluster's CAs are no longer the given ones, or ctx ends.
func (m *master) awaitOtherCAs(ctx context.Context, known []byte) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-m.keys.changed:
		}
		if now, err := os.ReadFile(m.file("", certs.ClusterCA+".crt")); err != nil || !bytes.Equal(now, known) {
			return
		}
	}
}
